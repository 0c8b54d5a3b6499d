//! Harness that runs etcdctl against two clusters and compares the output.

use crate::support::compare::{Printed, etcdctl, mask};
use crate::support::{Cluster, Kind, etcdctls, peer};
use std::cell::RefCell;
use std::fmt::{self, Write};
use std::path::Path;

/// A command line and its stdin, sent to the leader by default. `{1}` to `{3}` expand to one endpoint and `{all}` to all three.
/// Other placeholders are defined at run time, such as lease ids.
#[derive(Clone)]
pub struct Step {
    pub arguments: Vec<String>,
    pub input: String,
    /// Placeholder to define as the id that this step prints.
    pub grants: Option<&'static str>,
}

pub fn step(line: &str) -> Step {
    Step { arguments: words(line), input: String::new(), grants: None }
}

pub fn typed(line: &str, input: impl Into<String>) -> Step {
    Step { input: input.into(), ..step(line) }
}

pub fn grant(name: &'static str, line: &str) -> Step {
    Step { grants: Some(name), ..step(line) }
}

/// Splits at spaces; `''` is an empty argument.
fn words(line: &str) -> Vec<String> {
    line.split(' ').filter(|word| !word.is_empty()).map(|word| if word == "''" { String::new() } else { word.into() }).collect()
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.arguments.join(" "))?;
        if self.input.is_empty() || self.input.len() > 200 { Ok(()) } else { write!(f, " <<< {:?}", self.input) }
    }
}

impl Step {
    /// Whether the output is ordered by ids, which differ between clusters.
    fn lists(&self) -> bool {
        let has = |wanted: &str| self.arguments.iter().any(|word| word == wanted);
        has("member") || has("endpoint") || has("alarm") || has("defrag") || (has("lease") && has("list")) || has("--keys")
    }
}

pub struct Side {
    pub cluster: Cluster,
    names: Vec<(String, String)>,
    leader: usize,
    leases: RefCell<Vec<(String, String)>>,
}

impl Side {
    pub fn start(kind: Kind, flags: &[&str]) -> Side {
        let cluster = Cluster::start_with(&[kind; 3], flags, &[]);
        let leader = cluster.leader();
        // The leader varies between runs, so call it L and the members after it A and B.
        let mut names = Vec::new();
        for (i, member) in cluster.members.iter().enumerate() {
            let name = ["L", "A", "B"][(i + 3 - leader) % 3];
            for (what, url) in [("CLIENT", &member.client), ("PEER", &member.peer)] {
                names.push((url.clone(), format!("{what}-{name}")));
                names.push((url.trim_start_matches("http://").to_owned(), format!("{what}-{name}")));
            }
            names.push((member.name.clone(), format!("NAME-{name}")));
        }
        Side { cluster, names, leader, leases: RefCell::default() }
    }

    pub fn endpoint(&self, offset: usize) -> &str {
        &self.cluster.members[(self.leader + offset) % 3].client
    }

    /// Defines the placeholder `{name}`.
    pub fn call(&self, name: &str, value: &str) {
        self.leases.borrow_mut().push((name.to_owned(), value.to_owned()));
    }

    /// Returns etcdctl's stdout without masking.
    pub fn ask(&self, program: &Path, line: &str) -> String {
        etcdctl(program, self.endpoint(0), &line.split(' ').collect::<Vec<_>>(), "").stdout
    }

    /// Returns the step's arguments with placeholders expanded.
    pub fn resolve(&self, step: &Step) -> Vec<String> {
        let all = self.cluster.endpoints().join(",");
        let resolve = |word: &String| {
            let mut word = word.replace("{all}", &all);
            for offset in 0..3 {
                word = word.replace(&format!("{{{}}}", offset + 1), self.endpoint(offset));
            }
            for (name, id) in self.leases.borrow().iter() {
                word = word.replace(&format!("{{{name}}}"), id);
            }
            word
        };
        step.arguments.iter().map(resolve).collect()
    }

    pub fn mask(&self, printed: &Printed) -> Printed {
        mask(printed, &self.names)
    }

    pub fn run(&self, program: &Path, step: &Step) -> Printed {
        let arguments = self.resolve(step);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let input = self.resolve(&Step { arguments: vec![step.input.clone()], ..super::side::step("") });
        let printed = etcdctl(program, self.endpoint(0), &arguments, &input[0]);
        if let Some(name) = step.grants {
            self.call(name, printed.stdout.split_whitespace().nth(1).unwrap_or("none"));
        }
        let masked = self.mask(&printed);
        if step.lists() { sorted(&masked) } else { masked }
    }
}

/// Sorts lines and JSON objects so that listings compare as sets.
pub fn sorted(printed: &Printed) -> Printed {
    let stdout = parts_in_order(&printed.stdout).replace("},{", "},\n{").replace("[{", "[\n{").replace("}]", "},\n]");
    let mut lines: Vec<&str> = stdout.lines().collect();
    lines.sort_unstable();
    let mut errors: Vec<&str> = printed.stderr.lines().collect();
    errors.sort_unstable();
    Printed { code: printed.code, stdout: lines.join("\n"), stderr: errors.join("\n") }
}

/// Sorts a lease's keys, which are in Go map order, and `ETCD_INITIAL_CLUSTER`, which is in member id order.
fn parts_in_order(text: &str) -> String {
    let list = regex::Regex::new(r#"(keys\(\[|"keys":\[|ETCD_INITIAL_CLUSTER=)([^\]\n]*)"#).expect("valid regex");
    let sorted = |found: &regex::Captures| {
        let by = if found[1].starts_with("keys") { " " } else { "," };
        let quoted = |letter| letter == '"' && found[1].ends_with('=');
        let mut keys: Vec<&str> = found[2].trim_matches(quoted).split(by).collect();
        keys.sort_unstable();
        format!("{}{}", &found[1], keys.join(by))
    };
    list.replace_all(text, sorted).into_owned()
}

pub struct Wrong {
    version: &'static str,
    found: String,
    compared: u32,
}

impl Wrong {
    pub fn compare<T: PartialEq + fmt::Display>(&mut self, what: &str, expected: &T, got: &T) {
        self.compared += 1;
        if expected != got {
            writeln!(self.found, "=== etcdctl {} {what}\n=== Go etcd: {expected}\n=== Quorate: {got}\n", self.version)
                .expect("write to String");
        }
    }
}

/// Runs `script` with each etcdctl version against two new clusters, and reports all differences together. With
/// `QUORATE_COMPARE=go`, both clusters run Go etcd, which exposes nondeterministic output that tests must not compare.
pub fn differences(script: impl Fn(&Path, &Side, &Side, &mut Wrong)) {
    differences_with(&["3.5.16", "3.4.23"], &[], script);
}

/// Like [`compare_clusters`], with the given etcdctl versions and member flags.
pub fn differences_with(versions: &[&str], flags: &[&str], script: impl Fn(&Path, &Side, &Side, &mut Wrong)) {
    let (Some(etcdctls), Some(_)) = (etcdctls(), peer("etcd-3.5.16/etcd")) else { return };
    let ours = if std::env::var_os("QUORATE_COMPARE").is_some_and(|kind| kind == "go") { Kind::Go } else { Kind::Quorate };
    let mut wrong = Wrong { version: "", found: String::new(), compared: 0 };
    for (version, program) in etcdctls.iter().filter(|(version, _)| versions.contains(version)) {
        wrong.version = version;
        script(program, &Side::start(Kind::Go, flags), &Side::start(ours, flags), &mut wrong);
    }
    assert!(wrong.found.is_empty(), "{}", wrong.found);
    assert!(wrong.compared > 0, "nothing was compared");
}
