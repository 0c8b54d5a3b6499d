//! The real-time condition of linearizability, for the simulator and the process tests.
//!
//! Checking linearizability takes exponential time in general. Here each response carries its
//! position in the log, so the order of the operations is known. A caller replays that order on its
//! own model, and one sweep checks the order against real time.

/// Returns each operation that takes effect before another, although it was invoked after the other
/// had completed, together with that other operation. The last to take effect comes first.
///
/// `groups` are in the order in which they take effect; the operations within a group may take
/// effect in any order. `interval` returns the times of an operation's invocation and completion.
pub fn real_time_violations<'a, T, Time: Ord>(
    groups: impl DoubleEndedIterator<Item = &'a [T]>,
    interval: impl Fn(&T) -> (Time, Time),
) -> Vec<(&'a T, &'a T)> {
    let invoked_at = |operation: &T| interval(operation).0;
    let completed_at = |operation: &T| interval(operation).1;

    let mut violations = Vec::new();
    // The first operation to complete, among the groups that take effect later.
    let mut first_completed: Option<&T> = None;
    for group in groups.rev() {
        if let Some(later) = first_completed {
            let stale =
                group.iter().rev().filter(|operation| completed_at(later) < invoked_at(operation));
            violations.extend(stale.map(|operation| (operation, later)));
        }
        first_completed = first_completed
            .into_iter()
            .chain(group.iter().rev())
            .min_by_key(|operation| completed_at(operation));
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    type Interval = (u64, u64);

    fn violations(groups: &[&[Interval]]) -> Vec<(Interval, Interval)> {
        let pairs = real_time_violations(groups.iter().copied(), |interval| *interval);
        pairs.into_iter().map(|(stale, later)| (*stale, *later)).collect()
    }

    #[test]
    fn order_matters_only_between_groups_and_without_overlap() {
        assert_eq!(violations(&[&[(3, 4), (0, 2)]]), []);
        assert_eq!(violations(&[&[(2, 4)], &[(0, 2)]]), []);
        assert_eq!(violations(&[&[(3, 4)], &[(1, 9)], &[(0, 2)]]), [((3, 4), (0, 2))]);
    }
}
