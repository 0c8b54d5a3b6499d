//! Helpers for running the same command against two clusters and comparing the output.

use regex::Regex;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

#[derive(PartialEq, Eq, Clone)]
pub struct CommandOutput {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl std::fmt::Display for CommandOutput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "exit {:?}\n--- stdout\n{}\n--- stderr\n{}", self.code, self.stdout, self.stderr)
    }
}

/// Builds an etcdctl command with piped stdio. Omits `endpoints` if `arguments` sets them, because
/// repeated flags accumulate.
pub fn command(program: &Path, endpoints: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    if !arguments.iter().any(|arg| arg.starts_with("--endpoints")) {
        command.args(["--endpoints", endpoints]);
    }
    // A single request needs only one thread and no garbage collection, which speeds up startup.
    command.env("ETCDCTL_API", "3").env("GOMAXPROCS", "1").env("GOGC", "off").args(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs etcdctl with `arguments` and `input` on standard input.
pub fn etcdctl(program: &Path, endpoints: &str, arguments: &[&str], input: &str) -> CommandOutput {
    let mut child = command(program, endpoints, arguments).spawn().expect("spawn etcdctl");
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let input = input.to_owned();
    let writer = std::thread::spawn(move || {
        // A command that does not read its input may close it early.
        let _ = stdin.write_all(input.as_bytes());
    });
    let output = child.wait_with_output().expect("wait for etcdctl");
    writer.join().expect("join stdin writer");
    CommandOutput {
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Masks values that may legitimately differ: addresses, ids, versions, sizes, terms, indexes and
/// times.
pub fn mask(output: &CommandOutput, endpoints: &[(String, String)]) -> CommandOutput {
    let mask = |text: &str| {
        let mut text = text.to_owned();
        for (address, name) in endpoints {
            text = text.replace(address, name);
        }
        for (pattern, replacement) in MASKS.iter() {
            text = pattern.replace_all(&text, *replacement).into_owned();
        }
        text
    };
    CommandOutput { code: output.code, stdout: mask(&output.stdout), stderr: mask(&output.stderr) }
}

static MASKS: LazyLock<Vec<(Regex, &'static str)>> = LazyLock::new(|| {
    [
        // The granted TTL must match exactly, but the remaining TTL varies.
        (r"\bTTL\((\d+)s\)", "TTL[$1]"),
        (r"remaining\(\d+s\)", "remaining[N]"),
        (r#""ttl":\d+,"granted-ttl""#, r#""ttl":N,"granted-ttl""#),
        (r#""TTL" : \d+\n"GrantedTTL""#, "\"TTL\" : N\n\"GrantedTTL\""),
        (r#""(id|lease)":\d+"#, r#""$1":ID"#),
        (r#""Lease" : \d+"#, r#""Lease" : ID"#),
        (r#""(ID|cluster_id|member_id|leader)":\d+"#, r#""$1":ID"#),
        (
            r#""(raft_term|raftTerm|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse)":\d+"#,
            r#""$1":N"#,
        ),
        (r#""(ClusterID|MemberID|Leader|ID)" : \d+"#, r#""$1" : ID"#),
        (r#""(RaftTerm|RaftIndex|RaftAppliedIndex|DBSize|DBSizeInUse)" : \d+"#, r#""$1" : N"#),
        (r#""version":"[0-9.]+""#, r#""version":"V""#),
        (r#""Version" : "[0-9.]+""#, r#""Version" : "V""#),
        (r"\b3\.\d+\.\d+\b", "V"),
        (r"\d+(\.\d+)?(ns|µs|ms|s)\b", "TIME"),
        (r#""ts":"[^"]*""#, r#""ts":"TIME""#),
        (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", "TIME"),
        (r#""took":"[^"]*""#, r#""took":"TIME""#),
        (r"endpoint://client-[0-9a-f-]+/", "endpoint://CLIENT/"),
        (r"0x[0-9a-f]+", "PTR"),
        (r"\b[0-9a-f]{12,16}\b", "ID"),
        (r"\d+(\.\d+)? (B|kB|MB)\b", "SIZE"),
        // `endpoint status`: is leader, is learner, raft term, raft index, raft applied index.
        (r"SIZE, (true|false), (true|false), \d+, \d+, \d+,", "SIZE, $1, $2, N, N, N,"),
        (
            r"\| +(true|false) \| +(true|false) \| +\d+ \| +\d+ \| +\d+ \|",
            "| $1 | $2 | N | N | N |",
        ),
        // Masked values affect column widths.
        (r"[ ]{2,}", " "),
        (r"-{2,}", "--"),
    ]
    .into_iter()
    .map(|(pattern, replacement)| (Regex::new(pattern).expect("valid regex"), replacement))
    .collect()
});
