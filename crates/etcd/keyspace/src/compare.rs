//! Evaluates the comparisons of a transaction, at every level of nesting.
//!
//! The index decides a comparison of one key at once, unless it needs the value. All others share
//! one scan in key order, which runs in steps:
//!
//! ```text
//!   keys          a   b   c   d   e   f   g
//!   comparisons   ╰───────────╯       ╰─╯        the scan visits a to d, and f
//!                     ╰───╯
//! ```
//!
//! The scan keeps the operands of the comparisons that cover its position in sorted sets, where it
//! finds those that a key violates without trying the others. It therefore reads each value at most
//! once, and its time grows with the sum of keys and comparisons instead of their product.

use crate::history::{KeyHistory, KeyRevision};
use crate::long_query::fetch_cost;
use crate::view::BorrowedKeyspaceView;
use crate::{
    Compare, CompareFieldAndValue, CompareOperator, KeyRange, KeyValue, Op, ReadError, ReadValues,
    TxnRequest,
};
use alloc::boxed::Box;
use alloc::collections::{BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::{Ordering, Reverse};
use core::mem::{Discriminant, discriminant};
use core::ops::Range;

/// The comparisons of a transaction while they are being evaluated.
pub(crate) struct Comparisons {
    /// One entry per transaction that may be reached, in the order of the request.
    outcomes: Vec<Outcome>,
    /// Absent if the index has decided every comparison.
    scan: Option<Box<Scan>>,
}

/// Whether the comparisons of one level hold.
enum Outcome {
    Known(bool),
    /// They hold if these comparisons of the scan do.
    Scanned(Range<usize>),
}

#[derive(Default)]
struct Scan {
    compares: Vec<Compare>,
    /// Whether each comparison holds for the keys visited so far.
    holds: Vec<bool>,
    /// The comparisons that start after the visited keys. The last one starts first.
    waiting: Vec<usize>,
    /// The comparisons that have started, and have neither ended nor failed. No group is empty.
    groups: Vec<Group>,
    /// The end of each started comparison, and whether it is inclusive.
    ends: BinaryHeap<Reverse<(Bytes, bool, usize)>>,
    /// The key to resume from.
    next: Bytes,
}

/// Comparisons with the same field and operator.
struct Group {
    kind: (Discriminant<CompareFieldAndValue>, CompareOperator),
    operands: BTreeSet<(CompareFieldAndValue, usize)>,
}

impl Comparisons {
    pub(crate) fn begin<V: ReadValues>(
        view: &BorrowedKeyspaceView<'_, V>,
        request: &TxnRequest,
    ) -> Result<Comparisons, ReadError> {
        let mut comparisons = Comparisons { outcomes: Vec::new(), scan: None };
        comparisons.add(view, request)?;
        if let Some(Scan { compares, waiting, .. }) = comparisons.scan.as_deref_mut() {
            waiting.extend(0..compares.len());
            waiting.sort_unstable_by_key(|&number| Reverse(&compares[number].key));
        }
        Ok(comparisons)
    }

    /// Scans until the budget is spent. Returns whether all comparisons are decided. Every step
    /// needs a view of the same revision.
    pub(crate) fn step<V: ReadValues>(
        &mut self,
        view: &BorrowedKeyspaceView<'_, V>,
        budget: &mut usize,
    ) -> Result<bool, ReadError> {
        self.scan.as_mut().map_or(Ok(true), |scan| scan.step(view, budget))
    }

    /// Whether the transaction succeeds, and then each nested one that is reached, in order.
    pub(crate) fn path(&self, request: &TxnRequest) -> Vec<bool> {
        let mut path = Vec::new();
        self.follow(request, true, &mut self.outcomes.iter(), &mut path);
        path
    }

    fn add<V: ReadValues>(
        &mut self,
        view: &BorrowedKeyspaceView<'_, V>,
        request: &TxnRequest,
    ) -> Result<(), ReadError> {
        let mut immediate = request.compare.iter().filter(|compare| !compare.needs_scan());
        let scanned = request.compare.iter().filter(|compare| compare.needs_scan());
        let may_succeed =
            immediate.try_fold(true, |holds, compare| Ok(holds && view.compare_one(compare)?))?;
        let outcome = if may_succeed && scanned.clone().next().is_some() {
            let scan = self.scan.get_or_insert_default();
            let first = scan.compares.len();
            scan.holds.extend(scanned.clone().map(Compare::holds_without_keys));
            scan.compares.extend(scanned.cloned());
            Outcome::Scanned(first..scan.compares.len())
        } else {
            Outcome::Known(may_succeed)
        };

        // Waiting for this level's outcome would take one scan per level.
        let mut nested = outcome.reachable(request);
        self.outcomes.push(outcome);
        nested.try_for_each(|(_, txn)| self.add(view, txn))
    }

    /// Consumes the outcomes in the order of [`Self::add`].
    fn follow<'a>(
        &self,
        request: &TxnRequest,
        is_reached: bool,
        outcomes: &mut impl Iterator<Item = &'a Outcome>,
        path: &mut Vec<bool>,
    ) {
        let outcome = outcomes.next().expect("every reachable transaction has an outcome");
        let succeeded = match outcome {
            Outcome::Known(succeeded) => *succeeded,
            Outcome::Scanned(numbers) => {
                let scan = self.scan.as_ref().expect("an outcome refers to the scan");
                !scan.holds[numbers.clone()].contains(&false)
            }
        };
        path.extend(is_reached.then_some(succeeded));
        for (branch, txn) in outcome.reachable(request) {
            self.follow(txn, is_reached && branch == succeeded, outcomes, path);
        }
    }
}

impl Outcome {
    /// The directly nested transactions that may run, each with the outcome that selects it.
    fn reachable<'r>(
        &self,
        request: &'r TxnRequest,
    ) -> impl Iterator<Item = (bool, &'r TxnRequest)> + use<'r> {
        let branches: &[bool] = match self {
            Outcome::Known(true) => &[true],
            Outcome::Known(false) => &[false],
            Outcome::Scanned(_) => &[true, false],
        };
        branches.iter().flat_map(move |&branch| {
            request.branch(branch).iter().filter_map(move |op| match op {
                Op::Txn(txn) => Some((branch, txn)),
                _ => None,
            })
        })
    }
}

impl Scan {
    fn step<V: ReadValues>(
        &mut self,
        view: &BorrowedKeyspaceView<'_, V>,
        budget: &mut usize,
    ) -> Result<bool, ReadError> {
        'seek: loop {
            // Skip the keys that no comparison covers.
            if self.groups.is_empty() {
                let Some(&first) = self.waiting.last() else { return Ok(true) };
                self.next = self.compares[first].key.clone();
            }

            let from = self.next.clone();
            for (key, history) in view.index.live(KeyRange::Span(&from, None), view.revision) {
                let Some(key_rev) = history.get(view.revision) else { continue };
                if *budget == 0 {
                    self.next = key.clone();
                    return Ok(false);
                }
                V::maybe_yield();

                self.advance_to(key);
                let operands = self.groups.iter().map(Group::any_operand);
                let (kv, cost) = view.compared_fields(history, key_rev, operands)?;
                *budget = budget.saturating_sub(cost);
                while let Some(number) = self.groups.iter().find_map(|group| group.violated(&kv)) {
                    self.holds[number] = false;
                    self.remove(number);
                }
                if self.groups.is_empty() {
                    continue 'seek;
                }
            }
            return Ok(true);
        }
    }

    /// Makes the groups contain the undecided comparisons that cover `key`.
    fn advance_to(&mut self, key: &Bytes) {
        while let Some(Reverse((end, is_inclusive, number))) = self.ends.peek()
            && (end, *is_inclusive) <= (key, false)
        {
            let number = *number;
            self.ends.pop();
            self.remove(number);
        }
        while let Some(&number) = self.waiting.last()
            && self.compares[number].key <= *key
        {
            self.waiting.pop();
            self.start(number, key);
        }
    }

    /// Starts a comparison at the first key that does not precede it, unless its range has no key.
    fn start(&mut self, number: usize, key: &Bytes) {
        let compare = &self.compares[number];
        let end = match KeyRange::new(&compare.key, &compare.range_end) {
            KeyRange::One(one) => Some((one, true)),
            KeyRange::Span(_, end) => end.map(|end| (end, false)),
        };
        if end.is_some_and(|end| end <= (key, false)) {
            return;
        }

        self.holds[number] = true;
        if matches!(compare.operator, CompareOperator::Undefined(_)) {
            return;
        }
        self.ends
            .extend(end.map(|(end, is_inclusive)| Reverse((end.clone(), is_inclusive, number))));
        let kind = (discriminant(&compare.operand), compare.operator);
        let operand = (compare.operand.clone(), number);
        match self.groups.iter_mut().find(|group| group.kind == kind) {
            Some(group) => group.operands.extend([operand]),
            None => self.groups.push(Group { kind, operands: BTreeSet::from([operand]) }),
        }
    }

    fn remove(&mut self, number: usize) {
        let operand = (self.compares[number].operand.clone(), number);
        self.groups.retain_mut(|group| {
            group.operands.remove(&operand);
            !group.operands.is_empty()
        });
    }
}

impl Group {
    fn any_operand(&self) -> &CompareFieldAndValue {
        &self.operands.first().expect("no group is empty").0
    }

    /// One of the comparisons that do not hold for `kv`.
    fn violated(&self, kv: &KeyValue) -> Option<usize> {
        let (_, operator) = self.kind;
        let field = (field_of(kv, self.any_operand()), 0);
        // If an equality or an order fails for any operand, it fails for the lowest or the highest.
        let candidates = match operator {
            CompareOperator::NotEqual => [self.operands.range(&field..).next(), None],
            _ => [self.operands.first(), self.operands.last()],
        };
        let mut candidates = candidates.into_iter().flatten();
        let violated = candidates.find(|(operand, _)| !operator.accepts(field.0.cmp(operand)));
        violated.map(|&(_, number)| number)
    }
}

impl<V: ReadValues> BorrowedKeyspaceView<'_, V> {
    /// Evaluates a comparison that needs no scan.
    fn compare_one(&self, compare: &Compare) -> Result<bool, ReadError> {
        let history = self.index.history(&compare.key);
        match history.and_then(|history| Some((history, history.get(self.revision)?))) {
            Some((history, key_rev)) => {
                Ok(compare
                    .holds_for(&self.compared_fields(history, key_rev, [&compare.operand])?.0))
            }
            None => Ok(compare.holds_without_keys()),
        }
    }

    /// The fields of a key that `operands` are compared with, and their cost in a step's budget.
    fn compared_fields<'o>(
        &self,
        history: &KeyHistory,
        key_rev: KeyRevision,
        operands: impl IntoIterator<Item = &'o CompareFieldAndValue>,
    ) -> Result<(KeyValue, usize), ReadError> {
        // The index has every field except the value. It also lacks the lease if a partially
        // applied command has changed the key.
        let lease = history.lease_at(key_rev);
        let needs_fetch = operands.into_iter().any(|operand| match operand {
            CompareFieldAndValue::Value(_) => true,
            CompareFieldAndValue::Lease(_) => lease.is_none(),
            _ => false,
        });
        if !needs_fetch {
            return Ok((key_rev.without_value(&Bytes::new(), lease.unwrap_or_default()), 1));
        }
        let kv = self.fetch(key_rev)?;
        let cost = fetch_cost(&kv);
        Ok((kv, cost))
    }
}

impl Compare {
    fn needs_scan(&self) -> bool {
        match self.operand {
            CompareFieldAndValue::Value(_) => true,
            // The result is the same for any keys.
            CompareFieldAndValue::Undefined(_) => false,
            _ => !self.range_end.is_empty(),
        }
    }

    /// For an empty range, versions, revisions and leases compare as 0, and value comparisons fail.
    fn holds_without_keys(&self) -> bool {
        !matches!(self.operand, CompareFieldAndValue::Value(_))
            && self.holds_for(&KeyValue::default())
    }

    fn holds_for(&self, kv: &KeyValue) -> bool {
        self.operator.accepts(field_of(kv, &self.operand).cmp(&self.operand))
    }
}

impl CompareOperator {
    /// `ordering` is that of the key's field relative to the operand.
    fn accepts(self, ordering: Ordering) -> bool {
        match self {
            CompareOperator::Equal => ordering.is_eq(),
            CompareOperator::NotEqual => ordering.is_ne(),
            CompareOperator::Greater => ordering.is_gt(),
            CompareOperator::Less => ordering.is_lt(),
            CompareOperator::Undefined(_) => true,
        }
    }
}

/// The field of `kv` that `operand` is compared with.
fn field_of(kv: &KeyValue, operand: &CompareFieldAndValue) -> CompareFieldAndValue {
    match operand {
        CompareFieldAndValue::Version(_) => CompareFieldAndValue::Version(kv.version),
        CompareFieldAndValue::Create(_) => CompareFieldAndValue::Create(kv.create_revision),
        CompareFieldAndValue::Mod(_) => CompareFieldAndValue::Mod(kv.mod_revision),
        CompareFieldAndValue::Value(_) => CompareFieldAndValue::Value(kv.value.clone()),
        CompareFieldAndValue::Lease(_) => CompareFieldAndValue::Lease(kv.lease),
        CompareFieldAndValue::Undefined(_) => operand.clone(),
    }
}
