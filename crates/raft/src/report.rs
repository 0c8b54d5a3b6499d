//! The message in which a member describes its own state, and passes on its records of its peers:
//! see [`crate::forgetting`].
//!
//! etcd has no such message. It is encoded as a heartbeat response with term 0, which cannot
//! otherwise occur and which etcd members ignore. The context is one line of text, with hexadecimal
//! numbers. Later releases may append fields.
//!
//! ```text
//!   term │ last term │ last index │ commit index │ flags │ voters, or ? │ records │ committed terms, if any
//!   5 5 1a3 1a2 0 1,2,3 1=5.1a2,2=5.19f 5.40.9e3779b9.4
//! ```

use crate::terms::CommittedTerms;
use crate::{Body, Message};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consensus::{NodeId, PeerRecords, Position};

const WANTS_REPLY: u64 = 1;
const KNOWS_OF_LOSS: u64 = 2;
const ABSTAINS: u64 = 4;

/// Maximum valid term in a report, so that the next term cannot overflow. A bogus message can push
/// a cluster just above 2^61.
const TERM_MAX: u64 = 3 << 60;

/// A member's report to one peer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Report {
    pub(crate) term: u64,
    /// The last entry of the sender's log, whether it is synced or not.
    pub(crate) last: Position,
    pub(crate) committed: u64,
    pub(crate) wants_reply: bool,
    /// Whether the sender knows that it has lost data, and restricts its own votes.
    pub(crate) knows_of_loss: bool,
    pub(crate) abstains: bool,
    /// The voters as of `committed`. `None` while a change may be about to replace them.
    pub(crate) voters: Option<BTreeSet<NodeId>>,
    /// Includes the sender's own record.
    pub(crate) records: PeerRecords,
    pub(crate) terms: CommittedTerms,
}

impl Report {
    pub(crate) fn encode(&self) -> Body {
        let Report { term, last: Position { epoch, index }, committed, records, .. } = self;
        let flags = [
            (self.wants_reply, WANTS_REPLY),
            (self.knows_of_loss, KNOWS_OF_LOSS),
            (self.abstains, ABSTAINS),
        ];
        let flags: u64 =
            flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).sum();
        let voters = match &self.voters {
            Some(voters) => voters.iter().map(NodeId::to_string).collect::<Vec<_>>().join(","),
            None => String::from("?"),
        };
        let text =
            format!("{term:x} {epoch:x} {index:x} {committed:x} {flags:x} {voters} {records}");
        Body::HeartbeatAck {
            context: if self.terms.is_empty() { text } else { format!("{text} {}", self.terms) }
                .into(),
        }
    }

    /// Returns `None` if `context` is invalid.
    pub(crate) fn decode(context: &[u8]) -> Option<Report> {
        let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
        let mut fields = core::str::from_utf8(context).ok()?.split(' ');

        let term = hex(fields.next()?)?;
        let last = Position::new(hex(fields.next()?)?, hex(fields.next()?)?);
        let committed = hex(fields.next()?)?;
        let flags = hex(fields.next()?)?;
        let voters = match fields.next()? {
            "?" => None,
            ids => Some(
                ids.split_terminator(',').map(|id| hex(id).map(NodeId)).collect::<Option<_>>()?,
            ),
        };
        let records = PeerRecords::parse(fields.next()?)?;
        let terms = fields.next().and_then(CommittedTerms::parse).unwrap_or_default();

        let [wants_reply, knows_of_loss, abstains] =
            [WANTS_REPLY, KNOWS_OF_LOSS, ABSTAINS].map(|flag| flags & flag != 0);
        let report = Report {
            term,
            last,
            committed,
            wants_reply,
            knows_of_loss,
            abstains,
            voters,
            records,
            terms,
        };
        (report.highest_term() <= TERM_MAX).then_some(report)
    }

    /// The highest term that the sender has evidence of.
    pub(crate) fn highest_term(&self) -> u64 {
        self.records
            .iter()
            .map(|(_, record)| record.position.epoch)
            .fold(self.term.max(self.last.epoch), u64::max)
    }
}

impl Message {
    /// Whether this is a report, which members exchange after
    /// [`Raft::remember_peers`](crate::Raft::remember_peers). It is no response to a heartbeat.
    pub fn is_report(&self) -> bool {
        self.term == 0 && matches!(self.body, Body::HeartbeatAck { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_round_trip_and_may_gain_fields() {
        for text in
            ["5 5 1a3 1a2 3 1,2,3 1=5.1a2,2=5.19f 4.1.0.0,5.40.9e.4", "0 0 0 0 0  ", "1 1 1 1 1 ? "]
        {
            let report = Report::decode(text.as_bytes()).unwrap();
            assert_eq!(report.encode(), Body::HeartbeatAck { context: text.into() });
            assert_eq!(Report::decode(format!("{text} new").as_bytes()), Some(report));
        }
        for invalid in
            ["", "5 5 1a3 1a2 3 1,2,3", "5 5 1 1 0 x ", "5 5 1 1 0 1 1=ffffffffffffffff.1"]
        {
            assert_eq!(Report::decode(invalid.as_bytes()), None, "{invalid}");
        }
    }
}
