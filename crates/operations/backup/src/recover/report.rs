//! A plan or a result: the keys or nodes in each category.

use inspect::printable_name;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Maximum number of names in the JSON field `sample`.
const SAMPLE_NAMES_MAX: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Category {
    Create,
    Created,
    Overwrite,
    Overwritten,
    Identical,
    Different,
    Changed,
    Unreadable,
    NameTaken,
    Unconfirmed,
    LeasedNow,
    EphemeralNow,
    Leased,
    Ephemeral,
    NeedsCredentials,
    DifferentAcl,
    RaiseCounter,
    RaisedCounter,
    CounterTooHigh,
    TemporaryAcl,
    RestoredAcl,
    Failed,
}

impl Category {
    /// The JSON field and the description.
    fn labels(self) -> (&'static str, &'static str) {
        match self {
            Category::Create => ("create", "to create"),
            Category::Created => ("created", "created"),
            Category::Overwrite => ("overwrite", "to overwrite"),
            Category::Overwritten => ("overwritten", "overwritten"),
            Category::Identical => ("identical", "identical"),
            Category::Different => {
                ("different", "kept: the value differs; --overwrite replaces it")
            }
            Category::Changed => ("changed", "kept: changed by another client since the plan"),
            Category::Unreadable => ("unreadable", "kept: the ACL does not permit a comparison"),
            Category::NameTaken => (
                "name_taken",
                "skipped: another node may have the sequential name of the node or of an ancestor; \
                 recover that path once it is free",
            ),
            Category::Unconfirmed => (
                "unconfirmed",
                "kept: an equal node with a sequential name was created later; unless this command \
                 created it, the archived one is missing",
            ),
            Category::LeasedNow => ("leased_now", "kept: leased in the cluster"),
            Category::EphemeralNow => {
                ("ephemeral_now", "skipped: the node or an ancestor is ephemeral in the cluster")
            }
            Category::Leased => ("leased", "skipped: leased in the archive"),
            Category::Ephemeral => ("ephemeral", "skipped: ephemeral in the archive"),
            Category::NeedsCredentials => (
                "needs_credentials",
                "skipped: the archived ACL of the node or an ancestor denies CREATE; authenticate \
                 with a digest or SASL",
            ),
            Category::DifferentAcl => ("different_acl", "with a different ACL, which is kept"),
            Category::RaiseCounter => ("raise_counter", "with a sequence counter to raise"),
            Category::RaisedCounter => ("raised_counter", "with a raised sequence counter"),
            Category::CounterTooHigh => (
                "counter_too_high",
                "with a sequence counter too high to restore: sequential creates will reuse \
                 numbers, and fail with NodeExists at a recovered name until that node is deleted",
            ),
            Category::TemporaryAcl => (
                "temporary_acl",
                "with an ACL that also permits your identity until the children exist",
            ),
            Category::RestoredAcl => ("restored_acl", "with the archived ACL restored"),
            Category::Failed => ("failed", "failed"),
        }
    }

    /// Whether the cluster stays without a part of the archived state. Leases and sessions belong
    /// to their clients.
    fn is_shortfall(self) -> bool {
        match self {
            Category::Different
            | Category::Changed
            | Category::Unreadable
            | Category::NameTaken
            | Category::Unconfirmed
            | Category::LeasedNow
            | Category::EphemeralNow
            | Category::NeedsCredentials
            | Category::DifferentAcl
            | Category::CounterTooHigh
            | Category::Failed => true,
            Category::Create
            | Category::Created
            | Category::Overwrite
            | Category::Overwritten
            | Category::Identical
            | Category::Leased
            | Category::Ephemeral
            | Category::RaiseCounter
            | Category::RaisedCounter
            | Category::TemporaryAcl
            | Category::RestoredAcl => false,
        }
    }

    /// Whether the names need no review, because they need no write, or because the plan has listed
    /// them.
    fn is_routine(self) -> bool {
        matches!(
            self,
            Category::Identical
                | Category::Created
                | Category::Overwritten
                | Category::RaisedCounter
                | Category::RestoredAcl
        )
    }
}

#[derive(Default)]
pub(super) struct Report(BTreeMap<Category, Group>);

#[derive(Default)]
struct Group {
    names: Vec<String>,
    /// The number of creates and deletes that raise sequence counters.
    counter_writes: u64,
}

impl Report {
    pub(super) fn add(&mut self, category: Category, name: impl AsRef<[u8]>) {
        self.record(category, printable_name(name.as_ref()));
    }

    pub(super) fn add_failure(&mut self, name: impl AsRef<[u8]>, reason: &str) {
        self.record(Category::Failed, format!("{}: {reason}", printable_name(name.as_ref())));
    }

    pub(super) fn add_lagging_counter(&mut self, path: &str, lag: u32) {
        self.add(Category::RaiseCounter, path);
        self.0.entry(Category::RaiseCounter).or_default().counter_writes += 2 * u64::from(lag);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn first(&self, category: Category) -> Option<&String> {
        self.0.get(&category)?.names.first()
    }

    /// The number of values that are to be written, or were written.
    pub(super) fn writes(&self) -> u64 {
        let categories =
            [Category::Create, Category::Created, Category::Overwrite, Category::Overwritten];
        categories
            .iter()
            .filter_map(|category| self.0.get(category))
            .map(|group| group.names.len() as u64)
            .sum()
    }

    /// Describes each category of keys or nodes that are not back.
    pub(super) fn shortfalls(&self) -> impl Iterator<Item = String> {
        let groups = self.0.iter().filter(|(category, _)| category.is_shortfall());
        groups.map(|(category, group)| format!("{} {}", group.names.len(), category.labels().1))
    }

    pub(super) fn lines(&self, heading: String, list_all: bool) -> Vec<String> {
        let mut lines = vec![heading];
        for (category, Group { names, counter_writes }) in &self.0 {
            let cost = match counter_writes {
                0 => String::new(),
                writes => format!(", by {writes} writes in total, which trigger watches"),
            };
            lines.push(format!("  {} {}{cost}", names.len(), category.labels().1));
            if list_all || !category.is_routine() {
                lines.extend(names.iter().map(|name| format!("      {name}")));
            }
        }
        lines
    }

    pub(super) fn json(&self) -> Value {
        let mut groups = json!({});
        for (category, Group { names, counter_writes }) in &self.0 {
            let field = category.labels().0;
            let sample = &names[..names.len().min(SAMPLE_NAMES_MAX)];
            groups[field] = json!({"count": names.len(), "sample": sample, "names": names});
            if *counter_writes > 0 {
                groups[field]["writes"] = (*counter_writes).into();
            }
        }
        groups
    }

    fn record(&mut self, category: Category, text: String) {
        self.0.entry(category).or_default().names.push(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_complete_and_escaped() {
        let mut report = Report::default();
        report.add(Category::Create, b"a\n\x1b\xff");
        (0..99).for_each(|_| report.add(Category::Create, [b'x'; 1000]));

        let lines = report.lines(String::new(), false);
        assert_eq!(lines[1..3], ["  100 to create", "      a\\n\\u001b\\xff"]);
        assert_eq!(lines[101].trim(), "x".repeat(1000));
    }
}
