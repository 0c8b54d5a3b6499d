//! Extracts and runs the commands in the documentation.
//!
//! Indented code blocks contain commands, output and files. A line is a command if it starts with
//! one of [`PROGRAMS`]. A test runs a page from top to bottom in one directory and one shell, as a
//! reader would. It substitutes ports and `<placeholders>`, and must list each skipped command with
//! a reason.

use super::{free_base_port, quorate_binary, stderr_text, tail, wait};
use regex::Regex;
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

/// Programs that can start a command, after any variable assignments.
const PROGRAMS: [&str; 21] = [
    "cargo",
    "quorate",
    "target/debug/quorate",
    "target/release/quorate",
    "etcd",
    "etcdctl",
    "etcdutl",
    "curl",
    "jq",
    "python3",
    "kill",
    "tail",
    "cp",
    "mv",
    "mkdir",
    "echo",
    "ln",
    "install",
    "export",
    "zkCli.sh",
    "zkServer.sh",
];

/// README.md and the pages in docs/ and its product directories, as (name, text). Names in docs/ are
/// relative to it.
pub fn pages() -> Vec<(String, String)> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: PathBuf| fs::read_to_string(path).expect("read page");
    let mut pages = vec![("README.md".to_owned(), read(root.join("README.md")))];
    for directory in ["", "etcd/", "zookeeper/"] {
        let entries =
            fs::read_dir(root.join("docs").join(directory)).expect("read docs directory").flatten();
        for entry in entries.filter(|entry| entry.path().extension() == Some("md".as_ref())) {
            pages.push((
                format!("{directory}{}", entry.file_name().to_string_lossy()),
                read(entry.path()),
            ));
        }
    }
    pages.sort();
    pages
}

/// The pages of each product that are run on a hardened cluster.
const RUNBOOKS: [&str; 2] = ["recovery.md", "membership.md"];

/// The pages for both products whose commands run on the cluster of a product's setup page.
const SHARED: [&str; 6] =
    ["monitoring.md", "logs.md", "storage.md", "problems.md", "commands.md", "limits.md"];

/// A product's runbooks as one text.
pub fn runbooks(product: &str) -> String {
    RUNBOOKS.map(|name| page(&format!("{product}/{name}"))).concat()
}

/// A product's other pages as one text, setup first, followed by its sections of the shared pages.
pub fn guide(product: &str) -> String {
    let prefix = format!("{product}/");
    let mut text = page(&format!("{prefix}setup.md"));
    for (path, other) in pages() {
        let name = path.strip_prefix(&prefix);
        if name.is_some_and(|name| name != "setup.md" && !RUNBOOKS.contains(&name)) {
            text += &other;
        }
    }
    text + &SHARED.map(|name| sections(&page(name), product)).concat()
}

/// Returns the sections whose heading names `product`, with their subsections.
fn sections(page: &str, product: &str) -> String {
    let heading = Regex::new(r"^(#+) ").expect("valid regex");
    let name = Regex::new(&format!(r"(?i)\b{product}\b")).expect("valid regex");
    // The level of the outermost enclosing heading that names the product.
    let mut selected_level = None;
    let mut text = String::new();
    for line in page.split_inclusive('\n') {
        if let Some(level) = heading.captures(line).map(|found| found[1].len())
            && selected_level.is_none_or(|selected| level <= selected)
        {
            selected_level = name.is_match(line).then_some(level);
        }
        if selected_level.is_some() {
            text += line;
        }
    }
    text
}

pub fn page(name: &str) -> String {
    pages()
        .into_iter()
        .find(|(found, _)| found == name)
        .map(|(_, text)| text)
        .unwrap_or_else(|| panic!("page {name} not found"))
}

/// Returns `(preceding paragraph, block)` for each indented code block.
fn code(page: &str) -> Vec<(String, String)> {
    let mut blocks: Vec<(String, String)> = Vec::new();
    let mut paragraph = String::new();
    let mut block = String::new();
    for line in page.lines().chain(["# the end"]) {
        if let Some(code) = line.strip_prefix("    ") {
            block += code;
            block += "\n";
        } else if line.trim().is_empty() {
            block += if block.is_empty() { "" } else { "\n" };
            paragraph += "\n";
        } else {
            if !block.is_empty() {
                blocks.push((std::mem::take(&mut paragraph), std::mem::take(&mut block)));
            }
            // Keep only the immediately preceding paragraph.
            if paragraph.ends_with('\n') {
                paragraph.clear();
            }
            paragraph += line;
            paragraph += " ";
        }
    }
    blocks
}

/// Returns each code block as a whole, for a page whose commands span lines.
pub fn scripts(page: &str) -> Vec<String> {
    code(page).into_iter().map(|(_, block)| block).collect()
}

/// Returns a page's commands in order, without trailing annotations, which follow two or more
/// spaces.
pub fn commands(page: &str) -> Vec<String> {
    let assignments = Regex::new(r"^(\w+=(<[^>]*>|\S*)\s*)+").expect("valid regex");
    let annotated =
        Regex::new(r#"^((?:[^"'\s]|'[^']*'|"[^"]*"| \S)*?)(\s{2,}.*)?$"#).expect("valid regex");
    let is_command = |line: &&str| {
        let rest = assignments.replace(line, "");
        let first = rest.split(' ').next().unwrap_or_default();
        // A bare assignment sets a variable for later commands.
        (rest.is_empty() && !line.is_empty()) || PROGRAMS.contains(&first)
    };
    let blocks = code(page);
    let lines = blocks.iter().flat_map(|(_, block)| block.lines()).filter(is_command);
    lines
        .map(|line| {
            annotated
                .captures(line)
                .map_or(line, |found| found.get(1).map_or("", |part| part.as_str()))
                .to_owned()
        })
        .collect()
}

/// Returns the code block whose preceding paragraph mentions the file `name`.
pub fn file(page: &str, name: &str) -> String {
    let names =
        |paragraph: &str| paragraph.split('`').skip(1).step_by(2).any(|named| named == name);
    let found = code(page).into_iter().find(|(paragraph, _)| names(paragraph));
    found
        .map(|(_, block)| block.trim_end().to_owned() + "\n")
        .unwrap_or_else(|| panic!("no code block found for file {name}"))
}

/// A shell session in a temporary directory.
pub struct Shell {
    dir: tempfile::TempDir,
    /// Text substitutions applied to the page's commands.
    substitutions: Vec<(String, String)>,
    /// Offset added to the page's ports.
    port_offset: u16,
    /// Variable assignments and exports, replayed before each command.
    variables: Vec<String>,
    background: BTreeMap<String, Child>,
}

impl Shell {
    /// Creates a shell with the binary under test on `PATH` and the page's ports mapped to free
    /// ones.
    pub fn open(page: &str) -> Shell {
        let dir = tempfile::tempdir().expect("create temp dir");
        let bin = dir.path().join("bin");
        fs::create_dir(&bin).expect("create bin dir");
        let shell = Shell {
            dir,
            substitutions: Vec::new(),
            port_offset: free_port_offset(page),
            variables: Vec::new(),
            background: BTreeMap::new(),
        };
        shell.program("quorate", &quorate_binary());
        shell
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("write file");
    }

    /// Returns the port that replaces one of the page's.
    pub fn port(&self, page_port: u16) -> u16 {
        page_port + self.port_offset
    }

    /// Path of a background command's output file.
    fn log(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.out"))
    }

    /// Adds `program` to `PATH` as `name`.
    pub fn program(&self, name: &str, program: &Path) {
        std::os::unix::fs::symlink(program, self.path("bin").join(name)).expect("create symlink");
    }

    /// Registers a substitution. Substitutions are applied after ports are remapped.
    pub fn replace(&mut self, page: &str, replacement: &str) {
        self.substitutions.retain(|(known, _)| known != page);
        self.substitutions.push((page.to_owned(), replacement.to_owned()));
    }

    /// Applies the port offset and the substitutions to `text`.
    pub fn substituted(&self, text: &str) -> String {
        let ports = Regex::new(r"\b(127\.0\.0\.1|localhost):(\d+)").expect("valid regex");
        let mut text = ports.replace_all(text, |found: &regex::Captures<'_>| {
            let port: u16 = found[2].parse().expect("valid port");
            format!("{}:{}", &found[1], port + self.port_offset)
        });
        for (page, substituted) in &self.substitutions {
            text = text.replace(page, substituted).into();
        }
        text.into_owned()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("bash");
        command
            .args([
                "-c",
                &format!(
                    "set -o pipefail\n{}\n{}",
                    self.variables.join("\n"),
                    self.substituted(line)
                ),
            ])
            .current_dir(self.dir.path())
            .env(
                "PATH",
                format!(
                    "{}:{}",
                    self.path("bin").display(),
                    std::env::var("PATH").expect("PATH is set")
                ),
            )
            // `quorate dev` saves its endpoints here for client commands.
            .env("XDG_RUNTIME_DIR", self.dir.path())
            .env("XDG_STATE_HOME", self.path("state-home"))
            .env_remove("ETCDCTL_ENDPOINTS")
            .stdin(Stdio::null())
            .process_group(0);
        command
    }

    /// Runs a command, asserts that it succeeds, and returns its stdout.
    pub fn run(&mut self, line: &str) -> String {
        let output: Output = self.command(line).output().expect("run bash");
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{line}\nexpanded to {}\nfailed with {}:\n{stdout}\n{}",
            self.substituted(line),
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
        if line.starts_with("export ") || !line.contains(' ') {
            self.variables.push(self.substituted(line));
        }
        stdout
    }

    /// Runs a command that may fail. Returns its stdout if it succeeds, and otherwise its stderr.
    pub fn try_run(&self, line: &str) -> Result<String, String> {
        let output = self.command(line).output().expect("run bash");
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            Err(stderr_text(&output))
        }
    }

    /// Runs a command in the background until [`Shell::stop`] or the end of the test.
    pub fn spawn(&mut self, name: &str, line: &str) {
        let log = fs::File::create(self.log(name)).expect("create output file");
        let mut command = self.command(line);
        let child = command
            .stdout(log.try_clone().expect("clone output handle"))
            .stderr(log)
            .spawn()
            .expect("spawn bash");
        self.background.insert(name.to_owned(), child);
    }

    /// Waits until a background command has printed `text`.
    pub fn wait_for(&self, name: &str, text: &str) -> String {
        let mut output = String::new();
        wait(&format!("{name} to print {text:?}"), || {
            output = self.output(name);
            output.contains(text)
        });
        output
    }

    /// Returns a background command's output so far.
    pub fn output(&self, name: &str) -> String {
        fs::read_to_string(self.log(name)).unwrap_or_default()
    }

    /// Stops a background command with SIGTERM.
    pub fn stop(&mut self, name: &str) {
        self.end(name, Signal::TERM);
    }

    pub fn kill(&mut self, name: &str) {
        self.end(name, Signal::KILL);
    }

    fn end(&mut self, name: &str, signal: Signal) {
        let mut child = self.background.remove(name).expect("background command exists");
        signal_group(&child, signal);
        child.wait().expect("wait for command");
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        for (name, child) in &mut self.background {
            signal_group(child, Signal::KILL);
            let _ = child.wait();
            if std::thread::panicking() {
                let log = self.dir.path().join(format!("{name}.out"));
                eprintln!("--- output tail of {name}\n{}", tail(&log, 3_000));
            }
        }
    }
}

fn signal_group(child: &Child, signal: Signal) {
    // Bash either execs a single command or leads a process group, so signal the group.
    let _ = kill_process_group(Pid::from_raw(child.id().cast_signed()).expect("valid pid"), signal);
}

/// Returns an offset at which all of the page's ports and their derived ports are free.
fn free_port_offset(page: &str) -> u16 {
    let ports = Regex::new(r"\b(?:127\.0\.0\.1|localhost):(\d+)").expect("valid regex");
    let named: Vec<u16> =
        ports.captures_iter(page).map(|found| found[1].parse().expect("valid port")).collect();
    let lowest = named.iter().copied().min().unwrap_or(0);
    // A member's other ports are at +1 from its client port, and for ZooKeeper also at +707 and
    // +1707.
    let needed: BTreeSet<u16> =
        named.iter().flat_map(|port| [0, 1, 707, 1707].map(|offset| port + offset)).collect();
    free_base_port(&needed.iter().map(|port| port - lowest).collect::<Vec<_>>())
        .saturating_sub(lowest)
}
