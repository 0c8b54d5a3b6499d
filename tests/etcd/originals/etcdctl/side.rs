//! Harness that runs etcdctl against two clusters and compares the output.

use crate::support::compare::{CommandOutput, etcdctl, mask};
use crate::support::{Cluster, Kind, etcdctls, peer};
use similar::TextDiff;
use std::cell::RefCell;
use std::fmt::{self, Write};
use std::path::Path;

/// A command line and its stdin, sent to the leader by default. `{1}` to `{3}` expand to one
/// endpoint and `{all}` to all three. Other placeholders are defined at run time, such as lease
/// ids.
#[derive(Clone)]
pub struct Step {
    pub arguments: Vec<String>,
    pub input: String,
    /// Placeholder to define as the id that this step prints.
    pub grants: Option<&'static str>,
}

pub fn step(line: &str) -> Step {
    Step { arguments: split_args(line), input: String::new(), grants: None }
}

pub fn with_stdin(line: &str, input: impl Into<String>) -> Step {
    Step { input: input.into(), ..step(line) }
}

pub fn grant(name: &'static str, line: &str) -> Step {
    Step { grants: Some(name), ..step(line) }
}

/// Splits at spaces; `''` is an empty argument.
fn split_args(line: &str) -> Vec<String> {
    line.split(' ')
        .filter(|arg| !arg.is_empty())
        .map(|arg| if arg == "''" { String::new() } else { arg.into() })
        .collect()
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.arguments.join(" "))?;
        if self.input.is_empty() || self.input.len() > 200 {
            Ok(())
        } else {
            write!(f, " <<< {:?}", self.input)
        }
    }
}

impl Step {
    /// Whether the output is ordered by ids, which differ between clusters.
    fn is_listing(&self) -> bool {
        let has = |wanted: &str| self.arguments.iter().any(|arg| arg == wanted);
        has("member")
            || has("endpoint")
            || has("alarm")
            || has("defrag")
            || (has("lease") && has("list"))
            || has("--keys")
    }
}

pub struct Side {
    pub cluster: Cluster,
    names: Vec<(String, String)>,
    leader: usize,
    placeholders: RefCell<Vec<(String, String)>>,
}

impl Side {
    pub fn start(kind: Kind, flags: &[&str]) -> Side {
        let cluster = Cluster::start_with(&[kind; 3], flags, &[]);
        let leader = cluster.leader();
        // The leader varies between runs, so call it L and the members after it A and B.
        let mut names = Vec::new();
        for (i, member) in cluster.members.iter().enumerate() {
            let name = ["L", "A", "B"][(i + 3 - leader) % 3];
            for (label, url) in [("CLIENT", &member.client), ("PEER", &member.peer)] {
                names.push((url.clone(), format!("{label}-{name}")));
                names.push((
                    url.trim_start_matches("http://").to_owned(),
                    format!("{label}-{name}"),
                ));
            }
            names.push((member.name.clone(), format!("NAME-{name}")));
        }
        Side { cluster, names, leader, placeholders: RefCell::default() }
    }

    pub fn endpoint(&self, offset: usize) -> &str {
        &self.cluster.members[(self.leader + offset) % 3].client
    }

    /// Defines the placeholder `{name}`.
    pub fn define(&self, name: &str, value: &str) {
        self.placeholders.borrow_mut().push((name.to_owned(), value.to_owned()));
    }

    /// Returns etcdctl's stdout without masking.
    pub fn run_unmasked(&self, program: &Path, line: &str) -> String {
        etcdctl(program, self.endpoint(0), &line.split(' ').collect::<Vec<_>>(), "").stdout
    }

    /// Returns the step's arguments with placeholders expanded.
    pub fn resolve(&self, step: &Step) -> Vec<String> {
        let all = self.cluster.endpoints().join(",");
        let resolve = |arg: &String| {
            let mut arg = arg.replace("{all}", &all);
            for offset in 0..3 {
                arg = arg.replace(&format!("{{{}}}", offset + 1), self.endpoint(offset));
            }
            for (name, id) in self.placeholders.borrow().iter() {
                arg = arg.replace(&format!("{{{name}}}"), id);
            }
            arg
        };
        step.arguments.iter().map(resolve).collect()
    }

    pub fn mask(&self, output: &CommandOutput) -> CommandOutput {
        mask(output, &self.names)
    }

    pub fn run(&self, program: &Path, step: &Step) -> CommandOutput {
        let arguments = self.resolve(step);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let input =
            self.resolve(&Step { arguments: vec![step.input.clone()], ..super::side::step("") });
        let output = etcdctl(program, self.endpoint(0), &arguments, &input[0]);
        if let Some(name) = step.grants {
            self.define(name, output.stdout.split_whitespace().nth(1).unwrap_or("none"));
        }
        let masked = self.mask(&output);
        if step.is_listing() { sorted(&masked) } else { masked }
    }
}

/// Sorts lines and JSON objects so that listings compare as sets.
pub fn sorted(output: &CommandOutput) -> CommandOutput {
    let stdout = sort_inline_lists(&output.stdout)
        .replace("},{", "},\n{")
        .replace("[{", "[\n{")
        .replace("}]", "},\n]");
    let mut lines: Vec<&str> = stdout.lines().collect();
    lines.sort_unstable();
    let mut errors: Vec<&str> = output.stderr.lines().collect();
    errors.sort_unstable();
    CommandOutput { code: output.code, stdout: lines.join("\n"), stderr: errors.join("\n") }
}

/// Sorts a lease's keys, which are in Go map order, and `ETCD_INITIAL_CLUSTER`, which is in member
/// id order.
fn sort_inline_lists(text: &str) -> String {
    let list = regex::Regex::new(r#"(keys\(\[|"keys":\[|ETCD_INITIAL_CLUSTER=)([^\]\n]*)"#)
        .expect("valid regex");
    let sorted = |captures: &regex::Captures| {
        let separator = if captures[1].starts_with("keys") { " " } else { "," };
        let quoted = |c| c == '"' && captures[1].ends_with('=');
        let mut keys: Vec<&str> = captures[2].trim_matches(quoted).split(separator).collect();
        keys.sort_unstable();
        format!("{}{}", &captures[1], keys.join(separator))
    };
    list.replace_all(text, sorted).into_owned()
}

pub struct Differences {
    version: &'static str,
    report: String,
    compared: u32,
}

impl Differences {
    pub fn compare<T: PartialEq + fmt::Display>(&mut self, label: &str, expected: &T, got: &T) {
        self.compared += 1;
        if expected != got {
            // Omit context: the summary of a test run repeats only the start of a panic, and stops
            // at a blank line.
            let expected = expected.to_string();
            let got = got.to_string();
            let diff =
                TextDiff::from_lines(&expected, &got).unified_diff().context_radius(0).to_string();
            writeln!(
                self.report,
                "=== etcdctl {} {label} (- Go etcd, + Quorate)\n{diff}",
                self.version
            )
            .expect("write to String");
        }
    }
}

/// Runs `script` with each etcdctl version against two new clusters, and reports all differences
/// together. With `QUORATE_COMPARE=go`, both clusters run Go etcd, which exposes nondeterministic
/// output that tests must not compare.
pub fn compare_clusters(script: impl Fn(&Path, &Side, &Side, &mut Differences)) {
    compare_clusters_with(&["3.5.16", "3.4.23"], &[], script);
}

/// Like [`compare_clusters`], with the given etcdctl versions and member flags.
pub fn compare_clusters_with(
    versions: &[&str],
    flags: &[&str],
    script: impl Fn(&Path, &Side, &Side, &mut Differences),
) {
    let (Some(etcdctls), Some(_)) = (etcdctls(), peer("etcd-3.5.16/etcd")) else { return };
    let ours = if std::env::var_os("QUORATE_COMPARE").is_some_and(|kind| kind == "go") {
        Kind::Go
    } else {
        Kind::Quorate
    };
    let mut diffs = Differences { version: "", report: String::new(), compared: 0 };
    for (version, program) in etcdctls.iter().filter(|(version, _)| versions.contains(version)) {
        diffs.version = version;
        script(program, &Side::start(Kind::Go, flags), &Side::start(ours, flags), &mut diffs);
    }
    assert!(diffs.report.is_empty(), "{}", diffs.report);
    assert!(diffs.compared > 0, "nothing was compared");
}
