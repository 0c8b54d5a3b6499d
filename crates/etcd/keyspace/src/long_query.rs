//! Serves queries. Large results are fetched in steps, interleaved with other work.
//!
//! Stored changes are immutable, so a result reflects the revision at which its keys were selected, however many commands are
//! applied before it completes. Only sweeps have to wait.

use crate::view::RangeFetch;
use crate::{Answer, AnswerOrError, KeyValue, Keyspace, KeyspaceError, Query, ValueStore};
use consensus::{LongQueryId, StateMachine};

/// Maximum number of values fetched per batch, since values may be large.
pub(crate) const FETCHED_AT_ONCE: usize = 64;

/// Cost of fetching one value, in units of one key deletion.
const FETCHED: usize = 8;
/// Value bytes per additional `FETCH_COST`.
const VALUE_BYTES: usize = 8 << 10;

/// The cost of having fetched `kv`, in units of one key deletion.
pub(crate) fn fetching_costs(kv: &KeyValue) -> usize {
    FETCHED * (1 + kv.value.len() / VALUE_BYTES)
}

impl<V: ValueStore> Keyspace<V> {
    pub(crate) fn begin_answer(&mut self, query: Query) -> Result<AnswerOrError, LongQueryId> {
        match query {
            Query::By { user, revision, query } => match self.judge_query(&user, revision, &query) {
                Ok(()) => self.begin_answer(*query),
                Err(refusal) => Ok(Err(refusal)),
            },
            Query::Range(request) => match self.view().find(&request) {
                Ok(found) => self.fetch(found, None),
                Err(refusal) => Ok(Err(refusal)),
            },
            Query::LeaseRenew { id } => Ok(self.renew(id)),
            query => Ok(self.read(query)),
        }
    }

    pub(crate) fn continue_answer(&mut self, LongQueryId(pin): LongQueryId) -> Option<AnswerOrError> {
        let found = self.unanswered.remove(&pin).expect("query is in progress");
        self.fetch(found, Some(pin)).ok()
    }

    pub(crate) fn end_answer(&mut self, LongQueryId(pin): LongQueryId) {
        self.unanswered.remove(&pin);
        self.pins.remove(&pin);
    }

    /// Runs one fetch step. `pin` blocks sweeps, and is not needed if the first step completes the result.
    fn fetch(&mut self, mut found: RangeFetch, pin: Option<u64>) -> Result<AnswerOrError, LongQueryId> {
        if found.fetch(&self.values, &mut self.keys_per_part.clone()) {
            if let Some(pin) = pin {
                self.pins.remove(&pin);
            }
            return Ok(Ok(Answer::Range(found.finish())));
        }
        let pin = pin.unwrap_or_else(|| self.pin(self.compacted));
        self.unanswered.insert(pin, found);
        Err(LongQueryId(pin))
    }

    pub(crate) fn renew(&mut self, id: i64) -> AnswerOrError {
        let terms = self.leases.get(id).ok_or(KeyspaceError::LeaseNotFound)?;
        Ok(Answer::LeaseRenewal(self.expiry.renew(id, terms, self.applied.index)))
    }
}
