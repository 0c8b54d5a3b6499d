//! Encodes and parses journal lines.

use crate::{Event, legacy};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use storage::escape_controls;

/// The start of a line's JSON. Readers search for this because copying from a terminal turns the
/// tab into spaces.
const EVENT_START: &str = r#"{"kind":"#;

/// The writer of a line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// An etcd member's name, or its hexadecimal id before it joins and after it is removed.
    Member(String),
    /// A ZooKeeper server's decimal id.
    Server(String),
}

impl Source {
    /// The etcd member's name, if the line has one.
    pub fn member_name(&self) -> Option<&str> {
        match self {
            Source::Member(name) if !is_member_id(name) => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Member(name) => f.write_str(name),
            Source::Server(id) => write!(f, "server {id}"),
        }
    }
}

/// A parsed line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// An RFC 3339 timestamp, not validated.
    pub time: String,
    pub source: Source,
    pub event: Event,
    /// The sentence, without its subject and without member addresses. For display only.
    pub text: String,
    /// Whether this is the first known line of its process.
    pub is_first: bool,
}

#[derive(Serialize, Deserialize)]
struct Payload<E, S> {
    #[serde(flatten)]
    event: E,
    #[serde(flatten)]
    source: S,
}

/// Encodes the part of a line that follows the timestamp. `sentence` includes its subject.
pub fn encode(source: &Source, event: &Event, sentence: &str) -> String {
    let json = serde_json::to_string(&Payload { event, source }).expect("an event is valid JSON");
    // Names and errors are untrusted, and must not be mistaken for the event.
    let sentence = sentence.replace(['\n', '\r'], " ").replace(EVENT_START, r#"{ "kind":"#);
    format!("{}\t{}", escape_controls(&sentence, &[]), escape_controls(&json, &[]))
}

/// Parses one member's journal, written by any sequence of releases. Skips torn lines and repeated
/// file headings.
pub fn parse(journal: &str) -> Vec<Record> {
    let mut records: Vec<Record> = Vec::new();
    let mut after_blank = false;
    let mut process_is_typed = false;
    for line in journal.lines().flat_map(|line| line.trim().split('\r')) {
        if line.is_empty() {
            // Every process first writes an empty line. The oldest journals have no other sign of a
            // restart.
            after_blank = true;
            process_is_typed = false;
            continue;
        }
        let Some((time, rest)) = line.split_once(' ') else { continue };
        let json_start = rest.find(EVENT_START);
        let parsed = match json_start {
            Some(start) => decode(&rest[..start], &rest[start..]),
            None => legacy::line(rest),
        };
        let Some((source, event, text)) = parsed else { continue };
        let is_typed = json_start.is_some();
        let is_start = matches!(event, Event::Started { .. } | Event::StartFailed { .. });
        if process_is_typed && !is_typed && !is_start {
            // The line was torn before its JSON.
            continue;
        }
        if is_start
            && records
                .iter()
                .any(|known| known.time == time && known.source == source && known.event == event)
        {
            continue;
        }
        let is_first = is_start || records.is_empty() || (after_blank && !is_typed);
        records.push(Record { time: time.to_owned(), source, event, text, is_first });
        after_blank = false;
        process_is_typed = is_typed;
    }
    records
}

fn decode(sentence: &str, json: &str) -> Option<(Source, Event, String)> {
    let Payload::<Value, Source> { event, source } = serde_json::from_str(json).ok()?;
    let sentence = without_addresses(sentence.trim());
    let text = sentence.strip_prefix(&format!("{source} ")).unwrap_or(&sentence).to_owned();
    Some((source, Event::from_json(&event), text))
}

/// Whether `word` looks like a random 64-bit id rather than a name such as `db1`.
pub(crate) fn is_member_id(word: &str) -> bool {
    (13..=16).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Shortens each `m1 (c16db3925ffeac36 at http://127.0.0.1:2380)` to `m1`.
pub(crate) fn without_addresses(mut text: &str) -> String {
    let mut short = String::new();
    while let Some((before, after)) = split_at_address(text) {
        short += before;
        text = after;
    }
    short + text
}

/// Returns the text before and after the first member address.
pub(crate) fn split_at_address(text: &str) -> Option<(&str, &str)> {
    text.match_indices(" (").find_map(|(open, _)| {
        let (address, after) = text[open + 2..].split_once(')')?;
        let (id, _) = address.split_once(" at ")?;
        u64::from_str_radix(id, 16).is_ok().then_some((&text[..open], after))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reason;

    const TIME: &str = "2026-12-22T04:58:00Z";
    /// Frozen legacy phrases.
    const LEGACY_START: &str = "m1 began in cluster 7, with an election timeout of 1000 ms";
    const LEGACY_FOLLOWING: &str = "m1 follows m2 in term 12";

    fn following() -> Event {
        Event::Following { leader: "m2".into(), term: 12 }
    }

    fn line(event: &Event, sentence: &str) -> String {
        format!("{TIME} {}\n", encode(&Source::Member("m1".into()), event, sentence))
    }

    fn events(journal: &str) -> Vec<Event> {
        parse(journal).into_iter().map(|record| record.event).collect()
    }

    #[test]
    fn the_line_format_is_stable() {
        let json = r#"{"kind":"following","leader":"m2","term":12,"member":"m1"}"#;
        assert_eq!(line(&following(), "m1 text"), format!("{TIME} m1 text\t{json}\n"));
        assert_eq!(events(&format!("{TIME} m1 text    {json}\r\n")), [following()]);
        assert_eq!(events(&format!("{TIME} m1 text\t{json}\r").repeat(2)).len(), 2);
    }

    #[test]
    fn a_line_torn_at_any_byte_is_skipped() {
        let line = line(&following(), LEGACY_FOLLOWING);
        for length in 0..line.len() - 1 {
            assert_eq!(
                events(&format!("{line}{}\n{line}", &line[..length])),
                [following(), following()],
                "{length}"
            );
        }
    }

    #[test]
    fn lines_from_before_an_upgrade_and_after_a_rollback_are_read() {
        let old = format!("{TIME} {LEGACY_FOLLOWING}\n");
        let new = line(&following(), "text");
        assert_eq!(events(&format!("{old}\n{new}\n{old}")), vec![following(); 3]);
        // `/quorate/journal` omits empty lines.
        assert_eq!(events(&format!("{old}{new}{TIME} {LEGACY_START}\n{old}")).len(), 4);
    }

    #[test]
    fn future_kinds_reasons_and_fields_are_tolerated() {
        for (fields, expected) in [
            (r#""future","detail":{"kind":1}"#, Event::Unknown),
            (r#""following","leader":"m2","term":12,"extra":[]"#, following()),
            (r#""peer_probed","peer":"m2","result":"future""#, Event::Unknown),
            (
                r#""stepped_down","reason":{"code":"future","x":1}"#,
                Event::SteppedDown { term: None, reason: Reason::Unknown },
            ),
        ] {
            let records =
                parse(&format!("{TIME} m1 text\t{EVENT_START}{fields},\"member\":\"m1\"}}"));
            assert_eq!((&records[0].event, records[0].text.as_str()), (&expected, "text"));
        }
    }

    #[test]
    fn untrusted_text_cannot_forge_an_event() {
        let error = format!("\u{202e}\n{}", line(&following(), "text"));
        let event = Event::Failed { error: error.clone() };
        let line = line(&event, &error);
        assert_eq!(line.matches(storage::needs_escape).collect::<String>(), "\t\n");
        assert_eq!(events(&line), [event]);
    }
}
