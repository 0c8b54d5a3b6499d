//! Copy statistics, with text and JSON output.

use crate::actions;
use cli::units::size;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;
use std::io::IsTerminal;
use std::time::Instant;
use znodes::WriteOp;

/// Maximum number of example paths per category.
const NAMED_MAX: usize = 10;

/// Nodes to report: their count, and the first few names.
#[derive(Default)]
struct NodeCountWithExamples {
    count: usize,
    first: Vec<String>,
}

impl NodeCountWithExamples {
    fn add(&mut self, name: impl Into<String>) {
        self.count += 1;
        if self.first.len() < NAMED_MAX {
            self.first.push(name.into());
        }
    }

    /// Formats the examples, each preceded by `separator`.
    fn text(&self, before: &str) -> String {
        let others = self.count - self.first.len();
        let last = if others > 0 { format!("{before}and {others} more") } else { String::new() };
        self.first.iter().map(|name| format!("{before}{name}")).collect::<String>() + &last
    }

    /// Formats the count and the examples on one line.
    fn line(&self, one: &str, many: &str) -> String {
        let names = self.text(", ");
        format!("{} {}: {}", self.count, if self.count == 1 { one } else { many }, names.trim_start_matches(", "))
    }
}

/// The relative path of the root is empty.
fn shown(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

pub(super) struct CopyProgress {
    json: bool,
    began: Instant,
    pass_began: Instant,
    progress: ProgressBar,
    pub(super) follows: bool,

    // Totals for the whole run.
    created: u64,
    bytes: u64,
    changed: u64,
    deleted: u64,
    pub(super) quotas: u64,

    // Counts for the latest pass.
    pub(super) compared: u64,
    pub(super) ephemeral: u64,
    /// Nodes that were written.
    pub(super) written: u64,
    /// Written nodes that no watch had reported. An earlier pass should have written them, if there was one.
    pub(super) stale: u64,
    other_kind: NodeCountWithExamples,
    only_there: NodeCountWithExamples,
    differing: NodeCountWithExamples,
    failed: NodeCountWithExamples,
}

impl CopyProgress {
    pub(super) fn new(json: bool) -> CopyProgress {
        let progress = ProgressBar::new_spinner();
        if json || !std::io::stderr().is_terminal() {
            progress.set_draw_target(ProgressDrawTarget::hidden());
        }
        CopyProgress {
            json,
            began: Instant::now(),
            pass_began: Instant::now(),
            progress: progress.with_style(ProgressStyle::with_template("{spinner} {msg}").expect("valid progress template")),
            follows: false,
            created: 0,
            bytes: 0,
            changed: 0,
            deleted: 0,
            quotas: 0,
            compared: 0,
            ephemeral: 0,
            written: 0,
            stale: 0,
            other_kind: NodeCountWithExamples::default(),
            only_there: NodeCountWithExamples::default(),
            differing: NodeCountWithExamples::default(),
            failed: NodeCountWithExamples::default(),
        }
    }

    /// Resets the per-pass counts.
    pub(super) fn begin_pass(&mut self) {
        self.pass_began = Instant::now();
        (self.compared, self.ephemeral, self.written, self.stale) = (0, 0, 0, 0);
        for named in [&mut self.other_kind, &mut self.only_there, &mut self.differing, &mut self.failed] {
            *named = NodeCountWithExamples::default();
        }
    }

    pub(super) fn wrote(&mut self, op: &WriteOp, is_old: bool) {
        self.written += 1;
        self.stale += u64::from(is_old);
        let path = match op {
            WriteOp::Create { path, data, .. } => {
                self.created += 1;
                self.bytes += data.as_ref().map_or(0, |data| data.len() as u64);
                path
            }
            WriteOp::Delete { path, .. } => {
                self.deleted += 1;
                path
            }
            WriteOp::SetData { path, .. } | WriteOp::SetAcl { path, .. } => {
                self.changed += 1;
                path
            }
            _ => unreachable!("copy issues no other write type"),
        };
        if is_old {
            self.differing.add(path);
        }
    }

    /// Counts and prints a write in a dry run.
    pub(super) fn rehearse(&mut self, op: &WriteOp) -> Result<(), String> {
        self.wrote(op, false);
        let (verb, path) = match op {
            WriteOp::Create { path, .. } => ("create", path),
            WriteOp::SetData { path, .. } => ("set", path),
            WriteOp::SetAcl { path, .. } => ("acl", path),
            WriteOp::Delete { path, .. } => ("delete", path),
            _ => unreachable!("copy issues no other write type"),
        };
        let line = if self.json { format!("{}\n", json!({ "would": verb, "path": path })) } else { format!("{verb:6} {path}\n") };
        actions::print(&line).map_err(actions::Failure::sentence)
    }

    /// Records an existing target node that differs from the source.
    pub(super) fn differ(&mut self, path: &str) {
        self.differing.add(shown(path));
    }

    pub(super) fn kind(&mut self, path: &str, is_same: bool) {
        if !is_same {
            self.other_kind.add(shown(path));
        }
    }

    pub(super) fn only_there(&mut self, path: &str) {
        self.only_there.add(path);
    }

    /// Records a node that could not be copied.
    pub(super) fn fail(&mut self, path: &str, why: &str) {
        self.failed.add(format!("{}: {why}", shown(path)));
    }

    /// Fails if any existing target node differs from the source.
    pub(super) fn conflict(&self) -> Result<(), String> {
        if self.differing.count == 0 {
            return Ok(());
        }
        Err(format!(
            "nothing was copied because the target has different data or ACLs for {}\nuse --overwrite to replace them",
            self.differing.line("node", "nodes")
        ))
    }

    pub(super) fn differences(&self) -> String {
        format!("differences remain in {}", self.differing.line("node", "nodes"))
    }

    pub(super) fn follow(&mut self) {
        self.follows = true;
        self.progress.suspend(|| eprintln!("copied {} nodes; following changes until Ctrl-C", self.created));
    }

    pub(super) fn show_progress(&self) {
        let speed = self.compared as f64 / self.pass_began.elapsed().as_secs_f64().max(0.001);
        let state =
            format!("{} nodes compared, {} copied ({}), {speed:.0} per second", self.compared, self.created, size(self.bytes));
        self.progress.set_message(state);
        self.progress.tick();
    }

    pub(super) fn broken_off(&self) -> String {
        self.progress.finish_and_clear();
        format!("interrupted after copying {} nodes; rerun the command to copy the rest", self.created)
    }

    /// Formats the final report.
    pub(super) fn summary(&self, rehearsed: bool) -> String {
        self.progress.finish_and_clear();
        if self.json {
            return format!("{}\n", self.object(rehearsed));
        }
        let CopyProgress { changed, deleted, compared, .. } = self;
        let nodes = |count: u64| format!("{count} {}", if count == 1 { "node" } else { "nodes" });
        let created = nodes(self.created);
        let mut text = if rehearsed {
            format!("would create {created}, change {changed} and delete {deleted}; nothing was written\n")
        } else {
            let seconds = self.began.elapsed().as_secs_f64();
            let done =
                format!("created {created} ({}), changed {changed}, deleted {deleted} in {seconds:.1} s", size(self.bytes));
            let same = if self.failed.count == 0 {
                format!("; all {compared} nodes match")
            } else {
                String::new()
            };
            format!("{done}{same}\n")
        };
        if self.quotas > 0 {
            text += &format!("quotas: {}\n", self.quotas);
        }
        if self.ephemeral > 0 {
            text += &format!("skipped {} (ephemeral; clients recreate them)\n", nodes(self.ephemeral));
        }
        if self.other_kind.count > 0 {
            let nodes = self.other_kind.line("node", "nodes");
            text += &format!("different node type on the target (persistent, container or TTL): {nodes}\n");
        }
        if self.only_there.count > 0 {
            text += &format!("only on the target (use --delete to remove): {}\n", self.only_there.line("node", "nodes"));
        }
        text
    }

    fn object(&self, rehearsed: bool) -> serde_json::Value {
        json!({
            "dry_run": rehearsed,
            "created": self.created,
            "bytes": self.bytes,
            "changed": self.changed,
            "deleted": self.deleted,
            "quotas": self.quotas,
            "compared": self.compared,
            "ephemeral": self.ephemeral,
            "other_kind": self.other_kind.count,
            "only_at_target": self.only_there.count,
            "failed": self.failed.count,
        })
    }

    /// Fails if any node could not be copied.
    pub(super) fn failed(&self) -> Result<(), String> {
        match self.failed.count {
            0 => Ok(()),
            1 => Err(format!("failed to copy 1 node and its descendants{}", self.failed.text("\n  "))),
            count => Err(format!("failed to copy {count} nodes and their descendants{}", self.failed.text("\n  "))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_nodes_are_counted_and_the_first_named() {
        let mut named = NodeCountWithExamples::default();
        named.add("/a");
        assert_eq!(named.line("node", "nodes"), "1 node: /a");
        (0..11).for_each(|n| named.add(format!("/{n}")));
        assert!(named.line("node", "nodes").starts_with("12 nodes: /a, /0, "), "{}", named.line("node", "nodes"));
        assert!(named.line("node", "nodes").ends_with("/8, and 2 more"), "{}", named.line("node", "nodes"));
    }
}
