//! A plan or a result: the number of keys or nodes in each category, and a sample of their names.

use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Maximum number of names per category.
const SAMPLE_NAMES_MAX: usize = 10;
/// Maximum length of a printed name.
const NAME_BYTES_MAX: usize = 256;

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
            Category::Different => ("different", "kept: the value differs; --overwrite replaces it"),
            Category::Changed => ("changed", "kept: changed by another client since the plan"),
            Category::Unreadable => ("unreadable", "kept: the ACL does not permit a comparison"),
            Category::LeasedNow => ("leased_now", "kept: leased in the cluster"),
            Category::EphemeralNow => ("ephemeral_now", "skipped: the node or an ancestor is ephemeral in the cluster"),
            Category::Leased => ("leased", "skipped: leased in the archive"),
            Category::Ephemeral => ("ephemeral", "skipped: ephemeral in the archive"),
            Category::NeedsCredentials => (
                "needs_credentials",
                "skipped: the archived ACL of the node or an ancestor denies CREATE; authenticate with a digest or SASL",
            ),
            Category::DifferentAcl => ("different_acl", "with a different ACL, which is kept"),
            Category::RaiseCounter => ("raise_counter", "with a sequence counter to raise"),
            Category::RaisedCounter => ("raised_counter", "with a raised sequence counter"),
            Category::CounterTooHigh => (
                "counter_too_high",
                "with a sequence counter too high to restore: sequential creates will reuse numbers, and fail with NodeExists \
                 at a recovered name until that node is deleted",
            ),
            Category::TemporaryAcl => ("temporary_acl", "with an ACL that also permits your identity until the children exist"),
            Category::RestoredAcl => ("restored_acl", "with the archived ACL restored"),
            Category::Failed => ("failed", "failed"),
        }
    }
}

#[derive(Default)]
pub(super) struct Report(BTreeMap<Category, Group>);

#[derive(Default)]
struct Group {
    count: u64,
    sample: Vec<String>,
    /// The number of creates and deletes that raise sequence counters.
    counter_writes: u64,
}

impl Report {
    pub(super) fn add(&mut self, category: Category, name: impl AsRef<[u8]>) {
        self.record(category, || printable_name(name.as_ref()));
    }

    pub(super) fn add_failure(&mut self, name: impl AsRef<[u8]>, reason: &str) {
        self.record(Category::Failed, || format!("{}: {reason}", printable_name(name.as_ref())));
    }

    pub(super) fn add_lagging_counter(&mut self, path: &str, lag: u32) {
        self.add(Category::RaiseCounter, path);
        self.0.entry(Category::RaiseCounter).or_default().counter_writes += 2 * u64::from(lag);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn first(&self, category: Category) -> Option<&String> {
        self.0.get(&category)?.sample.first()
    }

    /// The number of values that are to be written, or were written.
    pub(super) fn writes(&self) -> u64 {
        let categories = [Category::Create, Category::Created, Category::Overwrite, Category::Overwritten];
        categories.iter().filter_map(|category| self.0.get(category)).map(|group| group.count).sum()
    }

    pub(super) fn lines(&self, heading: String) -> Vec<String> {
        let mut lines = vec![heading];
        for (category, Group { count, sample, counter_writes }) in &self.0 {
            let cost = match counter_writes {
                0 => String::new(),
                writes => format!(", by {writes} writes in total, which trigger watches"),
            };
            lines.push(format!("  {count} {}{cost}", category.labels().1));
            lines.extend(sample.iter().map(|name| format!("      {name}")));
            let omitted = count - sample.len() as u64;
            if omitted > 0 {
                lines.push(format!("      ... and {omitted} more"));
            }
        }
        lines
    }

    pub(super) fn json(&self) -> Value {
        let mut groups = json!({});
        for (category, group) in &self.0 {
            let field = category.labels().0;
            groups[field] = json!({"count": group.count, "sample": group.sample});
            if group.counter_writes > 0 {
                groups[field]["writes"] = group.counter_writes.into();
            }
        }
        groups
    }

    fn record(&mut self, category: Category, text: impl FnOnce() -> String) {
        let group = self.0.entry(category).or_default();
        group.count += 1;
        if group.sample.len() < SAMPLE_NAMES_MAX {
            group.sample.push(text());
        }
    }
}

/// Shortens a name, and escapes invalid UTF-8 and control characters.
pub(super) fn printable_name(name: &[u8]) -> String {
    let (shown, omitted) = name.split_at(name.len().min(NAME_BYTES_MAX));
    let text = storage::escape_controls(&cli::text::printable(shown), &[]);
    if omitted.is_empty() { text } else { text + "..." }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_is_bounded_and_escaped() {
        let mut report = Report::default();
        report.add(Category::Create, b"a\n\x1b\xff");
        (0..99).for_each(|_| report.add(Category::Create, [b'x'; 1000]));

        let lines = report.lines(String::new());
        assert_eq!(lines[1..3], ["  100 to create", "      a\\n\\u001b\\xff"]);
        assert_eq!(lines[3].trim(), "x".repeat(256) + "...");
        assert_eq!(lines[12..], ["      ... and 90 more"]);
    }
}
