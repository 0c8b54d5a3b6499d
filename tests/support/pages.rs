//! The commands that the documentation tells its readers to type, taken out of the pages themselves.
//!
//! What is indented is shown as it is: commands, what they print, and files. A line is a command if it begins with a program of [`PROGRAMS`]. A
//! test goes through a page from top to bottom, in one folder and one shell, as a reader would. What a reader would put in other words (a
//! port that is taken, a name in angle brackets) the test replaces; what it leaves out it has to name, with the reason.

use super::{free_pattern, tail, wait};
use regex::Regex;
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

/// What a command may begin with, after variables that are set for it.
const PROGRAMS: [&str; 20] = [
    "cargo",
    "quorate",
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

/// README.md and the pages in docs/ and both operations guides, as (name, text). Names in docs/ are relative to it.
pub fn pages() -> Vec<(String, String)> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: PathBuf| fs::read_to_string(path).expect("a readable page");
    let mut pages = vec![("README.md".to_owned(), read(root.join("README.md")))];
    for directory in ["", "etcd/", "zookeeper/"] {
        let entries = fs::read_dir(root.join("docs").join(directory)).expect("a documentation directory").flatten();
        for entry in entries.filter(|entry| entry.path().extension() == Some("md".as_ref())) {
            pages.push((format!("{directory}{}", entry.file_name().to_string_lossy()), read(entry.path())));
        }
    }
    pages.sort();
    pages
}

/// A product's operations guide as one text, in the order of its table of contents, which must list every page.
pub fn guide(product: &str) -> String {
    let prefix = format!("{product}/");
    let mut remaining: BTreeMap<String, String> =
        pages().into_iter().filter_map(|(name, text)| Some((name.strip_prefix(&prefix)?.to_owned(), text))).collect();
    let index = remaining.remove("README.md").expect("an index page");
    let row = Regex::new(r"(?m)^\| \[[^\]]+\]\(([\w-]+\.md)\)").expect("a valid pattern");
    let text: String = row.captures_iter(&index).map(|row| remaining.remove(&row[1]).expect("a listed page")).collect();
    assert!(remaining.is_empty(), "docs/{product}/README.md does not list {:?}", remaining.keys());
    index + &text
}

pub fn page(name: &str) -> String {
    pages().into_iter().find(|(found, _)| found == name).map(|(_, text)| text).unwrap_or_else(|| panic!("no page {name}"))
}

/// What a page shows as it is, piece by piece, with the paragraph before each.
fn shown(page: &str) -> Vec<(String, String)> {
    let mut pieces: Vec<(String, String)> = Vec::new();
    let (mut paragraph, mut piece) = (String::new(), String::new());
    for line in page.lines().chain(["# the end"]) {
        if let Some(shown) = line.strip_prefix("    ") {
            piece += shown;
            piece += "\n";
        } else if line.trim().is_empty() {
            piece += if piece.is_empty() { "" } else { "\n" };
            paragraph += "\n";
        } else {
            if !piece.is_empty() {
                pieces.push((std::mem::take(&mut paragraph), std::mem::take(&mut piece)));
            }
            // Only the paragraph right before counts.
            if paragraph.ends_with('\n') {
                paragraph.clear();
            }
            paragraph += line;
            paragraph += " ";
        }
    }
    pieces
}

/// The commands of a page, in order. What is explained behind two blanks is no part of them.
pub fn commands(page: &str) -> Vec<String> {
    let assigned = Regex::new(r"^(\w+=(<[^>]*>|\S*)\s*)+").expect("a good pattern");
    let explained = Regex::new(r#"^((?:[^"'\s]|'[^']*'|"[^"]*"| \S)*?)(\s{2,}.*)?$"#).expect("a good pattern");
    let is_command = |line: &&str| {
        let rest = assigned.replace(line, "");
        let first = rest.split(' ').next().unwrap_or_default();
        // A variable alone is set for the commands after it.
        (rest.is_empty() && !line.is_empty()) || PROGRAMS.contains(&first)
    };
    let pieces = shown(page);
    let lines = pieces.iter().flat_map(|(_, piece)| piece.lines()).filter(is_command);
    lines
        .map(|line| explained.captures(line).map_or(line, |found| found.get(1).map_or("", |part| part.as_str())).to_owned())
        .collect()
}

/// A file that a page shows whole: the paragraph before it names it.
pub fn file(page: &str, name: &str) -> String {
    let names = |paragraph: &str| paragraph.split('`').skip(1).step_by(2).any(|named| named == name);
    let found = shown(page).into_iter().find(|(paragraph, _)| names(paragraph));
    found.map(|(_, piece)| piece.trim_end().to_owned() + "\n").unwrap_or_else(|| panic!("the page shows no file {name}"))
}

/// A reader's shell, in a folder of its own.
pub struct Shell {
    folder: tempfile::TempDir,
    /// What is put in place of what the page says.
    replaced: Vec<(String, String)>,
    /// How far ports are from the page's.
    shift: u16,
    /// What was exported or set.
    set: Vec<String>,
    going: BTreeMap<String, Child>,
}

impl Shell {
    /// A shell in which `quorate` is this one, and the page's ports are free ones.
    pub fn open(page: &str) -> Shell {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let bin = folder.path().join("bin");
        fs::create_dir(&bin).expect("a folder");
        let shell = Shell { folder, replaced: Vec::new(), shift: free_shift(page), set: Vec::new(), going: BTreeMap::new() };
        shell.program("quorate", Path::new(env!("CARGO_BIN_EXE_quorate")));
        shell
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// What a command prints that goes on.
    fn log(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.out"))
    }

    /// Makes a program known by a name.
    pub fn program(&self, name: &str, program: &Path) {
        std::os::unix::fs::symlink(program, self.path("bin").join(name)).expect("a link");
    }

    /// From now on this is put in place of what the page says. Ports of the page have moved by then.
    pub fn replace(&mut self, page: &str, here: &str) {
        self.replaced.retain(|(known, _)| known != page);
        self.replaced.push((page.to_owned(), here.to_owned()));
    }

    /// A text of the page as it holds here.
    pub fn here(&self, text: &str) -> String {
        let ports = Regex::new(r"\b(127\.0\.0\.1|localhost):(\d+)").expect("a good pattern");
        let mut text = ports.replace_all(text, |found: &regex::Captures<'_>| {
            let port: u16 = found[2].parse().expect("a port");
            format!("{}:{}", &found[1], port + self.shift)
        });
        for (page, here) in &self.replaced {
            text = text.replace(page, here).into();
        }
        text.into_owned()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("bash");
        command
            .args(["-c", &format!("set -o pipefail\n{}\n{}", self.set.join("\n"), self.here(line))])
            .current_dir(self.folder.path())
            .env("PATH", format!("{}:{}", self.path("bin").display(), std::env::var("PATH").expect("a path")))
            // Where `quorate dev` leaves a note for clients.
            .env("XDG_RUNTIME_DIR", self.folder.path())
            .env_remove("ETCDCTL_ENDPOINTS")
            .stdin(Stdio::null())
            .process_group(0);
        command
    }

    /// Types a command, which must succeed.
    pub fn run(&mut self, line: &str) -> String {
        let output: Output = self.command(line).output().expect("a shell");
        let told = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{line}\nas {}\nended with {}:\n{told}\n{}",
            self.here(line),
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
        if line.starts_with("export ") || !line.contains(' ') {
            self.set.push(self.here(line));
        }
        told
    }

    /// Types a command that goes on, until [`Shell::end`] or the end of the test.
    pub fn go(&mut self, name: &str, line: &str) {
        let log = fs::File::create(self.log(name)).expect("a file");
        let mut command = self.command(line);
        let child = command.stdout(log.try_clone().expect("a second handle")).stderr(log).spawn().expect("a shell");
        self.going.insert(name.to_owned(), child);
    }

    /// Waits until what goes on has printed this.
    pub fn wait_for(&self, name: &str, text: &str) -> String {
        let mut told = String::new();
        wait(&format!("{name} to say {text:?}"), || {
            told = self.told(name);
            told.contains(text)
        });
        told
    }

    /// What goes on has printed this.
    pub fn told(&self, name: &str) -> String {
        fs::read_to_string(self.log(name)).unwrap_or_default()
    }

    /// Ends what goes on, as Ctrl-C and SIGTERM do.
    pub fn end(&mut self, name: &str) {
        let mut child = self.going.remove(name).expect("it goes on");
        signal_group(&child, Signal::TERM);
        child.wait().expect("an end");
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        for (name, child) in &mut self.going {
            signal_group(child, Signal::KILL);
            let _ = child.wait();
            if std::thread::panicking() {
                let log = self.folder.path().join(format!("{name}.out"));
                eprintln!("--- the end of what {name} said\n{}", tail(&log, 3_000));
            }
        }
    }
}

fn signal_group(child: &Child, signal: Signal) {
    // A shell that runs one command becomes that command; of several it is the leader.
    let _ = kill_process_group(Pid::from_raw(child.id().cast_signed()).expect("a process"), signal);
}

/// How far the page's ports have to move to be free, all of them and those next to them.
fn free_shift(page: &str) -> u16 {
    let ports = Regex::new(r"\b(?:127\.0\.0\.1|localhost):(\d+)").expect("a good pattern");
    let named: Vec<u16> = ports.captures_iter(page).map(|found| found[1].parse().expect("a port")).collect();
    let lowest = named.iter().copied().min().unwrap_or(0);
    // Above a client's port are the member's others: one above, and for ZooKeeper's 707 and 1707.
    let needed: BTreeSet<u16> = named.iter().flat_map(|port| [0, 1, 707, 1707].map(|above| port + above)).collect();
    free_pattern(&needed.iter().map(|port| port - lowest).collect::<Vec<_>>()).saturating_sub(lowest)
}
