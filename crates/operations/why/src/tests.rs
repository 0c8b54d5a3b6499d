//! Tests on recorded journals. The leader of `quorate dev` was killed, stopped, partitioned and
//! paused, in that order.
//!
//! Release 4d11ca59 wrote `testdata/legacy`; `testdata/typed` pins the event format. Do not edit
//! either.

mod hosts;

use super::*;
use clap::{Args, FromArgMatches};
use etcd_client::TlsArgs;
use std::fs;
use std::path::Path;

const PRODUCTS: [&str; 2] = ["etcd", "zookeeper"];
const FORMATS: [&str; 2] = ["legacy", "typed"];

pub(super) fn tls() -> TlsArgs {
    let command = TlsArgs::augment_args(clap::Command::new("why").disable_help_flag(true));
    TlsArgs::from_arg_matches(&command.get_matches_from(["why"])).expect("default TLS arguments")
}

fn arguments(directory: &Path, all: bool) -> args::WhyArgs {
    args::WhyArgs {
        places: vec![directory.to_owned()],
        endpoints: Vec::new(),
        timeout: std::time::Duration::ZERO,
        output: Default::default(),
        user: Default::default(),
        tls: tls(),
        all,
    }
}

/// Garbles `text` so that no word, name or number can be parsed from it.
pub(super) fn scramble(text: &str) -> String {
    text.bytes().map(|byte| char::from(b'A' + byte % 26)).collect()
}

fn recorded(format: &str, product: &str, file: &str) -> String {
    fs::read_to_string(Path::new("testdata").join(format).join(product).join(file)).unwrap()
}

/// Returns the output of `quorate why --all` after applying `edit(index, line)` to each journal
/// line.
fn analyze(format: &str, product: &str, edit: impl Fn(usize, &str) -> String) -> String {
    let directory = tempfile::tempdir().unwrap();
    for file in ["m1.journal", "m2.journal", "m3.journal"] {
        let edited: String = recorded(format, product, file)
            .lines()
            .enumerate()
            .map(|(index, line)| edit(index, line) + "\n")
            .collect();
        fs::write(directory.path().join(file), edited).unwrap();
    }
    build_report(&arguments(directory.path(), true)).unwrap()
}

fn unchanged(_: usize, line: &str) -> String {
    line.to_owned()
}

/// Rewrites a line in the typed format, with scrambled display text.
fn scrambled(_: usize, line: &str) -> String {
    let Some(record) = journal::parse(line).pop() else { return String::new() };
    format!(
        "{} {}",
        record.time,
        journal::encode(&record.source, &record.event, &scramble(&record.text))
    )
}

#[test]
fn recorded_incidents_are_diagnosed() {
    for (format, product) in
        FORMATS.into_iter().flat_map(|format| PRODUCTS.map(|product| (format, product)))
    {
        let analysis = analyze(format, product, unchanged);
        let positions = ["process died", "was shut down and", "was partitioned", "was paused for"]
            .map(|cause| analysis.find(cause));
        assert!(positions[0].is_some() && positions.is_sorted(), "{format} {product}: {analysis}");
    }
}

#[test]
fn scrambling_all_display_text_does_not_change_the_analysis() {
    for format in FORMATS {
        for product in PRODUCTS {
            assert_eq!(analyze(format, product, scrambled), analyze(format, product, unchanged));
        }
    }
}

#[test]
fn mid_journal_upgrade_does_not_change_analysis() {
    for product in PRODUCTS {
        for upgrade in [1, 5, 10, 20] {
            let mixed = |index, line: &str| {
                if index < upgrade { line.to_owned() } else { scrambled(index, line) }
            };
            assert_eq!(analyze("legacy", product, mixed), analyze("legacy", product, unchanged));
        }
    }
}

#[test]
fn status_and_journal_report_same_leaders() {
    let terms = |entries: Vec<Entry>| -> Vec<u64> {
        leader_period::all(&Journals::merge(entries)).iter().map(|period| period.term).collect()
    };
    for product in PRODUCTS {
        let report = serde_json::from_str(&recorded("typed", product, "m1.status.json")).unwrap();
        let from_status = terms(running::entries(&report, &[]));
        let from_journal = terms(journals::parse(&recorded("typed", product, "m1.journal")));
        assert!(
            !from_status.is_empty() && from_journal.ends_with(&from_status),
            "{from_status:?} {from_journal:?}"
        );
    }
}

#[test]
fn restarted_server_that_ends_an_old_election_round_shows_no_clock_skew() {
    let started = r#""kind":"started","cluster":null,"timeout_ms":10000"#;
    let elected = r#""kind":"election_ended","leader":"3","round":2,"votes":2,"voters":3,"down":0"#;
    let following =
        |leader, term| format!(r#""kind":"following","leader":"{leader}","term":{term}"#);
    let before = following(2, 1);
    let after = following(3, 2);
    let directory = tempfile::tempdir().unwrap();
    for (server, events) in [
        (1, &[(10, started), (10, &before), (11, elected), (11, &after)][..]),
        (2, &[(17, started), (17, elected), (17, &after)]),
    ] {
        let line = |(second, fields): &(u8, &str)| {
            format!(
                "2026-01-01T00:00:{second}Z server {server} \
                 event\t{{{fields},\"server\":\"{server}\"}}\n"
            )
        };
        fs::write(
            directory.path().join(format!("m{server}.journal")),
            events.iter().map(line).collect::<String>(),
        )
        .unwrap();
    }
    let report = build_report(&arguments(directory.path(), true)).unwrap();
    assert!(report.contains("server 3") && !report.contains("The clock of"), "{report}");
}

#[test]
fn report_of_a_recovered_cluster_says_that_no_fault_followed() {
    let directory = tempfile::tempdir().unwrap();
    for file in ["m1.journal", "m2.journal", "m3.journal"] {
        fs::write(directory.path().join(file), recorded("typed", "etcd", file)).unwrap();
    }
    let report = build_report(&arguments(directory.path(), false)).unwrap();
    assert!(report.contains("No later fault was recorded."), "{report}");
}
