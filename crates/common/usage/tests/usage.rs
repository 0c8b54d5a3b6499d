//! A member's usage, on a simulated clock.

use consensus::{Instant, Rng};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use usage::{
    DataVersion, KeySyntax, LoadReport, Query, Response, SampledRequest, Space, SpaceReport,
    SpaceScan, Subject, Usage,
};

type Keys = BTreeMap<Vec<u8>, u64>;

fn at(millis: u64) -> Instant {
    Instant::from_nanos(millis * 1_000_000)
}

/// Numbered keys: a prefix, a count and a size for each group.
fn keys(groups: &[(&[u8], u64, u64)]) -> Keys {
    let key = |prefix: &[u8], number: u64| [prefix, format!("{number:05}").as_bytes()].concat();
    groups
        .iter()
        .flat_map(|&(prefix, count, bytes)| {
            (0..count).map(move |number| (key(prefix, number), bytes))
        })
        .collect()
}

fn run(scan: Option<SpaceScan>, keys: &Keys) {
    scan.expect("a scan is due").step(|add| {
        keys.iter()
            .for_each(|(key, &bytes)| add(key, Space { bytes, keys: 1, ..Space::default() }));
        false
    });
}

fn space(keys: &Keys) -> SpaceReport {
    let usage = Usage::new(KeySyntax::Bytes, None);
    let query = Query { limit: 100, ..Query::new(Subject::Space) };
    let respond = || usage.respond(at(0), &query, DataVersion::default(), &<[u8]>::len, true);
    run(respond().1, keys);
    serde_json::from_str::<Response<_>>(&respond().0).unwrap().result.unwrap()
}

fn request(usage: &Usage, millis: u64, (host, port): (u32, u16), key: &str, bytes: usize) {
    if let Some(sampled) = usage::sample(at(millis), bytes) {
        let client = Some(SocketAddr::from((host.to_be_bytes(), port)));
        usage.record(
            sampled,
            &SampledRequest {
                client,
                user: b"",
                operation: "Put",
                key: key.as_bytes(),
                is_continuation: false,
            },
        );
    }
}

fn load(usage: &Usage, millis: u64) -> LoadReport {
    loop {
        let (json, _) = usage.respond(
            at(millis),
            &Query::new(Subject::Load),
            DataVersion::default(),
            &<[u8]>::len,
            true,
        );
        match serde_json::from_str::<Response<_>>(&json).unwrap().result {
            Some(report) => return report,
            None => std::thread::yield_now(),
        }
    }
}

#[test]
fn the_depth_of_a_prefix_adapts_to_the_data() {
    let largest = |groups: &[(&[u8], u64, u64)]| space(&keys(groups)).prefixes.remove(0).prefix;
    assert_eq!(
        largest(&[
            (b"/registry/events/a/e", 300, 9),
            (b"/registry/events/b/e", 300, 9),
            (b"/registry/pods/a/p", 300, 9)
        ]),
        "/registry/events/"
    );
    assert_eq!(largest(&[(b"/a/big/", 100, 9), (b"/a/small/", 2, 9), (b"/b/", 95, 9)]), "/a/big/");
    assert_eq!(largest(&[(b"/servers/", 10, 10), (b"/services/", 10, 11)]), "/services/");
    assert_eq!(largest(&[(b"app:session:", 500, 9), (b"app:user:", 50, 9)]), "app:session:");
    assert_eq!(largest(&[(b"job", 500, 9), (b"lock", 50, 9)]), "job");
    assert_eq!(largest(&[(b"\xff\x1b\\", 500, 9), (b"a", 50, 9)]), r"\xff\x1b\x5c");
    assert_eq!(largest(&[(b"/a/blob", 1, 90_000), (b"/a/", 500, 9)]), "/a/blob00000");
    assert_eq!(largest(&[(&[b'k'; 9_000], 5, 9)]), "k".repeat(256));
}

#[test]
fn rows_are_exact_and_partition_random_keys() {
    let mut rng = Rng::new(1);
    for _ in 0..200 {
        let mut key = || {
            (
                (0..=rng.below(7)).map(|_| b"aa//-1b"[rng.below(7) as usize]).collect(),
                1 << rng.below(24),
            )
        };
        let keys: Keys = (0..80).map(|_| key()).collect();
        let rows = space(&keys).prefixes;
        assert_eq!(
            rows.iter().map(|row| row.amount.bytes).sum::<u64>(),
            keys.values().sum::<u64>()
        );
        for row in rows.iter().filter(|row| !row.remainder && row.amount.keys > 1) {
            let below = keys.iter().filter(|(key, _)| key.starts_with(row.prefix.as_bytes()));
            assert_eq!(row.amount.bytes, below.map(|(_, bytes)| bytes).sum::<u64>(), "{row:?}");
        }
    }
}

#[test]
fn viewers_cause_few_scans_and_see_no_obsolete_result() {
    let usage = Usage::new(KeySyntax::Bytes, Some(4_000));
    let view =
        |millis, position, bytes| usage.huge_prefix(at(millis), DataVersion { position, bytes });
    assert!(matches!(view(0, 1, 999), (None, None)), "too small to scan");
    let (_, scan) = view(0, 2, 3_000);
    assert!(matches!(view(0, 2, 3_000), (None, None)), "one scan at a time");
    run(scan, &keys(&[(b"/big/", 30, 100)]));
    assert!(matches!(view(4_000, 3, 3_100), (Some(huge), None) if huge.name == "/big/"));
    assert!(matches!(view(9_000_000, 2, 3_000), (Some(_), None)), "unchanged data");
    assert!(matches!(view(9_000_000, 4, 1_500), (None, Some(_))));
}

#[test]
fn estimates_stay_within_their_error_among_many_clients_and_keys() {
    let usage = Usage::new(KeySyntax::Bytes, None);
    for number in 0..500_000 {
        let millis = u64::from(number) / 50;
        match number % 1000 {
            0 => request(&usage, millis, (2, 7), "/list/", 500_000),
            1..=300 => request(&usage, millis, (1, number as u16), &format!("/hot/{number}"), 100),
            _ => request(&usage, millis, (number, 1), &format!("/{number}/key"), 100),
        }
    }
    let LoadReport { samples, total, clients, prefixes, .. } = load(&usage, 10_000);
    assert!(
        samples <= 2_560 && total.requests.abs_diff(500_000) <= total.requests_error,
        "{samples} {total:?}"
    );
    assert_eq!([&clients[0].client, &clients[1].client], ["0.0.0.2:7", "0.0.0.1"]);
    let lister = clients[0].load;
    let reconnecting = clients[1].load;
    assert!(lister.bytes.abs_diff(250_000_000) <= lister.bytes_error, "{lister:?}");
    assert!(
        (reconnecting.requests.abs_diff(150_000)..22_000).contains(&reconnecting.requests_error),
        "{reconnecting:?}"
    );
    assert!(
        prefixes
            .iter()
            .any(|row| row.prefix == "/hot/" && row.amount.requests == reconnecting.requests),
        "{prefixes:?}"
    );
}

#[test]
fn only_a_sustained_and_dominant_client_is_noisy() {
    let noisy = |count: u64, millis: u64, bytes, client: fn(u64) -> (u32, u16)| {
        let usage = Usage::new(KeySyntax::Bytes, None);
        (0..count).for_each(|number| {
            request(&usage, number * millis / count, client(number), "/key", bytes)
        });
        let name = usage.noisy_client(at(11_000)).map(|client| client.name);
        assert_eq!(usage.noisy_client(at(30_000)), None);
        name
    };
    assert_eq!(
        noisy(2_000, 10_000, 9, |number| (1, if number % 5 == 0 { 8 } else { 7 })).unwrap(),
        "0.0.0.1:7 (mostly Put)"
    );
    assert_eq!(
        noisy(100, 10_000, 9, |number| (1, number as u16)).unwrap(),
        "0.0.0.1 (100 connections, mostly Put)"
    );
    assert!(noisy(30, 10_000, 1 << 20, |_| (1, 7)).is_some());
    assert_eq!(noisy(200, 10_000, 9, |_| (1, 7)), None);
    assert_eq!(noisy(9_000, 10_000, 9, |number| (number as u32 % 2, 7)), None);
    assert_eq!(noisy(9_000, 1_000, 9, |_| (1, 7)), None);
}

#[test]
fn a_client_that_is_noisy_by_requests_is_described_by_its_most_frequent_operation() {
    let usage = Usage::new(KeySyntax::Bytes, None);
    for number in 0..1_000 {
        let (operation, bytes) = if number % 10 == 0 { ("Put", 9_000) } else { ("Range", 9) };
        let request = SampledRequest {
            client: None,
            user: b"app",
            operation,
            key: b"/key",
            is_continuation: false,
        };
        usage.record(
            usage::sample(at(number * 10), bytes).expect("a light load is counted exactly"),
            &request,
        );
    }
    assert_eq!(usage.noisy_client(at(10_000)).unwrap().name, "unix (user app, mostly Range)");
}

#[test]
fn queries_round_trip_and_reject_invalid_parameters() {
    let query = Query {
        subject: Subject::Load,
        prefix: b"/a&b=%\xff\0".to_vec(),
        limit: 3,
        window_seconds: 5,
    };
    assert_eq!(Query::parse(&query.to_string()), Ok(query));
    for invalid in [
        "limit=0",
        "limit=101",
        "window=x",
        "show=all",
        "depth=1",
        &format!("prefix={}", "a".repeat(3_000)),
    ] {
        assert!(Query::parse(invalid).is_err(), "{invalid}");
    }
}
