//! Serves queries. Large results are fetched in steps, interleaved with other work.
//!
//! Stored changes are immutable, so a result reflects the revision at which its keys were selected,
//! however many commands are applied before it completes. Only sweeps have to wait.

use crate::view::RangeFetch;
use crate::{KeyValue, Keyspace, KeyspaceResponse, KeyspaceResult, Query, Renewal, ValueStore};
use consensus::{LongQueryId, StateMachine};

/// Cost of fetching one value, in units of one key deletion.
const FETCH_COST: usize = 8;
/// Value bytes per additional `FETCH_COST`.
const BYTES_PER_FETCH_COST: usize = 8 << 10;

/// The cost of having fetched `kv`, in units of one key deletion.
pub(crate) fn fetch_cost(kv: &KeyValue) -> usize {
    FETCH_COST * (1 + kv.value.len() / BYTES_PER_FETCH_COST)
}

impl<V: ValueStore> Keyspace<V> {
    pub(crate) fn start_incremental_query(
        &mut self,
        query: Query,
    ) -> Result<KeyspaceResult, LongQueryId> {
        match query {
            Query::AsUser { user, revision, query } => {
                match self.authorize_query(&user, revision, &query) {
                    Ok(()) => self.start_incremental_query(*query),
                    Err(error) => Ok(Err(error)),
                }
            }
            Query::Range(request) => match self
                .view()
                .check_outside_gaps(&request)
                .and_then(|()| self.view().find(&request))
            {
                Ok(range_fetch) => self.fetch(range_fetch, None),
                Err(error) => Ok(Err(error)),
            },
            query => Ok(self.read_mut(query)),
        }
    }

    pub(crate) fn step_incremental_query(
        &mut self,
        LongQueryId(pin): LongQueryId,
    ) -> Option<KeyspaceResult> {
        let range_fetch = self.pending_reads.remove(&pin).expect("query is in progress");
        self.fetch(range_fetch, Some(pin)).ok()
    }

    pub(crate) fn abort_incremental_query(&mut self, LongQueryId(pin): LongQueryId) {
        self.pending_reads.remove(&pin);
        self.pins.remove(&pin);
    }

    /// Runs one fetch step. `pin` blocks sweeps, and is not needed if the first step completes the
    /// result.
    fn fetch(
        &mut self,
        mut range_fetch: RangeFetch,
        pin: Option<u64>,
    ) -> Result<KeyspaceResult, LongQueryId> {
        let fetched = range_fetch.fetch(&self.values, &mut self.keys_per_step.clone());
        if fetched != Ok(false) {
            if let Some(pin) = pin {
                self.pins.remove(&pin);
            }
            return Ok(fetched
                .map(|_| KeyspaceResponse::Range(range_fetch.finish()))
                .map_err(Into::into));
        }
        let pin = pin.unwrap_or_else(|| self.pin(self.compacted));
        self.pending_reads.insert(pin, range_fetch);
        Err(LongQueryId(pin))
    }

    /// Returns `None` if the lease does not exist.
    pub(crate) fn renew(&mut self, id: i64) -> Option<Renewal> {
        Some(self.expiry.renew(id, self.leases.get(id)?, self.applied.index))
    }

    /// Call this when a linearizable query arrives. A keep-alive that has to wait for a long command
    /// already restarts its lease's timer. If it then fails, it is like one whose response is lost.
    pub fn on_query_arrived(&mut self, query: &Query) {
        let ids = match query {
            _ if !self.is_unfinished() => return,
            Query::LeaseRenew { id } => core::slice::from_ref(id),
            Query::LeaseRenewBatch(ids) => ids,
            _ => return,
        };
        for &id in ids {
            if let Some(stored) = self.leases.get(id) {
                self.expiry.restart_timer(id, stored, self.applied.index);
            }
        }
    }
}
