//! Reads ranges from views in chunks, so that a response of any size needs only a bounded buffer.

use super::ReadView;
use super::listed::{self, Listed};
use super::runs::MergedRuns;
use crate::deferred::DeferredRead;
use crate::history::{KeyHistory, KeyRevision};
use crate::row::key_value_bytes;
use crate::sizes::kvs_bytes;
use crate::sorted::passes_filters;
use crate::value_length::ValueLength;
use crate::view::{expect_put, has_filters};
use crate::{
    DeferredResponse, KeyList, KeyRange, KeyValue, KeyspaceError, KeyspaceResponse, OpResult,
    Query, RangeRequest, RangeResult, ReadError, ReadValues, Revision, TxnResult,
};
use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

/// Number of keys measured per batch. Their values are read in revision order, so that neighbors
/// share a read.
const MEASURE_BATCH_SIZE: usize = 1 << 17;

/// Approximate number of keys that one step of [`ReadView::count_deferred`] visits.
const COUNT_STEP_KEYS: usize = 1 << 18;
/// Maximum number of index leaves that a count visits without ending its step.
const SHORT_COUNT_LEAVES: usize = 16;

/// The position in a chunked range read. Any view that contains its revision can resume it.
#[derive(Clone, Debug)]
pub struct RangeCursor {
    keys: RemainingKeys,
    /// The last visible change.
    upto: Revision,
    /// The number of unread keys.
    remaining: usize,
    keys_only: bool,
    is_prev_kvs: bool,
}

/// The source of a range's unread keys.
#[derive(Clone, Debug)]
enum RemainingKeys {
    /// The index, in key order.
    Span { next: Bytes, end: Option<Bytes> },
    /// A precomputed list, for the ranges without values that [`listed::suits`].
    Keys(Listed<Bytes>),
    /// The same for ranges with values. They need no further search of the index, which is slow in
    /// any order but its own.
    Puts(Listed<ListedPut>),
    /// Sorted runs, for all other sorted or filtered ranges.
    Merged(MergedRuns),
    /// A range of this many keys, which is sorted or filtered only once it is read. Otherwise, a
    /// transaction would hold the order of all its ranges at the same time.
    Unsorted(Box<RangeRequest>, i64),
}

/// The put that a range returns for a key.
#[derive(Clone, Copy, Debug)]
struct ListedPut {
    at: Revision,
    /// The size of its encoded `KeyValue`, if the index has all that it depends on.
    encoded_bytes: Option<usize>,
}

/// A key that a cursor has reached.
enum NextKey<'a> {
    Indexed(&'a Bytes, &'a KeyHistory, KeyRevision),
    Listed(ListedPut),
}

impl ListedPut {
    fn of(key: &Bytes, history: &KeyHistory, key_rev: KeyRevision) -> ListedPut {
        let value_bytes = history.value_length_at(key_rev).and_then(ValueLength::get);
        let known = history.lease_at(key_rev).zip(value_bytes);
        let encoded_bytes =
            known.map(|(lease, value_bytes)| key_value_bytes(key, key_rev, lease, value_bytes));
        ListedPut { at: key_rev.at, encoded_bytes }
    }
}

impl RangeCursor {
    fn done() -> RangeCursor {
        let keys = RemainingKeys::Span { next: Bytes::new(), end: None };
        RangeCursor {
            keys,
            upto: Revision::default(),
            remaining: 0,
            keys_only: false,
            is_prev_kvs: false,
        }
    }

    /// Whether this cursor reads the previous values of a delete.
    pub fn is_prev_kvs(&self) -> bool {
        self.is_prev_kvs
    }

    /// Whether all keys were read.
    pub fn is_done(&self) -> bool {
        self.remaining == 0
    }

    /// The oldest revision that a view needs to resume the cursor.
    pub fn oldest_revision(&self) -> i64 {
        self.upto.oldest_read()
    }

    /// Memory used by the key order of a sorted or filtered range.
    pub fn bytes(&self) -> usize {
        match &self.keys {
            RemainingKeys::Span { .. } | RemainingKeys::Unsorted(..) => 0,
            RemainingKeys::Keys(keys) => keys.bytes(),
            RemainingKeys::Puts(puts) => puts.bytes(),
            RemainingKeys::Merged(runs) => runs.bytes(),
        }
    }
}

impl<V: ReadValues> ReadView<V> {
    /// Starts a range or read-only transaction. Returns a response with the first keys, about
    /// `bytes` in total, and one cursor per range for the rest.
    pub fn begin_chunked(
        &self,
        query: &Query,
        mut bytes: usize,
    ) -> Result<(KeyspaceResponse, Vec<RangeCursor>), KeyspaceError> {
        let mut cursors = Vec::new();
        let mut begin = |request: &RangeRequest| {
            // A single key needs no cursor, and only one lookup.
            if request.range_end.is_empty() && !request.keys_only && bytes > 0 {
                let response = self.view().range(request)?;
                bytes = bytes.saturating_sub(kvs_bytes(response.kvs.iter()));
                cursors.push(RangeCursor::done());
                return Ok(response);
            }

            self.view().check_outside_gaps(request)?;
            let at = self.view().revision_to_read(request.revision)?;
            let upto = Revision::end_of(at);
            let read = DeferredRead { request: request.clone(), upto, count: None, matching: None };
            let (response, cursor) = self.begin_range(&read, &mut bytes)?;
            cursors.push(cursor);
            Ok::<_, KeyspaceError>(response)
        };
        let response = match self.authorize(query)? {
            Query::Range(request) => KeyspaceResponse::Range(begin(request)?),
            Query::Txn(request) => {
                let (succeeded, ranges) = self.view().ranges_to_read(request)?;
                let responses = ranges
                    .into_iter()
                    .map(|range| begin(range).map(OpResult::Range))
                    .collect::<Result<_, _>>()?;
                KeyspaceResponse::Txn(TxnResult { revision: self.revision, succeeded, responses })
            }
            _ => return Err(KeyspaceError::Unsupported("a non-KV query on a read view".into())),
        };
        Ok((response, cursors))
    }

    /// Counts some of the ranges of a deferred response, and returns whether all are counted.
    /// Repeating this first keeps [`Self::begin_deferred`] short, however many ranges there are.
    pub fn count_deferred(&self, deferred: &mut DeferredResponse) -> bool {
        let mut visited = 0;
        while visited < COUNT_STEP_KEYS
            && let Some((_, read)) = deferred.reads.get_mut(deferred.counted)
        {
            let DeferredRead { request, upto, .. } = &*read;
            let range = KeyRange::new(&request.key, &request.range_end);
            let count = read
                .count
                .or_else(|| self.index.count_within(range, upto.main, SHORT_COUNT_LEAVES))
                .unwrap_or_else(|| {
                    visited += COUNT_STEP_KEYS;
                    self.index.count(range, upto.main)
                });
            visited += 1 + if has_filters(request) { count as usize } else { 0 };
            read.matching = Some(self.count_matching(request, *upto, count));
            read.count = Some(count);
            deferred.counted += 1;
        }
        deferred.counted == deferred.reads.len()
    }

    /// Like [`Self::begin_chunked`], for a command's deferred response. Returns one cursor per list
    /// in [`KeyspaceResponse::key_lists`].
    pub fn begin_deferred(
        &self,
        deferred: &DeferredResponse,
        mut bytes: usize,
    ) -> Result<(KeyspaceResponse, Vec<RangeCursor>), KeyspaceError> {
        let mut response = deferred.response.clone();
        let mut lists = response.key_lists();
        let mut cursors = alloc::vec![RangeCursor::done(); lists.len()];
        for (position, read) in &deferred.reads {
            self.check_readable(read.upto)?;
            let (result, mut cursor) = self.begin_range(read, &mut bytes)?;
            match &mut lists[*position] {
                KeyList::Range(range) => {
                    **range = RangeResult { revision: range.revision, ..result }
                }
                list => {
                    cursor.is_prev_kvs = matches!(list, KeyList::Deleted(_));
                    list.append(result.kvs);
                }
            }
            cursors[*position] = cursor;
        }
        Ok((response, cursors))
    }

    /// Reads the first keys of a range, and deducts their cost from `bytes`.
    fn begin_range(
        &self,
        DeferredRead { request, upto, count, matching }: &DeferredRead,
        bytes: &mut usize,
    ) -> Result<(RangeResult, RangeCursor), KeyspaceError> {
        let upto = *upto;
        let range = KeyRange::new(&request.key, &request.range_end);
        let count = count.unwrap_or_else(|| self.index.count(range, upto.main));
        let count_matching =
            || matching.unwrap_or_else(|| self.count_matching(request, upto, count));
        let mut sorted_keys = 0;
        let (keys, matching) = if request.count_only || request.is_in_key_order() {
            let end = if let KeyRange::Span(_, end) = range { end.cloned() } else { None };
            (RemainingKeys::Span { next: request.key.clone(), end }, count_matching())
        } else if *bytes == 0 {
            (RemainingKeys::Unsorted(Box::new(request.clone()), count), count_matching())
        } else {
            sorted_keys = count as usize;
            self.sort(request, upto, count)?
        };

        let remaining = request.effective_limit().unwrap_or(usize::MAX).min(matching);
        let keys_only = request.keys_only;
        let mut cursor = RangeCursor { keys, upto, remaining, keys_only, is_prev_kvs: false };
        let kvs = self.next_chunk(&mut cursor, *bytes)?;

        // A sort costs one byte per key, which limits the time of many sorts with short results.
        *bytes = bytes.saturating_sub(kvs_bytes(kvs.iter()) + sorted_keys);
        if cursor.is_done() {
            cursor = RangeCursor::done();
        } else {
            // The last chunk may have read values that it omits.
            *bytes = 0;
        }
        let more = remaining < matching;
        Ok((RangeResult { revision: self.revision, kvs, more, count }, cursor))
    }

    /// The number of keys that a range of `count` keys selects before its limit applies.
    fn count_matching(&self, request: &RangeRequest, upto: Revision, count: i64) -> usize {
        if request.count_only {
            return 0;
        }
        if !has_filters(request) {
            return request.scan_limit().min(count as usize);
        }
        let range = KeyRange::new(&request.key, &request.range_end);
        let histories = self.index.live(range, upto.oldest_read()).inspect(|_| V::maybe_yield());
        let existing = histories.filter_map(|(_, history)| history.get_upto(upto));
        existing.filter(|key_rev| passes_filters(request, *key_rev)).count()
    }

    /// Sorts and filters a range of `count` keys. Also returns the number of matching keys.
    fn sort(
        &self,
        request: &RangeRequest,
        upto: Revision,
        count: i64,
    ) -> Result<(RemainingKeys, usize), ReadError> {
        if listed::suits(request, count as usize) {
            let view = &self.view();
            if request.keys_only {
                let (keys, matching) = Listed::begin(view, request, upto, |(key, _)| key.clone())?;
                return Ok((RemainingKeys::Keys(keys), matching));
            }
            let (puts, matching) = Listed::begin(view, request, upto, |(key, history)| {
                let key_rev = history.get_upto(upto).expect("key exists at this revision");
                ListedPut::of(key, history, key_rev)
            })?;
            return Ok((RemainingKeys::Puts(puts), matching));
        }

        let runs = MergedRuns::new(&self.index, request, upto, V::maybe_yield);
        let matching = runs.matching();
        Ok((RemainingKeys::Merged(runs), matching))
    }

    /// Whether this view contains the cursor's revision.
    pub fn can_resume(&self, cursor: &RangeCursor) -> bool {
        self.check_readable(cursor.upto).is_ok()
    }

    /// Whether `revision` is neither compacted nor in the future.
    pub fn has_revision(&self, revision: i64) -> bool {
        self.view().revision_to_read(revision).is_ok()
    }

    fn check_readable(&self, upto: Revision) -> Result<(), KeyspaceError> {
        let view = self.view();
        view.revision_to_read(upto.main).and(view.revision_to_read(upto.oldest_read())).map(drop)
    }

    /// Reads the next keys of a range, stopping once at least `bytes` have been read.
    pub fn next_chunk(
        &self,
        cursor: &mut RangeCursor,
        bytes: usize,
    ) -> Result<Vec<KeyValue>, KeyspaceError> {
        let mut chunk = Vec::new();
        let mut size = 0;
        let mut read = self.values.reader();
        let keys_only = cursor.keys_only;
        if bytes > 0 && !cursor.is_done() {
            self.advance(cursor, &mut |next| {
                let mut fetch = |at| read(at).map(|change| expect_put(at, change));
                let kv = match next {
                    NextKey::Listed(put) => fetch(put.at)?,
                    NextKey::Indexed(key, history, key_rev) if keys_only => {
                        let lease = history.lease_at(key_rev).map(Ok).unwrap_or_else(|| {
                            let kv = fetch(key_rev.at)?;
                            size += kv.value.len();
                            Ok(kv.lease)
                        })?;
                        // A fetched key shares its allocation with the value and would keep it alive.
                        key_rev.without_value(key, lease)
                    }
                    NextKey::Indexed(_, _, key_rev) => fetch(key_rev.at)?,
                };
                size += size_of::<KeyValue>() + kv.key.len() + kv.value.len();
                chunk.push(kv);
                Ok(size < bytes)
            })?;
        }
        Ok(chunk)
    }

    /// Passes the size of each encoded `KeyValue` in the next batch to `measure`, in arbitrary order.
    /// Repeat until the cursor is done. Values are read only if the index lacks their length.
    pub fn measure(
        &self,
        cursor: &mut RangeCursor,
        measure: &mut dyn FnMut(usize),
    ) -> Result<(), KeyspaceError> {
        let mut to_fetch = Vec::new();
        let keys_only = cursor.keys_only;
        let mut keys = 0;
        self.advance(cursor, &mut |next| {
            let (put, length) = match next {
                NextKey::Listed(put) => (put, None),
                NextKey::Indexed(key, history, key_rev) if keys_only => {
                    let lease = history.lease_at(key_rev);
                    let encoded_bytes = lease.map(|lease| key_value_bytes(key, key_rev, lease, 0));
                    (ListedPut { at: key_rev.at, encoded_bytes }, None)
                }
                NextKey::Indexed(key, history, key_rev) => {
                    (ListedPut::of(key, history, key_rev), history.value_length_at(key_rev))
                }
            };
            match put.encoded_bytes {
                Some(bytes) => measure(bytes),
                None => to_fetch.push((put.at, length)),
            }
            keys += 1;
            Ok(keys < MEASURE_BATCH_SIZE)
        })?;

        to_fetch.sort_unstable_by(|(one, _), (other, _)| {
            V::maybe_yield();
            one.cmp(other)
        });
        let mut read = self.values.reader();
        for (at, length) in to_fetch {
            let kv = expect_put(at, read(at)?);
            if let Some(length) = length {
                length.set(kv.value.len());
            }
            let key_rev = KeyRevision { at, created: kv.create_revision, version: kv.version };
            let value_bytes = if keys_only { 0 } else { kv.value.len() };
            measure(key_value_bytes(&kv.key, key_rev, kv.lease, value_bytes));
        }
        Ok(())
    }

    /// Advances the cursor, calling `visit` on each key until it returns false.
    fn advance<'a>(
        &'a self,
        cursor: &mut RangeCursor,
        visit: &mut impl FnMut(NextKey<'a>) -> Result<bool, ReadError>,
    ) -> Result<(), KeyspaceError> {
        let upto = cursor.upto;
        self.check_readable(upto)?;
        if let RemainingKeys::Unsorted(request, count) = &cursor.keys {
            cursor.keys = self.sort(request, upto, *count)?.0;
        }

        let span;
        let mut find = self.index.finder();
        let mut resume_key = None;
        let histories: &mut dyn Iterator<Item = &'a (Bytes, KeyHistory)> = match &mut cursor.keys {
            RemainingKeys::Span { next, end } => {
                span = (next.clone(), end.clone());
                resume_key = Some(next);
                &mut self.index.live(KeyRange::Span(&span.0, span.1.as_ref()), upto.oldest_read())
            }
            RemainingKeys::Keys(keys) => &mut core::iter::from_fn(|| {
                Some(find(keys.take()?).expect("view contains every key of a readable revision"))
            }),
            RemainingKeys::Puts(puts) => {
                while cursor.remaining > 0 {
                    V::maybe_yield();
                    cursor.remaining -= 1;
                    if !visit(NextKey::Listed(*puts.take().expect("every key is listed")))? {
                        break;
                    }
                }
                return Ok(());
            }
            RemainingKeys::Merged(runs) => &mut runs.resume(&self.index, upto, V::maybe_yield),
            RemainingKeys::Unsorted(..) => unreachable!("the range was just sorted"),
        };
        let found = histories
            .inspect(|_| V::maybe_yield())
            .filter_map(|(key, history)| Some((key, history, history.get_upto(upto)?)));
        for (key, history, key_rev) in found.take(cursor.remaining) {
            cursor.remaining -= 1;
            if !visit(NextKey::Indexed(key, history, key_rev))? {
                if let Some(next) = resume_key {
                    *next = [&key[..], &[0]].concat().into();
                }
                return Ok(());
            }
        }
        assert!(
            cursor.remaining == 0,
            "{} keys counted at revision {} are missing",
            cursor.remaining,
            upto.main
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::Index;
    use crate::{KeyChange, SortOrder, SortTarget};
    use alloc::format;
    use alloc::sync::Arc;
    use consensus::{Position, Rng};
    use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    static STEPS: AtomicUsize = AtomicUsize::new(0);

    /// An empty value store that counts visited keys and comparisons in `STEPS`.
    struct StepCounter;

    impl ReadValues for StepCounter {
        fn get(&self, _: Revision) -> Result<KeyChange, ReadError> {
            Err(ReadError)
        }

        fn scan(
            &self,
            _: Revision,
        ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
            core::iter::empty()
        }

        fn maybe_yield() {
            STEPS.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn work_of_sorted_range_is_proportional_to_its_keys() {
        const KEYS: usize = 810_000;
        let key = |number: usize| Bytes::from(format!("{number:06}"));
        let mut index = Index::default();
        let mut rng = Rng::new(1);
        for number in 0..KEYS {
            index.put(
                &key(number),
                Revision::new(2 + rng.below(100_000) as i64, number as i64),
                0,
                0,
            );
        }
        let view = ReadView {
            index,
            values: StepCounter,
            auth: Arc::default(),
            applied: Position::default(),
            revision: 200_000,
            compacted: 0,
        };

        let all = RangeRequest { key: key(0), keys_only: true, ..RangeRequest::default() };
        for request in [
            RangeRequest { sort_order: SortOrder::Descend, ..all.clone() },
            RangeRequest { sort_target: SortTarget::Mod, ..all.clone() },
            RangeRequest { min_mod_revision: 1_000, ..all },
        ] {
            let [small, large] = [KEYS / 3, KEYS].map(|keys| {
                let query = Query::Range(RangeRequest { range_end: key(keys), ..request.clone() });
                let (_, mut cursors) = view.begin_chunked(&query, 0).unwrap();
                while !cursors[0].is_done() {
                    view.next_chunk(&mut cursors[0], 512 << 10).unwrap();
                }
                STEPS.swap(0, Relaxed)
            });
            assert!(
                (27 * small..33 * small).contains(&(10 * large)),
                "{small} and {large} steps for {request:?}"
            );
        }
    }
}
