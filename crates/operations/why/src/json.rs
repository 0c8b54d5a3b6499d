//! The report as JSON. `docs/commands.md` describes the fields, which are stable.

use super::cause::LeadershipLossCause;
use super::cluster_report;
use super::journals::Journals;
use super::leader_period::{self, LeaderPeriod};
use super::sources::MissingSource;
use anyhow::Result;
use serde_json::{Value, json};

/// Formats an array with one element per cluster.
pub(super) fn report(
    clusters: &[(Option<String>, Journals)],
    missing: &[MissingSource],
    all: bool,
) -> Result<String> {
    let missing = Vec::from_iter(
        missing.iter().map(|source| json!({ "source": source.location, "error": source.error })),
    );
    let mut elements = Vec::new();
    for (_, journals) in clusters {
        let text = match cluster_report(journals, all) {
            Ok(text) => text,
            Err(error) if clusters.len() > 1 => format!("{error:#}"),
            Err(error) => return Err(error),
        };
        let periods = leader_period::all(journals);
        let first = if all { 0 } else { periods.len().saturating_sub(1) };
        let elections: Vec<Value> =
            (first..periods.len()).map(|index| election(journals, &periods, index)).collect();
        let members: Vec<&str> = journals.members().collect();
        elements.push(
            json!({ "members": members, "missing": missing, "elections": elections, "text": text }),
        );
    }
    Ok(format!("{}\n", Value::Array(elements)))
}

fn election(journals: &Journals, periods: &[LeaderPeriod], index: usize) -> Value {
    let period = &periods[index];
    let previous = periods[..index].last().map(
        |previous| json!({ "leader": previous.leader, "term": previous.term, "loss": loss(journals, previous, Some(period)) }),
    );
    json!({
        "leader": period.leader,
        "term": period.term,
        "time": period.at.to_string(),
        "previous": previous,
        "loss": loss(journals, period, periods.get(index + 1)),
    })
}

fn loss(journals: &Journals, ended: &LeaderPeriod, next: Option<&LeaderPeriod>) -> Option<Value> {
    let cause = LeadershipLossCause::diagnose(journals, ended, next)?;
    let outage_start = cause.outage_start.as_ref().map(ToString::to_string);
    Some(
        json!({ "cause": cause.description, "advice": cause.advice, "outage_start": outage_start }),
    )
}
