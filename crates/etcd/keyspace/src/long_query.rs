//! Answering queries. What holds many values is fetched in parts, with other work in between.
//!
//! A change that was written never changes again. So an answer is that of the moment when its keys were found, however many commands are
//! applied until it is complete. Only a sweep has to wait for it.

use crate::view::RangeFetch;
use crate::{Answer, AnswerOrError, KeyValue, Keyspace, KeyspaceError, Query, ValueStore};
use consensus::{LongQueryId, StateMachine};

/// So many values are fetched at once: they may be large.
pub(crate) const FETCHED_AT_ONCE: usize = 64;

/// To fetch what a key holds takes as long as to delete so many keys …
const FETCHED: usize = 8;
/// … and as often again for each so many bytes of the value.
const VALUE_BYTES: usize = 8 << 10;

/// What was fetched, as so many deleted keys.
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
        let found = self.unanswered.remove(&pin).expect("an answer was begun");
        self.fetch(found, Some(pin)).ok()
    }

    pub(crate) fn end_answer(&mut self, LongQueryId(pin): LongQueryId) {
        self.unanswered.remove(&pin);
        self.pins.remove(&pin);
    }

    /// Fetches a part. `pin` holds the sweep back; an answer that is complete at once needs none.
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
