//! Reads the sentences that releases up to 4d11ca59 wrote instead of events.
//!
//! FROZEN: the phrases in this file are an on-disk format. Do not reword them or add phrases for
//! new events.

use crate::record::{is_member_id, split_at_address, without_addresses};
use crate::{Event, JournalLine, Source};
use serde_json::{Value, json};

/// A kind or code, optionally followed by a constant `field=value`, and the pattern that the
/// sentence starts with. `{field}` captures text, `{#field}` a number and `{*field}` a list; `{_}`
/// is ignored. The first match applies.
type Phrase = (&'static str, &'static str);

const EVENTS: &[Phrase] = &[
    ("started", "began in cluster {cluster}, with an election timeout of {timeout_ms}"),
    ("started", "began {_}, with a limit of {timeout_ms} for silence"),
    ("start_failed", "did not start: {error}"),
    ("stop_requested", "was told to stop"),
    ("failed", "stopped by itself: {error}"),
    ("paused", "stood still for {elapsed_ms} or more"),
    ("clock_jumped forward=true", "its clock jumped forward by {by_ms}"),
    ("clock_jumped forward=false", "its clock jumped back by {by_ms}"),
    ("state_machine_hung", "tries to hand leadership over: {_} has not answered for {elapsed_ms}"),
    ("leading", "won the election of term {#term}: {#votes} of {#voters} votes"),
    ("leading", "leads epoch {#term}: {#votes} of {#voters} have"),
    ("following", "follows {leader} in term {#term}"),
    ("following", "follows {leader} in epoch {#term} and serves"),
    ("stepped_down", "stepped down in term {#term}: {reason}"),
    ("stepped_down", "stopped leading epoch {#term}: {reason}"),
    ("stepped_down", "stopped leading: {reason}"),
    ("transfer_requested", "was asked to hand leadership to {to}"),
    ("transfer_needed", "hands over to a better one: {reason}"),
    ("transfer_started", "hands leadership to {to}, which has"),
    ("transfer_failed", "did not hand leadership to {to}: "),
    ("campaigned pre_vote=true", "stood for pre-vote of term {#term}: {reason}"),
    ("campaigned pre_vote=false", "stood for election in term {#term}: {reason}"),
    ("campaign_skipped", "did not stand: {reason}"),
    ("vote_granted pre_vote=true", "would vote for {candidate} in term {#term}"),
    ("vote_granted pre_vote=false", "voted for {candidate} in term {#term}"),
    ("vote_rejected pre_vote=true", "refused {candidate} the pre-vote of term {#term}: {reason}"),
    ("vote_rejected pre_vote=false", "refused {candidate} the vote of term {#term}: {reason}"),
    ("vote_deferred", "keeps {candidate} waiting: "),
    ("term_adopted", "adopted term {#term} from {peer}"),
    ("append_rejected", "refused an append of {peer}: {_}, {#index})"),
    ("snapshot_rejected", "refused a snapshot of {peer} up to {#index}: "),
    ("membership_changed", "voters are now {*voters}, and for the time being"),
    ("membership_changed", "voters are now {*voters}; learners are {*learners}"),
    ("membership_changed", "voters are now {*voters}"),
    ("looking", "looks for a leader in round {#round}: votes for {candidate}, "),
    ("looking", "looks for a leader in round {#round}, "),
    ("looking", "looks for a leader in round {#round}"),
    ("vote_changed", "{candidate} is better than "),
    (
        "election_ended",
        "{leader} is elected in round {#round}: {#votes} of {#voters} vote{_} voted, {#down} not \
         running",
    ),
    ("election_ended", "{leader} is elected in round {#round}: {#votes} of {#voters} vote"),
    ("leader_found", "joins {leader}: it leads since round {#round}, "),
    ("leader_left", "left {leader}: {reason}"),
    ("learner_dropped", "closed the link of {peer}: {reason}"),
    ("peer_down", "misses {peer}: no process listens there"),
    (
        "peer_slow",
        "a word to {peer} and back takes {round_trip_ms}: too long for an election timeout of \
         {timeout_ms}",
    ),
    ("peer_probed result=responded", "looked for {peer}: it answered"),
    ("peer_probed result=connected", "looked for {peer}: its machine takes connections"),
    ("peer_probed result=refused", "looked for {peer}: no process listens there"),
    ("peer_probed result=unreachable", "looked for {peer}: no connection comes about"),
    ("peer_reachable", "hears {peer} at its election port"),
];

const REASONS: &[Phrase] = &[
    ("leader_silent", "no heartbeat from {leader} for {elapsed_ms}"),
    ("leader_down", "its link to {leader} was refused"),
    ("pre_vote_won", "{#votes} of {#voters} would vote for it"),
    ("transfer_received", "{leader} hands leadership over"),
    ("only_voter", "it is the only voter"),
    ("quorum_lost", "heard from {#reachable} of {#voters} for {elapsed_ms}"),
    ("disk_stalled", "its log write has been open for {elapsed_ms}"),
    ("not_voter", "it is no voter"),
    ("transfer", "hands over"),
    ("peer_silent", "heard nothing for {elapsed_ms}"),
    ("connection_lost", "its quorum link is gone"),
    ("connection_refused", "no process listens there"),
];

/// Parses the part of a line that follows the timestamp into its source, event and display text.
pub(crate) fn line(line: &str) -> Option<(Source, Event, String)> {
    let (first, rest) = line.split_once(' ')?;
    let (second, tail) = rest.split_once(' ').unwrap_or((rest, ""));
    let (source, text) = match (first, split_at_address(line)) {
        ("server", _) if second.parse::<u64>().is_ok() => (Source::Server(second.to_owned()), tail),
        // An unnamed member: `member ID at URLS`.
        ("member", _) if is_member_id(second) => {
            (Source::Member(second.to_owned()), tail.splitn(3, ' ').nth(2)?)
        }
        // A name may contain spaces.
        (_, Some((name, text)))
            if name == first || (!is_member_id(first) && !name.contains(": ")) =>
        {
            (Source::Member(name.to_owned()), text)
        }
        _ => (Source::Member(first.to_owned()), rest),
    };
    let text = without_addresses(text.trim_start());
    Some((source, event(&text), text))
}

/// Converts a sentence without its subject.
fn event(sentence: &str) -> Event {
    let repeated =
        sentence.strip_suffix(" times by now)").and_then(|rest| rest.rsplit_once(" (said "));
    Event::from_json(&look_up(EVENTS, "kind", repeated.map_or(sentence, |(sentence, _)| sentence)))
}

fn look_up(phrases: &[Phrase], tag: &str, text: &str) -> Value {
    let found = phrases.iter().find_map(|&(name, pattern)| Some((name, capture(pattern, text)?)));
    let (name, mut fields) = found.unwrap_or(("unknown", json!({})));
    let (name, constant) = name.split_once(' ').unwrap_or((name, ""));
    fields[tag] = name.into();
    if let Some((field, value)) = constant.split_once('=') {
        fields[field] = value.parse().map_or_else(|_| value.into(), Value::Bool);
    }
    fields
}

fn capture(pattern: &str, text: &str) -> Option<Value> {
    let mut parts = pattern.split('{');
    let mut rest = text.strip_prefix(parts.next()?)?;
    let mut fields = json!({});
    for part in parts {
        let (field, delimiter) = part.split_once('}')?;
        let value;
        (value, rest) = if delimiter.is_empty() { (rest, "") } else { rest.split_once(delimiter)? };
        fields[field.trim_start_matches(['#', '*'])] = match field {
            "reason" => look_up(REASONS, "code", value),
            _ if field.starts_with('#') => value.parse::<i64>().ok()?.into(),
            _ if field.starts_with('*') => value.split(", ").collect(),
            _ if field.ends_with("_ms") => milliseconds(value)?.into(),
            _ => value.into(),
        };
    }
    Some(fields)
}

/// Parses `983 ms` or `1.3 s`.
fn milliseconds(text: &str) -> Option<u64> {
    match text.split_once(' ')? {
        (number, "ms") => number.parse().ok(),
        (number, "s") => Some((number.parse::<f64>().ok()? * 1e3).round() as u64),
        _ => None,
    }
}

/// Whether the member was the only voter since its last start. A miss could drop members, so this
/// does not rely on parsing member names.
pub fn legacy_started_as_only_voter(lines: &[JournalLine]) -> bool {
    // Each journal file repeats the start line.
    let start = lines.iter().rfind(|line| line.text.contains(" began in cluster "));
    lines
        .iter()
        .skip_while(|line| Some(*line) != start)
        .any(|line| line.text.ends_with("it is the only voter"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reason;

    fn example(pattern: &str) -> String {
        let fill = |part: &str| match part.split_once('}') {
            Some((field, rest)) if field.ends_with("_ms") => format!("1.5 s{rest}"),
            Some((_, rest)) => format!("3{rest}"),
            None => part.to_owned(),
        };
        pattern.split('{').map(fill).collect()
    }

    #[test]
    fn every_phrase_yields_its_kind_or_code() {
        for (name, pattern) in EVENTS {
            for suffix in ["", " (said 32 times by now)"] {
                assert_eq!(
                    json!(event(&(example(pattern) + suffix)))["kind"].as_str(),
                    name.split(' ').next(),
                    "{pattern}"
                );
            }
        }
        for (code, pattern) in REASONS {
            let reason: Reason =
                serde_json::from_value(look_up(REASONS, "code", &example(pattern))).unwrap();
            assert_eq!(json!(reason)["code"], *code);
        }
    }

    #[test]
    fn every_form_of_subject_is_recognized() {
        const ID: &str = "c16db3925ffeac36";
        for (subject, name) in [
            (format!("node a ({ID} at http://a:1)"), "node a"),
            (format!("member {ID} at http://a:1"), ID),
            (ID.into(), ID),
            (format!("1700000000001 ({ID} at http://a:1)"), "1700000000001"),
        ] {
            let (source, event, _) =
                line(&format!("{subject} follows m2 (ac04 at http://b:1) in term 3")).unwrap();
            assert_eq!(
                (source, event),
                (Source::Member(name.into()), Event::Following { leader: "m2".into(), term: 3 })
            );
        }
    }
}
