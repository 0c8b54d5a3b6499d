//! The system properties on the JVM's command line: `-Dzookeeper.KEY=VALUE`, as the JDK and the
//! start scripts assemble them.
//!
//! ```text
//!   $ZOOCFGDIR, or the directory of zoo.cfg:  zookeeper-env.sh, then java.env     scripts that set variables
//!   java … $SERVER_JVMFLAGS $JVMFLAGS …                                           the last duplicate wins
//! ```

mod options;
mod running;
mod script;

use super::error::{ConfigError, KeySource};
use super::system_properties::PropertyError;
use cli::text;
pub use running::{find_java_servers, read_from_process};
pub use script::UNKNOWN;
use script::{ShellVariables, VariableValueWord};
use std::path::{Path, PathBuf};

/// The variables that hold JVM flags, from the lowest precedence to the highest.
const VARIABLES: [(&str, Syntax); 13] = [
    ("JAVA_TOOL_OPTIONS", Syntax::Jdk),
    ("JDK_JAVA_OPTIONS", Syntax::Jdk),
    // Debian's service.
    ("JAVA_OPTS", Syntax::Shell),
    // Kafka's zookeeper-server-start.sh and kafka-run-class.sh.
    ("KAFKA_HEAP_OPTS", Syntax::Shell),
    ("KAFKA_JVM_PERFORMANCE_OPTS", Syntax::Shell),
    ("KAFKA_GC_LOG_OPTS", Syntax::Shell),
    ("KAFKA_JMX_OPTS", Syntax::Shell),
    ("KAFKA_LOG4J_OPTS", Syntax::Shell),
    ("KAFKA_OPTS", Syntax::Shell),
    ("EXTRA_ARGS", Syntax::Shell),
    // zkServer.sh.
    ("SERVER_JVMFLAGS", Syntax::Shell),
    ("JVMFLAGS", Syntax::Shell),
    ("_JAVA_OPTIONS", Syntax::Jdk),
];
/// Like [`VARIABLES`], for zkCli.sh.
const CLIENT_VARIABLES: [(&str, Syntax); 5] = [
    ("JAVA_TOOL_OPTIONS", Syntax::Jdk),
    ("JDK_JAVA_OPTIONS", Syntax::Jdk),
    ("CLIENT_JVMFLAGS", Syntax::Shell),
    ("JVMFLAGS", Syntax::Shell),
    ("_JAVA_OPTIONS", Syntax::Jdk),
];
/// Maximum nesting of option files: an argument file may name a VM options file.
const FILE_DEPTH_MAX: usize = 2;
/// Maximum number of option files. Each may name many others.
const OPTION_FILES_MAX: usize = 16;
/// The scripts that zkEnv.sh reads, in its order.
const SCRIPTS: [&str; 2] = ["zookeeper-env.sh", "java.env"];
/// zkServer.sh translates this variable into a flag.
const NO_AUTOCREATE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";
/// The variables that zkServer.sh and Kafka's scripts translate into JMX flags.
const JMX_VARIABLES: [&str; 9] = [
    "JMXPORT",
    "JMXHOSTNAME",
    "JMXAUTH",
    "JMXSSL",
    "JMXLOCALONLY",
    "JMXLOG4J",
    "JMX_PORT",
    "KAFKA_JMX_PORT",
    "KAFKA_JMX_HOSTNAME",
];

/// How a variable is split into options.
#[derive(Clone, Copy)]
enum Syntax {
    /// By a start script, at all whitespace.
    Shell,
    /// By the JDK, at whitespace outside quotes.
    Jdk,
}

/// `-DNAME=VALUE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SystemPropertyFlag {
    pub name: String,
    pub value: String,
    pub location: KeySource,
    /// Whether the flag is set in a conditionally executed part of a script.
    pub conditional: bool,
}

/// All flags, in Java's order, and warnings about their sources.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SystemPropertyFlags {
    pub flags: Vec<SystemPropertyFlag>,
    pub warnings: Vec<String>,
    /// The value of `JAVA_HOME`.
    pub java_home: Option<String>,
    /// The `-javaagent` options, without their arguments, which may contain credentials.
    pub agents: Vec<String>,
    /// The names of the JMX variables that are set.
    pub jmx_variables: Vec<&'static str>,
    /// The number of option files that have been read.
    pub option_files: usize,
}

/// Collects the flags that zkServer.sh would pass for a zoo.cfg in `dir`. `env_var` looks up
/// environment variables.
pub fn read(
    dir: Option<&Path>,
    env_var: &dyn Fn(&str) -> Option<String>,
) -> Result<SystemPropertyFlags, ConfigError> {
    collect(&VARIABLES, dir, env_var)
}

/// Like [`read`], for zkCli.sh.
pub fn read_for_client(
    dir: Option<&Path>,
    env_var: &dyn Fn(&str) -> Option<String>,
) -> Result<SystemPropertyFlags, ConfigError> {
    collect(&CLIENT_VARIABLES, dir, env_var)
}

fn collect(
    variables: &[(&str, Syntax)],
    dir: Option<&Path>,
    env_var: &dyn Fn(&str) -> Option<String>,
) -> Result<SystemPropertyFlags, ConfigError> {
    let dir = env_var("ZOOCFGDIR").map(PathBuf::from).or_else(|| dir.map(Path::to_owned));
    let mut script = ShellVariables::new(env_var);
    for path in
        dir.iter().flat_map(|dir| SCRIPTS.map(|name| dir.join(name))).filter(|path| path.is_file())
    {
        let bytes = text::read(&path)
            .map_err(|error| ConfigError::File { path: path.clone(), reason: error.to_string() })?;
        script.read(&path, &String::from_utf8_lossy(&bytes))?;
    }
    let mut flags = Vec::new();
    if let Some(word) = script.words(NO_AUTOCREATE).into_iter().next() {
        let name = "zookeeper.datadir.autocreate".to_owned();
        let value = "false".to_owned();
        flags.push(SystemPropertyFlag {
            name,
            value,
            location: word.location,
            conditional: word.conditional,
        });
    }
    let java_home = script
        .words("JAVA_HOME")
        .pop()
        .map(|word| word.text)
        .filter(|path| !path.contains(UNKNOWN));
    let mut found = SystemPropertyFlags {
        flags,
        warnings: std::mem::take(&mut script.warnings),
        java_home,
        ..Default::default()
    };
    if script.words("JMXDISABLE").iter().all(|word| word.text == "false") {
        found
            .jmx_variables
            .extend(JMX_VARIABLES.into_iter().filter(|name| !script.words(name).is_empty()));
    }
    for &(name, syntax) in variables {
        let words = match syntax {
            Syntax::Shell => script.words(name).into_iter().map(without_stray_quotes).collect(),
            Syntax::Jdk => script.jdk_options(name)?,
        };
        words.into_iter().try_for_each(|word| found.add(word, 0, &Path::to_owned))?;
    }
    Ok(found)
}

/// Removes quotes that ended up in a value, as they do in a container's list of variables.
fn without_stray_quotes(word: VariableValueWord) -> VariableValueWord {
    const QUOTES: [char; 2] = ['"', '\''];
    let parts: Vec<&str> = word.text.splitn(2, '=').map(|part| part.trim_matches(QUOTES)).collect();
    VariableValueWord { text: parts.join("="), ..word }
}

impl SystemPropertyFlag {
    /// The value, unless it cannot be determined without running the flag's script.
    pub fn resolved_value(&self) -> Result<String, PropertyError> {
        match self.unresolvable_reason() {
            Some(reason) => {
                Err(PropertyError::Unresolvable { location: self.location.clone(), reason })
            }
            None => Ok(self.value.clone()),
        }
    }

    /// Returns an error message if the flag's value cannot be determined without running its
    /// script.
    pub fn unresolvable_reason(&self) -> Option<String> {
        let name = &self.name;
        if self.value.contains(UNKNOWN) {
            Some(format!(
                "-D{name} gets its value from a command, but this file is parsed, not executed: \
                 use a literal value"
            ))
        } else if self.conditional {
            Some(format!(
                "-D{name} depends on a condition, but this file is parsed, not executed: set it \
                 unconditionally"
            ))
        } else {
            None
        }
    }
}

impl SystemPropertyFlags {
    /// Adds a `-D` option, or the options in the file that `option` names. `locate` maps that name
    /// to a path of this process.
    fn add(
        &mut self,
        option: VariableValueWord,
        depth: usize,
        locate: &dyn Fn(&Path) -> PathBuf,
    ) -> Result<(), ConfigError> {
        let VariableValueWord { text, location, conditional } = option;
        if self.flags.len() + self.agents.len() + self.warnings.len() >= text::SETTINGS_MAX {
            let message = text::too_many_settings();
            return Err(ConfigError::InvalidSetting { location, message });
        }
        let argument_file =
            text.strip_prefix('@').filter(|path| !path.is_empty() && !path.starts_with('@'));
        if let Some(property) = text.strip_prefix("-D") {
            let (name, value) = property.split_once('=').unwrap_or((property, ""));
            self.flags.push(SystemPropertyFlag {
                name: name.to_owned(),
                value: value.to_owned(),
                location,
                conditional,
            });
        } else if let Some(path) = argument_file.or_else(|| text.strip_prefix("-XX:VMOptionsFile="))
        {
            let error = |reason: &str| ConfigError::InvalidSetting {
                location: location.clone(),
                message: format!("cannot read the JVM options in {path}: {reason}"),
            };
            if depth == FILE_DEPTH_MAX {
                return Err(error("option files are nested too deeply"));
            }
            self.option_files += 1;
            if self.option_files > OPTION_FILES_MAX {
                return Err(error(&format!(
                    "more than {OPTION_FILES_MAX} option files; merge some"
                )));
            }
            let bytes = text::read(&locate(Path::new(path)))
                .map_err(|reason| error(&reason.to_string()))?;
            let chars: Vec<char> = String::from_utf8_lossy(&bytes).chars().collect();
            let line_ends: Vec<usize> = (0..chars.len()).filter(|&at| chars[at] == '\n').collect();
            let source = |at: usize| {
                KeySource::Line(path.into(), 1 + line_ends.partition_point(|&end| end < at))
            };
            let options = match argument_file {
                Some(_) => options::split_argument_file(&chars),
                None => options::split(&chars, source)?,
            };
            for (at, text) in options {
                self.add(
                    VariableValueWord { text, location: source(at), conditional },
                    depth + 1,
                    locate,
                )?;
            }
        } else if text.starts_with("-javaagent:") {
            self.agents.extend(text.split('=').next().map(|agent| agent.replace(UNKNOWN, "…")));
        } else if text.starts_with(UNKNOWN) {
            self.warnings.push(format!(
                "{location}: JVM flags from a command's output are ignored, because this file \
                     is not executed"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// Formats the resulting flags as `NAME=VALUE@LOCATION`, with a `?` suffix if conditional.
    fn flags(java_env: &str, variables: &[(&str, &str)]) -> Vec<String> {
        let dir = tempfile::tempdir().expect("create temp dir");
        fs::write(dir.path().join("java.env"), java_env).expect("write java.env");
        let env_var = |name: &str| {
            variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
        };
        let read =
            read(Some(dir.path()), &env_var).unwrap_or_else(|error| panic!("{java_env}: {error}"));
        let format_flag = |flag: SystemPropertyFlag| {
            let location =
                flag.location.to_string().replace(&format!("{}/", dir.path().display()), "");
            format!(
                "{}={}@{location}{}",
                flag.name,
                flag.value,
                if flag.conditional { "?" } else { "" }
            )
        };
        read.flags.into_iter().map(format_flag).collect()
    }

    #[test]
    fn jvmflags_follow_server_jvmflags() {
        let variables =
            [("JVMFLAGS", "-Xmx1g -Dzookeeper.a=1  -Db"), ("SERVER_JVMFLAGS", "-Dzookeeper.a=2")];
        assert_eq!(
            flags("", &variables),
            ["zookeeper.a=2@SERVER_JVMFLAGS", "zookeeper.a=1@JVMFLAGS", "b=@JVMFLAGS"]
        );
        assert_eq!(
            flags("", &[(NO_AUTOCREATE, "1")]),
            [format!("zookeeper.datadir.autocreate=false@{NO_AUTOCREATE}")]
        );
    }

    #[test]
    fn parses_common_java_env_idioms() {
        let variables = [("JVMFLAGS", "-Da=0"), ("HEAP", "512")];
        for (text, expected) in [
            ("export JVMFLAGS=\"-Xmx2048m -Da=1\"", &["a=1@java.env, line 1"][..]),
            (
                "#!/bin/sh\n\n# flags\nexport JVMFLAGS=\"-Xmx${HEAP}m -Da=$HEAP $JVMFLAGS\"\n",
                &["a=512@java.env, line 4", "a=0@JVMFLAGS"],
            ),
            (
                "JVMFLAGS=\"$JVMFLAGS -Da=1\" # more\nexport JVMFLAGS",
                &["a=0@JVMFLAGS", "a=1@java.env, line 1"],
            ),
            (
                "\u{feff}export JVMFLAGS='-Da=1'\r\nexport SERVER_JVMFLAGS=-Db=2\r\n",
                &["b=2@java.env, line 2", "a=1@java.env, line 1"],
            ),
            (
                "export JVMFLAGS=\"-Xmx1g \\\n  -Da=*,x \\\n  -Db=2\"",
                &["a=*,x@java.env, line 2", "b=2@java.env, line 3"],
            ),
            ("export A=1 JVMFLAGS=-Da=1; B=2", &["a=1@java.env, line 1"]),
            ("JVMFLAGS+=' -Db=\"2\"'", &["a=0@JVMFLAGS", "b=2@java.env, line 1"]),
            (
                "JVMFLAGS=\"${JVMFLAGS:--Db=1} ${NONE:--Dc=3} ${HEAP:+-Dd=4} ${NONE}\"",
                &["a=0@JVMFLAGS", "c=3@java.env, line 1", "d=4@java.env, line 1"],
            ),
            (
                "export JVMFLAGS=\"-Xmx$(free -m | awk '/Mem/ {print \"$2\"}')m -Da=1\"",
                &["a=1@java.env, line 1"],
            ),
            ("#JVMFLAGS=-Da=1\necho $JVMFLAGS\nJAVA_HOME=~/java\nunset JVMFLAGS", &[]),
            ("JVMFLAGS=-Da=2 true", &["a=0@JVMFLAGS"]),
            (
                "if [ -n \"$HEAP\" ]; then\n  export JVMFLAGS=-Da=1\nfi\nexport \
                 SERVER_JVMFLAGS=-Db=2",
                &["b=2@java.env, line 4", "a=1@java.env, line 2?"],
            ),
            (
                "[ -n \"$HEAP\" ] && JVMFLAGS=\"$JVMFLAGS -Db=1\"",
                &["a=0@JVMFLAGS", "b=1@java.env, line 1?"],
            ),
            ("[ -n \"$HEAP\" ] && JVMFLAGS=-Xmx1g", &["a=0@JVMFLAGS"]),
        ] {
            assert_eq!(flags(text, &variables), expected, "{text}");
        }
    }

    #[test]
    fn command_substitution_is_unknown() {
        let parsed = flags("JVMFLAGS=\"-Da=$(cat secret) -Db=`hostname`\"", &[]);
        let unknown = UNKNOWN;
        assert_eq!(
            parsed,
            [format!("a={unknown}@java.env, line 1"), format!("b={unknown}@java.env, line 1")]
        );
    }

    #[test]
    fn zoocfgdir_overrides_config_dir() {
        let config_dir = tempfile::tempdir().expect("create temp dir");
        let override_dir = tempfile::tempdir().expect("create temp dir");
        fs::write(config_dir.path().join("java.env"), "JVMFLAGS=-Da=1").expect("write java.env");
        fs::write(override_dir.path().join("zookeeper-env.sh"), "JVMFLAGS=-Da=2")
            .expect("write zookeeper-env.sh");
        let path = override_dir.path().display().to_string();
        let read =
            read(Some(config_dir.path()), &|name| (name == "ZOOCFGDIR").then(|| path.clone()))
                .expect("read flags");
        assert_eq!(read.flags.iter().map(|flag| flag.value.as_str()).collect::<Vec<_>>(), ["2"]);
    }

    /// Parsing may fail on a truncated script, but must not panic or hang.
    #[test]
    fn truncated_script_does_not_panic_or_hang() {
        let text = "if [ -n \"${A:-'x y'}\" ]; then export JVMFLAGS+=\" -Da=$(b \"`c`\") ${D%%*}\\\n\" & \
             fi\nf() { . ./é; }; unset A | case $1 in";
        let dir = tempfile::tempdir().expect("create temp dir");
        let fragments = text.char_indices().flat_map(|(at, _)| [&text[..at], &text[at..]]);
        for fragment in fragments {
            fs::write(dir.path().join("java.env"), fragment).expect("write java.env");
            let _result = read(Some(dir.path()), &|name| {
                Some(name.to_lowercase()).filter(|_| name == "JVMFLAGS")
            });
        }
    }

    #[test]
    fn unmatched_quote_is_reported_with_its_line() {
        let dir = tempfile::tempdir().expect("create temp dir");
        fs::write(dir.path().join("java.env"), "A=1\nexport JVMFLAGS=\"-Da=1\nB=2\n")
            .expect("write java.env");
        let error = read(Some(dir.path()), &|_| None).unwrap_err().to_string();
        assert!(error.ends_with("java.env, line 2: unmatched \""), "{error}");
    }

    #[test]
    fn jdk_and_start_script_variables_apply_in_the_jvms_order() {
        let names = [
            "JAVA_TOOL_OPTIONS",
            "JDK_JAVA_OPTIONS",
            "JAVA_OPTS",
            "KAFKA_OPTS",
            "EXTRA_ARGS",
            "JVMFLAGS",
            "_JAVA_OPTIONS",
        ];
        assert_eq!(
            flags("", &names.map(|name| (name, "-Da=1"))),
            names.map(|name| format!("a=1@{name}"))
        );
    }

    #[test]
    fn quotes_in_jdk_variables_group_whitespace() {
        let script = r#"export JAVA_TOOL_OPTIONS="-Da='x  y'z \"-Db='\"""#;
        assert_eq!(flags(script, &[]), ["a=x  yz@java.env, line 1", "b='@java.env, line 1"]);
        let error =
            read(None, &|name| (name == "_JAVA_OPTIONS").then(|| "-Da='x".to_owned())).unwrap_err();
        assert_eq!(error.to_string(), "_JAVA_OPTIONS: unmatched quote ' in JVM options");
    }

    #[test]
    fn option_files_are_expanded_or_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let [arguments, vm] =
            ["arguments", "vm"].map(|name| directory.path().join(name).display().to_string());
        let read = || {
            read(None, &|name| (name == "JDK_JAVA_OPTIONS").then(|| format!("@{arguments} -Dd=4")))
        };
        fs::write(
            &arguments,
            format!("# -Dx=0\r\n-Da=\"1\\t#\\\n   2\" # -Dx=0\n-Db='open\n-XX:VMOptionsFile={vm}"),
        )
        .unwrap();
        assert!(read().unwrap_err().to_string().contains("line 5: cannot read the JVM options"));
        fs::write(&vm, "-Dc='#\\t 3'\n").unwrap();
        let values: Vec<String> =
            read().unwrap().flags.into_iter().map(|flag| flag.value).collect();
        assert_eq!(values, ["1\t#2", "open", "#\\t 3", "4"]);
        fs::write(&vm, format!("@{arguments}")).unwrap();
        assert!(read().unwrap_err().to_string().contains("nested too deeply"));
    }

    #[test]
    fn scripts_and_option_files_are_limited() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let options = dir.path().join("options");
        fs::write(&options, "-Da=1").expect("write options");
        let jvmflags = |word: &str, count| format!("JVMFLAGS='{}'", word.repeat(count));
        for (java_env, expected) in [
            (format!("A=x\n{}", "A=$A$A\n".repeat(23)), "expand to more than"),
            (format!("A={}x{}", "${B:-".repeat(33), "}".repeat(33)), "32 levels"),
            (jvmflags("-Da ", text::SETTINGS_MAX + 1), "2000 settings"),
            (jvmflags(&format!("@{} ", options.display()), 17), "16 option files"),
        ] {
            fs::write(dir.path().join("java.env"), java_env).expect("write java.env");
            let error = read(Some(dir.path()), &|_| None).expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
