//! Detects a client request that appears twice in one branch of the history.

use consensus::Position;
use std::collections::BTreeMap;
use znodes::Header;

/// A session and a cxid. The servers never reuse one within a run.
type RequestId = (i64, i32);

#[derive(Debug, Default)]
pub(super) struct PreparedRequests {
    /// Where each request was last prepared.
    positions: BTreeMap<RequestId, Position>,
    /// The reverse of `positions`. A position can recur after a restore.
    requests: BTreeMap<Position, RequestId>,
    /// The last position of the history that each epoch continues.
    bases: BTreeMap<u64, Position>,
}

impl PreparedRequests {
    /// Records a transaction of a leader whose tree is at `applied`. Returns the position of a copy
    /// in that leader's history.
    pub(super) fn insert(&mut self, applied: Position, header: &Header) -> Option<Position> {
        let position = header.position;
        let id = (header.session, header.cxid);
        if position.index == 1 {
            self.bases.insert(position.epoch, applied);
        }
        self.requests.insert(position, id);
        // A leader's own requests have no positive cxid.
        let earlier = if header.cxid > 0 { self.positions.insert(id, position) } else { None };
        earlier.filter(|&earlier| {
            earlier < position && self.requests[&earlier] == id && self.leads_to(earlier, position)
        })
    }

    fn leads_to(&self, earlier: Position, mut later: Position) -> bool {
        while later.epoch > earlier.epoch {
            let Some(&base) = self.bases.get(&later.epoch).filter(|base| base.epoch < later.epoch)
            else {
                return false;
            };
            later = base;
        }
        later.epoch == earlier.epoch && earlier <= later
    }
}
