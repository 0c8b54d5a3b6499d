//! Raises the target's sequence counters, so that sequential names continue from the source's
//! numbers.
//!
//! A sequence number is the count of children ever created under the parent, and it cannot be set
//! directly. So a child is created and deleted repeatedly, each pair within one transaction so that
//! readers never see it.

use super::{Copier, CounterPolicy};
use crate::actions::create_op;
use crate::tree::TreeClient;
use anyhow::{Result, anyhow};
use bytes::Bytes;
use znodes::{CreateMode, MultiOpResult, OpResponse, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Maximum request size, small enough for any server to accept and process quickly.
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// Approximate size of an operation, excluding its path.
const OP_BYTES: usize = 80;
/// Maximum number of pipelined transactions.
const CALLS_MAX: usize = 8;
const TEMP_CHILD_NAME: &str = "quorate-copy";

/// A target node whose sequence counter lags the source's.
pub(super) struct LaggingCounter {
    path: String,
    lag: u32,
}

impl Copier {
    pub(super) fn lagging_counter(
        &mut self,
        path: &str,
        source: &Stat,
        target: &Stat,
    ) -> Option<LaggingCounter> {
        let lag = sequence_counter(source)
            .checked_sub(sequence_counter(target))
            .filter(|&lag| lag > 0)?;
        match self.counter_policy {
            CounterPolicy::Ignore => None,
            CounterPolicy::Detect => {
                // Force another pass.
                (self.progress.written, self.progress.stale) =
                    (self.progress.written + 1, self.progress.stale + 1);
                None
            }
            CounterPolicy::Raise => Some(LaggingCounter { path: path.to_owned(), lag }),
        }
    }

    pub(super) async fn raise_counters(&mut self, lagging: Vec<LaggingCounter>) -> Result<()> {
        for LaggingCounter { path, lag } in lagging {
            if let Err(reason) =
                raise_counter(&mut self.target, &path, lag, || self.progress.show_progress())
                    .await?
            {
                self.progress.record_failure(
                    &path,
                    &format!("cannot raise the sequence counter to the source's value: {reason:#}"),
                );
            }
        }
        Ok(())
    }
}

/// Raises a node's counter by at least `lag`. The inner error is the server's rejection.
pub(crate) async fn raise_counter(
    target: &mut TreeClient,
    path: &str,
    lag: u32,
    mut on_progress: impl FnMut(),
) -> Result<Result<()>> {
    let child = format!("{}/{TEMP_CHILD_NAME}", target.absolute_path(path).trim_end_matches('/'));
    let pairs_max = u32::try_from(REQUEST_BYTES_MAX / (2 * (child.len() + OP_BYTES)))
        .unwrap_or(u32::MAX)
        .max(1);
    let create = || create_op(&child, Bytes::new(), CreateMode::Persistent { sequential: false });
    let pair = || [create(), WriteOp::Delete { path: child.clone(), version: -1 }];

    let mut remaining = lag;
    while remaining > 0 {
        let mut calls = Vec::new();
        while remaining > 0 && calls.len() < CALLS_MAX {
            let pairs = remaining.min(pairs_max);
            calls.push(RequestWithHeader::write(
                0,
                WriteOp::Multi((0..pairs).flat_map(|_| pair()).collect()),
            ));
            remaining -= pairs;
        }
        if let Some(reason) = target.send_batch(&mut calls).await?.iter().find_map(failure) {
            return Ok(Err(anyhow!(reason)));
        }
        on_progress();
    }
    Ok(Ok(()))
}

/// Returns the number of children ever created under a node. The reported `cversion` also counts
/// deletions (Java: `DataNode.copyStat`).
pub fn sequence_counter(stat: &Stat) -> u32 {
    stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2
}

fn failure(reply: &crate::tree::ServerReply) -> Option<String> {
    match reply {
        Ok(ReplyBody::Response(OpResponse::Multi(results))) => {
            results.iter().find_map(|result| match result {
                MultiOpResult::Failed { code } if *code != 0 => Some(crate::show::error(*code)),
                _ => None,
            })
        }
        Ok(_) => None,
        Err(failure) => Some(failure.message()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_number_counts_all_creations() {
        let stat = |cversion, num_children| Stat { cversion, num_children, ..Stat::default() };
        // Five were created and two of them deleted.
        assert_eq!(sequence_counter(&stat(7, 3)), 5);
        assert_eq!(sequence_counter(&stat(0, 0)), 0);
        // After more than 2^30 creations the reported `cversion` has overflowed.
        assert_eq!(sequence_counter(&stat(i32::MIN + 6, 0)), (1 << 30) + 3);
    }
}
