//! Raises the target's sequence counters, so that sequential names continue from the source's numbers.
//!
//! A node numbers its sequential children by how many were ever created below it. Nothing sets that number, so children are created and
//! deleted until it is reached, each pair within one transaction: nobody sees them.

use super::{Copier, CounterPolicy};
use crate::actions::node;
use bytes::Bytes;
use znodes::{CreateMode, MultiOpResult, OpResponse, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Of a request, so that any server takes it and soon answers.
const BYTES_MAX: usize = 64 << 10;
/// Beside its path an operation takes about so many bytes.
const OP_BYTES: usize = 80;
/// Transactions that are asked for at once.
const CALLS_MAX: usize = 8;
const NAME: &str = "quorate-copy";

/// A node whose count is behind.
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
                // There has to be another pass.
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
                    self.tally.fail(&path, &format!("its sequential names count from a lower number than at the source: {why}"));
                    break;
                }
                self.tally.show_progress();
            }
        }
        Ok(())
    }
}

/// How many children were ever created below a node. The reported `cversion` counts deletions, too (Java: `DataNode.copyStat`).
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
