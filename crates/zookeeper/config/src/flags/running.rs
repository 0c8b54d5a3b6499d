//! Finds a running Java server, and reads its flags from /proc. Finds nothing on other systems.

use super::script::VariableValueWord;
use super::{SystemPropertyFlags, options};
use crate::error::KeySource;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The ids of the JVMs that have `config` as an argument, or listen on one of `ports`.
pub fn find_java_servers(config: &Path, ports: &[u16]) -> BTreeSet<u32> {
    let listeners: Vec<u32> =
        ports.iter().filter_map(|&port| cli::processes::listener(port)).collect();
    let config = config.canonicalize().ok();

    let is_server = |&pid: &u32| {
        let arguments = strings(pid, "cmdline").unwrap_or_default();
        // The ports and the directories of another user's process are not visible, but its
        // arguments are.
        let is_config = |argument: &String| {
            let path = if argument.starts_with('/') {
                PathBuf::from(argument)
            } else {
                locate(pid, Path::new(argument))
            };
            config.is_some() && path.canonicalize().ok() == config
        };
        is_jvm(pid, &arguments) && (listeners.contains(&pid) || arguments.iter().any(is_config))
    };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(is_server)
        .collect()
}

/// The flags of a JVM, in its order. Each source that cannot be read causes a warning.
pub fn read_from_process(pid: u32) -> SystemPropertyFlags {
    let mut found = SystemPropertyFlags::default();
    let [environment, arguments] = ["environ", "cmdline"].map(|file| {
        strings(pid, file).unwrap_or_else(|error| {
            found.warnings.push(format!(
                "cannot read /proc/{pid}/{file}: {error}; run this command as the server's user"
            ));
            Vec::new()
        })
    });

    let mut variable = |name: &str| {
        let location = KeySource::Variable(name.to_owned());
        let value =
            environment.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        let chars: Vec<char> = value.unwrap_or_default().chars().collect();
        let options = options::split(&chars, |_| location.clone()).unwrap_or_else(|error| {
            found.warnings.push(error.to_string());
            Vec::new()
        });
        options.into_iter().map(|(_, text)| (text, location.clone())).collect::<Vec<_>>()
    };
    let command_line = arguments
        .into_iter()
        .skip(1)
        .map(|text| (text, KeySource::Variable("its command line".to_owned())));
    let sources = [
        variable("JAVA_TOOL_OPTIONS"),
        variable("JDK_JAVA_OPTIONS"),
        command_line.collect(),
        variable("_JAVA_OPTIONS"),
    ];

    for (text, location) in sources.into_iter().flatten() {
        if let Err(error) =
            found.add(VariableValueWord { text, location, conditional: false }, 0, &|path| {
                locate(pid, path)
            })
        {
            found.warnings.push(error.to_string());
        }
    }
    found
}

fn is_jvm(pid: u32, arguments: &[String]) -> bool {
    // A script may have renamed the program with `exec -a`.
    fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim() == "java")
        || arguments.first().is_some_and(|program| Path::new(program).ends_with("java"))
}

/// The file that `path` names for the process, which may have another working directory or root.
fn locate(pid: u32, path: &Path) -> PathBuf {
    match path.strip_prefix("/") {
        Ok(relative) => Path::new(&format!("/proc/{pid}/root")).join(relative),
        Err(_) => Path::new(&format!("/proc/{pid}/cwd")).join(path),
    }
}

/// Reads a file of NUL-terminated strings.
fn strings(pid: u32, file: &str) -> io::Result<Vec<String>> {
    let bytes = fs::read(format!("/proc/{pid}/{file}"))?;
    Ok(String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect())
}
