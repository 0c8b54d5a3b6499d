//! Carries a [`PeerReport`] as one word in a notification's [leading comment](super::priority),
//! with hexadecimal numbers:
//!
//! ```text
//!   data=<directory id>/<acceptedEpoch>/<currentEpoch>/<last zxid>/<1 if commits may be lost, else 0>/<records>/<epochs>
//! ```

use consensus::{DirId, PeerRecords, Position};
use zab::{EpochHistory, PeerReport};

const PREFIX: &str = "data=";

pub(super) fn encode(report: &PeerReport) -> String {
    let PeerReport { dir_id, accepted, current, last, may_lack_commits, records, epochs } = report;
    format!(
        "{PREFIX}{dir_id}/{accepted:x}/{current:x}/{:x}/{}/{records}/{epochs}",
        last.zxid(),
        u8::from(*may_lack_commits)
    )
}

/// Returns `None` if the comment has no valid report. Further fields are ignored.
pub(super) fn decode(comment: &[u8]) -> Option<PeerReport> {
    let word = std::str::from_utf8(comment)
        .ok()?
        .split_whitespace()
        .find_map(|word| word.strip_prefix(PREFIX))?;
    let mut fields = word.split('/');
    let mut number = || u64::from_str_radix(fields.next()?, 16).ok();

    Some(PeerReport {
        dir_id: DirId::new(number()?)?,
        accepted: number()?,
        current: number()?,
        last: Position::from_zxid(number()?),
        may_lack_commits: number()? == 1,
        records: PeerRecords::parse(fields.next()?)?,
        epochs: EpochHistory::parse(fields.next()?)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_round_trips_among_other_words() {
        for word in
            ["data=9c1f/3/2/200000011/0/1=2.10@ab,2=0.0@cd/2.100000005.ef", "data=1/0/0/0/1//"]
        {
            let report = decode(format!("50 reports member=1 {word} later=1").as_bytes()).unwrap();
            assert_eq!(encode(&report), word);
        }
        for invalid in [
            "50 reports member=1",
            "data=0/0/0/0/0//",
            "data=1/0/0/0/0/",
            "data=1/x/0/0/0//",
            "data=1/0/0/0/0/1/",
        ] {
            assert_eq!(decode(invalid.as_bytes()), None, "{invalid}");
        }
    }
}
