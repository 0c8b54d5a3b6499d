//! Raises the target's sequence counters, so that sequential names continue from the source's numbers.
//!
//! A sequence number is the count of children ever created under the parent, and it cannot be set directly. So a child is created
//! and deleted repeatedly, each pair within one transaction so that readers never see it.

use super::{Copier, CounterPolicy};
use crate::actions::node;
use bytes::Bytes;
use znodes::{CreateMode, MultiOpResult, OpResponse, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Maximum request size, small enough for any server to accept and process quickly.
const BYTES_MAX: usize = 64 << 10;
/// Approximate size of an operation, excluding its path.
const OP_BYTES: usize = 80;
/// Maximum number of pipelined transactions.
const CALLS_MAX: usize = 8;
const NAME: &str = "quorate-copy";

/// A target node whose sequence counter lags the source's.
pub(super) struct LaggingCounter {
    path: String,
    by: u32,
}

impl Copier {
    pub(super) fn behind(&mut self, path: &str, source: &Stat, target: &Stat) -> Option<LaggingCounter> {
        let by = creations(source).checked_sub(creations(target)).filter(|&by| by > 0)?;
        match self.counting {
            CounterPolicy::Leave => None,
            CounterPolicy::Find => {
                // Force another pass.
                (self.tally.written, self.tally.stale) = (self.tally.written + 1, self.tally.stale + 1);
                None
            }
            CounterPolicy::Raise => Some(LaggingCounter { path: path.to_owned(), by }),
        }
    }

    pub(super) async fn raise(&mut self, behind: Vec<LaggingCounter>) -> Result<(), String> {
        for LaggingCounter { path, by } in behind {
            let child = format!("{}/{NAME}", self.target.at(&path).trim_end_matches('/'));
            let pairs_max = u32::try_from(BYTES_MAX / (2 * (child.len() + OP_BYTES))).unwrap_or(u32::MAX).max(1);
            let mut left = by;
            while left > 0 {
                let mut calls = Vec::new();
                while left > 0 && calls.len() < CALLS_MAX {
                    let pairs = left.min(pairs_max);
                    let create = || node(&child, Bytes::new(), CreateMode::Persistent { sequential: false });
                    let pair = || [create(), WriteOp::Delete { path: child.clone(), version: -1 }];
                    calls.push(RequestWithHeader::write(0, WriteOp::Multi((0..pairs).flat_map(|_| pair()).collect())));
                    left -= pairs;
                }
                let said = self.target.ask(&mut calls).await?;
                if let Some(why) = said.iter().find_map(refusal) {
                    self.tally.fail(&path, &format!("cannot raise the sequence counter to the source's value: {why}"));
                    break;
                }
                self.tally.show_progress();
            }
        }
        Ok(())
    }
}

/// Returns the number of children ever created under a node. The reported `cversion` also counts deletions (Java:
/// `DataNode.copyStat`).
fn creations(stat: &Stat) -> u32 {
    stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2
}

fn refusal(said: &crate::tree::ServerReply) -> Option<String> {
    match said {
        Ok(ReplyBody::Answer(OpResponse::Multi(answers))) => answers.iter().find_map(|answer| match answer {
            MultiOpResult::Failed { code } if *code != 0 => Some(crate::show::error(*code)),
            _ => None,
        }),
        Ok(_) => None,
        Err(refusal) => Some(refusal.sentence()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_number_is_that_of_all_creations() {
        let stat = |cversion, num_children| Stat { cversion, num_children, ..Stat::default() };
        // Five were created and two of them deleted.
        assert_eq!(creations(&stat(7, 3)), 5);
        assert_eq!(creations(&stat(0, 0)), 0);
        // After more than 2^30 creations the reported `cversion` has overflowed.
        assert_eq!(creations(&stat(i32::MIN + 6, 0)), (1 << 30) + 3);
    }
}
