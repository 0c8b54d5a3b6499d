//! The writes of a trial, and the check of a member's contents against them.

use super::trial::Outcome;
use std::collections::BTreeMap;

/// The value of each key, and the number of writes that the member has applied to it.
pub type Contents = BTreeMap<String, (Vec<u8>, usize)>;

/// Writes are sequential and numbered.
#[derive(Default)]
pub struct History {
    writes: usize,
    keys: BTreeMap<String, KeyWrites>,
}

#[derive(Default)]
struct KeyWrites {
    acknowledged: Vec<usize>,
    /// A write without a response may take effect at any later time.
    unanswered: Vec<usize>,
}

impl History {
    /// Makes the next write with `put`, which returns whether it was acknowledged. Every other write overwrites a key.
    pub fn write(&mut self, put: impl FnOnce(&str, Vec<u8>) -> bool) -> bool {
        self.writes += 1;
        let number = self.writes;
        let key = format!("/k{}", if number.is_multiple_of(2) { number % 20 } else { number });
        let is_acknowledged = put(&key, value(number));
        let writes = self.keys.entry(key).or_default();
        if is_acknowledged { &mut writes.acknowledged } else { &mut writes.unanswered }.push(number);
        is_acknowledged
    }

    /// Checks the result of a linearizable read of all keys.
    pub fn check(&self, contents: &Contents) -> Result<(), (Outcome, String)> {
        for (key, (found, _)) in contents {
            let mut numbers =
                self.keys.get(key).into_iter().flat_map(|writes| writes.acknowledged.iter().chain(&writes.unanswered));
            if !numbers.any(|number| value(*number) == *found) {
                return Err((Outcome::WrongValue, format!("{key:?} has a value that was never written")));
            }
        }
        for (key, KeyWrites { acknowledged, unanswered }) in &self.keys {
            let Some(last) = acknowledged.last() else { continue };
            let is_current = contents.get(key).is_some_and(|(found, version)| {
                *version >= acknowledged.len() && unanswered.iter().chain([last]).any(|number| value(*number) == *found)
            });
            if !is_current {
                return Err((Outcome::LostWrite, format!("{key} lacks one of the writes {acknowledged:?}")));
            }
        }
        Ok(())
    }
}

fn value(number: usize) -> Vec<u8> {
    format!("{number:07} ").repeat(1 + number * 37 % 150).into_bytes()
}

#[test]
fn check_detects_lost_writes_and_wrong_values() {
    let (mut history, mut contents) = (History::default(), Contents::new());
    for _ in 0..30 {
        history.write(|key, value| {
            let entry = contents.entry(key.to_owned()).or_default();
            *entry = (value, entry.1 + 1);
            true
        });
    }
    assert_eq!(history.check(&contents), Ok(()));
    for (forged, expected) in [
        (None, Outcome::LostWrite),
        (Some((value(2), 2)), Outcome::LostWrite),
        (Some((value(22), 1)), Outcome::LostWrite),
        (Some((value(3), 2)), Outcome::WrongValue),
    ] {
        contents.remove("/k2");
        contents.extend(forged.map(|forged| ("/k2".to_owned(), forged)));
        assert_eq!(history.check(&contents).unwrap_err().0, expected);
    }
}
