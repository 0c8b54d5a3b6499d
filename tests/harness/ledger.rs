//! The writes to a cluster, and the check of a member's or a backup's contents against them.

use super::client::{Ack, Client, Contents, Failure};
use super::report::{Finding, Outcome};
use jiff::Timestamp;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

/// The prefix of the recorded keys. Other clients may use other keys.
pub const PREFIX: &str = "/k";

/// The writes to each key, in the order of their requests. A key has only one writer.
#[derive(Default)]
pub struct Ledger(Mutex<BTreeMap<String, Vec<Write>>>);

#[derive(Clone)]
struct Write {
    /// The length of the value, or `None` for a deletion.
    bytes: Option<usize>,
    /// The revision or zxid. A write without a response may take effect at any later time.
    version: Option<u64>,
    start: Timestamp,
    end: Option<Timestamp>,
}

/// A write's revision or zxid, and the times of its request and response.
#[derive(Clone, Copy)]
pub struct Acknowledged {
    pub version: u64,
    pub start: Timestamp,
    pub end: Timestamp,
}

impl Ledger {
    /// A ledger for a cluster that will return to the current state.
    pub fn fork(&self) -> Arc<Ledger> {
        Arc::new(Ledger(Mutex::new(self.0.lock().unwrap().clone())))
    }

    /// Records the write that `send` makes with a unique value, or without a value for a deletion.
    pub fn write(
        &self,
        key: &str,
        bytes: Option<usize>,
        send: impl FnOnce(Option<Vec<u8>>) -> Result<Ack, Failure>,
    ) -> Option<Ack> {
        let mut keys = self.0.lock().unwrap();
        let writes = keys.entry(key.to_owned()).or_default();
        let index = writes.len();
        writes.push(Write { bytes, version: None, start: Timestamp::now(), end: None });
        drop(keys);

        let result = send(bytes.map(|bytes| value(key, index, bytes)));
        let end = Timestamp::now();
        let mut keys = self.0.lock().unwrap();
        let writes = keys.get_mut(key).expect("the key is recorded");
        match result {
            Ok(ack) => {
                writes[index].version = Some(ack.version);
                writes[index].end = Some(end);
            }
            // A deletion that stayed on record would excuse the loss of its key.
            Err(Failure::NoEffect) => writes.truncate(index),
            Err(Failure::Unknown) => {}
        }
        result.ok()
    }

    pub fn acknowledged(&self) -> Vec<Acknowledged> {
        let acknowledged = |write: &Write| {
            Some(Acknowledged { version: write.version?, start: write.start, end: write.end? })
        };
        self.0.lock().unwrap().values().flatten().filter_map(acknowledged).collect()
    }

    pub fn last_version(&self) -> u64 {
        self.acknowledged().iter().map(|write| write.version).max().unwrap_or(0)
    }

    /// Reads and checks all keys, even while others write. Returns `None` if the read fails.
    pub fn audit(&self, client: &mut Client) -> Option<Result<(), Finding>> {
        let version = self.last_version();
        Some(self.check(&client.contents()?, version..=u64::MAX))
    }

    /// Checks that each key is in a state that it had at one of `versions`.
    pub fn check(&self, contents: &Contents, versions: RangeInclusive<u64>) -> Result<(), Finding> {
        let keys = self.0.lock().unwrap();
        for key in keys.keys().chain(
            contents.keys().filter(|key| key.starts_with(PREFIX) && !keys.contains_key(*key)),
        ) {
            let writes = keys.get(key).map_or(&[][..], Vec::as_slice);
            check_key(key, writes, contents.get(key), &versions).map_err(
                |(outcome, problem)| Finding { outcome, subject: format!("{key:?} {problem}") },
            )?;
        }
        Ok(())
    }
}

fn check_key(
    key: &str,
    writes: &[Write],
    found: Option<&(Vec<u8>, usize)>,
    versions: &RangeInclusive<u64>,
) -> Result<(), (Outcome, String)> {
    let is_required =
        |write: &Write| write.version.is_some_and(|version| version <= *versions.start());
    let is_later = |write: &Write| write.version.is_some_and(|version| version > *versions.end());
    let last = writes.iter().rposition(is_required);
    let may_be_last = |index: usize| {
        !is_later(&writes[index]) && (writes[index].version.is_none() || Some(index) >= last)
    };
    let lost = || {
        Err((
            Outcome::LostWrite,
            format!("lacks a write up to version {:?}", last.and_then(|last| writes[last].version)),
        ))
    };

    let mut deletions = (0..writes.len()).filter(|&index| writes[index].bytes.is_none());
    let Some((found, count)) = found else {
        return if last.is_none() || deletions.any(may_be_last) { Ok(()) } else { lost() };
    };

    let has_value = |&index: &usize| {
        writes[index].bytes.is_some_and(|bytes| value(key, index, bytes) == *found)
    };
    let Some(index) = (0..writes.len()).rev().find(has_value) else {
        return Err((Outcome::WrongValue, "has a value that was never written".to_owned()));
    };
    if is_later(&writes[index]) || *count > writes.len() {
        return Err((
            Outcome::WrongValue,
            format!("has a later or a duplicate write: number {index}, and {count} in total"),
        ));
    }

    // A deletion resets the count.
    let has_gap = deletions.next().is_none()
        && *count < writes.iter().filter(|write| is_required(write)).count();
    if may_be_last(index) && !has_gap { Ok(()) } else { lost() }
}

fn value(key: &str, index: usize, bytes: usize) -> Vec<u8> {
    let unit = format!("{key}#{index} ");
    unit.repeat(1 + bytes / unit.len()).into_bytes()
}

#[test]
fn check_accepts_only_possible_states() {
    use Outcome::{LostWrite, WrongValue};
    let ledger = Ledger::default();
    let write = |bytes, version: Option<u64>| {
        ledger.write(PREFIX, bytes, |_| {
            Ok(Ack { version: version.ok_or(Failure::Unknown)?, term: 1 })
        })
    };
    let check = |found: Option<(usize, usize)>, versions| {
        let contents = found
            .map(|(index, count)| (PREFIX.to_owned(), (value(PREFIX, index, 9), count)))
            .into_iter()
            .collect();
        ledger.check(&contents, versions).err().map(|finding| finding.outcome)
    };
    assert_eq!(check(Some((0, 1)), 0..=9), Some(WrongValue), "an unknown key");

    [Some(2), None, Some(4)].into_iter().for_each(|version| _ = write(Some(9), version));
    ledger.write(PREFIX, None, |_| Err(Failure::NoEffect));
    for (found, versions, expected) in [
        (Some((2, 2)), 4..=9, None),
        (Some((1, 3)), 4..=9, None),
        (Some((0, 1)), 3..=3, None),
        (None, 1..=1, None),
        (None, 2..=9, Some(LostWrite)),
        (Some((0, 2)), 4..=9, Some(LostWrite)),
        (Some((2, 1)), 4..=9, Some(LostWrite)),
        (Some((2, 4)), 4..=9, Some(WrongValue)),
        (Some((7, 2)), 4..=9, Some(WrongValue)),
        (Some((2, 2)), 3..=3, Some(WrongValue)),
    ] {
        assert_eq!(check(found, versions.clone()), expected, "{found:?} at {versions:?}");
    }

    write(None, Some(5));
    assert_eq!(check(None, 5..=9), None);
    assert_eq!(check(None, 4..=4), Some(LostWrite));
    assert_eq!(check(Some((2, 2)), 5..=9), Some(LostWrite));
}
