//! Copy statistics, with text and JSON output.

use crate::actions;
use anyhow::{Result, anyhow};
use cli::units::size;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;
use std::io::IsTerminal;
use std::time::Instant;
use znodes::WriteOp;

/// Maximum number of example paths per category.
const EXAMPLES_MAX: usize = 10;

/// Nodes to report: their count, and the first few names.
#[derive(Default)]
struct NodeCountWithExamples {
    count: usize,
    examples: Vec<String>,
}

impl NodeCountWithExamples {
    fn add(&mut self, name: impl Into<String>) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(name.into());
        }
    }

    /// Formats the examples, each preceded by `separator`.
    fn text(&self, separator: &str) -> String {
        let others = self.count - self.examples.len();
        let last = if others > 0 { format!("{separator}and {others} more") } else { String::new() };
        self.examples.iter().map(|name| format!("{separator}{name}")).collect::<String>() + &last
    }

    /// Formats the count and the examples on one line.
    fn line(&self, singular: &str, plural: &str) -> String {
        let names = self.text(", ");
        format!(
            "{} {}: {}",
            self.count,
            if self.count == 1 { singular } else { plural },
            names.trim_start_matches(", ")
        )
    }
}

/// The relative path of the root is empty.
fn display_path(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

pub(super) struct CopyProgress {
    json: bool,
    started: Instant,
    pass_started: Instant,
    spinner: ProgressBar,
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
    /// Written nodes that no watch had reported. An earlier pass should have written them, if there
    /// was one.
    pub(super) stale: u64,
    type_mismatches: NodeCountWithExamples,
    target_only: NodeCountWithExamples,
    /// Nodes that `--delete` spared because they have ephemeral descendants.
    kept: NodeCountWithExamples,
    differing: NodeCountWithExamples,
    failed: NodeCountWithExamples,
}

impl CopyProgress {
    pub(super) fn new(json: bool) -> CopyProgress {
        let spinner = ProgressBar::new_spinner();
        if json || !std::io::stderr().is_terminal() {
            spinner.set_draw_target(ProgressDrawTarget::hidden());
        }
        CopyProgress {
            json,
            started: Instant::now(),
            pass_started: Instant::now(),
            spinner: spinner.with_style(
                ProgressStyle::with_template("{spinner} {msg}").expect("valid progress template"),
            ),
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
            type_mismatches: NodeCountWithExamples::default(),
            target_only: NodeCountWithExamples::default(),
            kept: NodeCountWithExamples::default(),
            differing: NodeCountWithExamples::default(),
            failed: NodeCountWithExamples::default(),
        }
    }

    /// Resets the per-pass counts.
    pub(super) fn begin_pass(&mut self) {
        self.pass_started = Instant::now();
        self.compared = 0;
        self.ephemeral = 0;
        self.written = 0;
        self.stale = 0;
        for nodes in [
            &mut self.type_mismatches,
            &mut self.target_only,
            &mut self.kept,
            &mut self.differing,
            &mut self.failed,
        ] {
            *nodes = NodeCountWithExamples::default();
        }
    }

    pub(super) fn record_write(&mut self, op: &WriteOp, is_stale: bool) {
        self.written += 1;
        self.stale += u64::from(is_stale);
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
        if is_stale {
            self.differing.add(path);
        }
    }

    /// Counts and prints a write in a dry run.
    pub(super) fn record_dry_run(&mut self, op: &WriteOp) -> Result<()> {
        self.record_write(op, false);
        let (verb, path) = match op {
            WriteOp::Create { path, .. } => ("create", path),
            WriteOp::SetData { path, .. } => ("set", path),
            WriteOp::SetAcl { path, .. } => ("acl", path),
            WriteOp::Delete { path, .. } => ("delete", path),
            _ => unreachable!("copy issues no other write type"),
        };
        let line = if self.json {
            format!("{}\n", json!({ "would": verb, "path": path }))
        } else {
            format!("{verb:6} {path}\n")
        };
        actions::print(&line)
    }

    /// Records an existing target node that differs from the source.
    pub(super) fn record_conflict(&mut self, path: &str) {
        self.differing.add(display_path(path));
    }

    pub(super) fn record_node_type(&mut self, path: &str, is_same: bool) {
        if !is_same {
            self.type_mismatches.add(display_path(path));
        }
    }

    pub(super) fn target_only(&mut self, path: &str) {
        self.target_only.add(path);
    }

    pub(super) fn record_kept(&mut self, path: &str) {
        self.kept.add(path);
    }

    /// Records a node that could not be copied.
    pub(super) fn record_failure(&mut self, path: &str, reason: &str) {
        self.failed.add(format!("{}: {reason}", display_path(path)));
    }

    /// Fails if any existing target node differs from the source.
    pub(super) fn check_conflicts(&self) -> Result<()> {
        if self.differing.count == 0 {
            return Ok(());
        }
        Err(anyhow!(
            "nothing was copied because the target has different data or ACLs for {}\nuse \
             --overwrite to replace them",
            self.differing.line("node", "nodes")
        ))
    }

    pub(super) fn differences(&self) -> String {
        format!("differences remain in {}", self.differing.line("node", "nodes"))
    }

    pub(super) fn follow(&mut self) {
        self.follows = true;
        self.spinner
            .suspend(|| eprintln!("copied {} nodes; following changes until Ctrl-C", self.created));
    }

    pub(super) fn show_progress(&self) {
        let speed = self.compared as f64 / self.pass_started.elapsed().as_secs_f64().max(0.001);
        let state = format!(
            "{} nodes compared, {} copied ({}), {speed:.0} per second",
            self.compared,
            self.created,
            size(self.bytes)
        );
        self.spinner.set_message(state);
        self.spinner.tick();
    }

    pub(super) fn interrupted_message(&self) -> String {
        self.spinner.finish_and_clear();
        format!(
            "interrupted after copying {} nodes; rerun the command to copy the rest",
            self.created
        )
    }

    /// Formats the final report.
    pub(super) fn summary(&self, is_dry_run: bool) -> String {
        self.spinner.finish_and_clear();
        if self.json {
            return format!("{}\n", self.summary_json(is_dry_run));
        }
        let CopyProgress { changed, deleted, compared, .. } = self;
        let nodes = |count: u64| format!("{count} {}", if count == 1 { "node" } else { "nodes" });
        let created = nodes(self.created);
        let mut text = if is_dry_run {
            format!(
                "would create {created}, change {changed} and delete {deleted}; nothing was \
                 written\n"
            )
        } else {
            let seconds = self.started.elapsed().as_secs_f64();
            let done = format!(
                "created {created} ({}), changed {changed}, deleted {deleted} in {seconds:.1} s",
                size(self.bytes)
            );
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
            text +=
                &format!("skipped {} (ephemeral; clients recreate them)\n", nodes(self.ephemeral));
        }
        if self.type_mismatches.count > 0 {
            let nodes = self.type_mismatches.line("node", "nodes");
            text += &format!(
                "different node type on the target (persistent, container or TTL): {nodes}\n"
            );
        }
        if self.kept.count > 0 {
            text += &format!(
                "not deleted because of ephemeral descendants: {}\n",
                self.kept.line("node", "nodes")
            );
        }
        if self.target_only.count > 0 {
            text += &format!(
                "only on the target (use --delete to remove): {}\n",
                self.target_only.line("node", "nodes")
            );
        }
        text
    }

    fn summary_json(&self, is_dry_run: bool) -> serde_json::Value {
        json!({
            "dry_run": is_dry_run,
            "created": self.created,
            "bytes": self.bytes,
            "changed": self.changed,
            "deleted": self.deleted,
            "quotas": self.quotas,
            "compared": self.compared,
            "ephemeral": self.ephemeral,
            "other_kind": self.type_mismatches.count,
            "only_at_target": self.target_only.count + self.kept.count,
            "failed": self.failed.count,
        })
    }

    /// Fails if any node could not be copied.
    pub(super) fn failed(&self) -> Result<()> {
        match self.failed.count {
            0 => Ok(()),
            1 => Err(anyhow!(
                "failed to copy 1 node and its descendants{}",
                self.failed.text("\n  ")
            )),
            count => Err(anyhow!(
                "failed to copy {count} nodes and their descendants{}",
                self.failed.text("\n  ")
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_node_list_is_abbreviated() {
        let mut nodes = NodeCountWithExamples::default();
        nodes.add("/a");
        assert_eq!(nodes.line("node", "nodes"), "1 node: /a");
        (0..11).for_each(|n| nodes.add(format!("/{n}")));
        assert!(
            nodes.line("node", "nodes").starts_with("12 nodes: /a, /0, "),
            "{}",
            nodes.line("node", "nodes")
        );
        assert!(
            nodes.line("node", "nodes").ends_with("/8, and 2 more"),
            "{}",
            nodes.line("node", "nodes")
        );
    }
}
