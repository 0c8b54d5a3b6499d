//! `quorate backup list`.

use crate::args::ArchiveArgs;
use crate::output::{describe_point, moment_json, point_json, print};
use anyhow::Result;
use archive::{Moment, Origin, Product, Range};
use inspect::Archive;
use serde_json::{Value, json};

struct Output {
    product: Product,
    lines: Vec<String>,
    ranges: Vec<Value>,
    gaps: Vec<Value>,
}

pub(crate) fn run(args: &ArchiveArgs) -> Result<()> {
    let catalog = Archive::open(&args.url)?.contents.catalog;
    let mut output = Output {
        product: catalog.product(),
        lines: Vec::new(),
        ranges: Vec::new(),
        gaps: Vec::new(),
    };

    let ranges = catalog.ranges();
    for (number, range) in ranges.iter().enumerate() {
        if number > 0 && !ranges.iter().any(|other| bridges(other, range)) {
            output.add_gap(
                Some(&ranges[number - 1]),
                Some(range.timeline),
                range.first,
                gap_reason(range),
            );
        }
        output.add_range(range);
    }
    if let Some((run, end)) = catalog.runs().last().zip(catalog.unrestorable_end()) {
        let reason = "an object is missing, or the base snapshot is still being uploaded";
        // An end beyond the last run may be on a timeline that a copy lacks.
        output.add_gap(ranges.last(), run.bases.is_empty().then_some(run.timeline), end, reason);
    }

    print(
        args,
        &output.lines,
        &json!({"product": output.product.name(), "ranges": output.ranges, "gaps": output.gaps}),
    );
    Ok(())
}

/// Whether `other` has the start of `range` in the other format, as around an upgrade from 0.2.0 or
/// a rollback.
fn bridges(other: &Range, range: &Range) -> bool {
    let has_start = (other.first.point..=other.last.point).contains(&range.first.point);
    has_start
        && (other.timeline == 0) != (range.timeline == 0)
        && range.origin != Some(Origin::Recovery)
}

fn gap_reason(range: &Range) -> &'static str {
    match range.origin {
        None => "an object is missing",
        Some(Origin::Recovery) => "the cluster was recovered or restored",
        Some(Origin::Gap) => "the log had moved on",
        Some(Origin::Start | Origin::Upgrade) => "the writes were not archived, or have expired",
    }
}

impl Output {
    fn add_range(&mut self, range: &Range) {
        let Range { timeline, base_snapshots, .. } = *range;
        let [first, last] = [range.first, range.last].map(|moment| self.product.describe(moment));
        self.lines.push(format!(
            "restorable  from {first} to {last}; base snapshots: {base_snapshots}; timeline: \
             {timeline}"
        ));

        let [from, to] = [range.first, range.last].map(|moment| moment_json(self.product, moment));
        self.ranges.push(
            json!({"from": from, "to": to, "base_snapshots": base_snapshots, "timeline": timeline}),
        );
    }

    fn add_gap(
        &mut self,
        after: Option<&Range>,
        timeline: Option<u64>,
        until: Moment,
        reason: &str,
    ) {
        let product = self.product;
        let from = after.map_or_else(
            || "the start".to_owned(),
            |after| describe_point(product, after.timeline, after.last),
        );
        let to = timeline.map_or_else(
            || product.describe(until),
            |timeline| describe_point(product, timeline, until),
        );
        self.lines.push(format!("gap         from {from} to {to}: {reason}"));

        let from = after.map(|after| point_json(product, after.timeline, after.last));
        let to = timeline.map_or_else(
            || moment_json(product, until),
            |timeline| point_json(product, timeline, until),
        );
        self.gaps.push(json!({"from": from, "to": to, "reason": reason}));
    }
}
