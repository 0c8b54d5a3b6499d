//! A map and a set for small collections, such as the members of a cluster, backed by sorted
//! vectors.
//!
//! They behave like `BTreeMap` and `BTreeSet`, but are faster for a few entries, and each
//! instantiation compiles much faster. Insertion and removal are O(n), so use a B-tree for any
//! collection whose size clients control.

mod map;
mod set;

pub use map::SmallMap;
pub use set::SmallSet;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rng;
    use alloc::collections::{BTreeMap, BTreeSet};
    use alloc::format;

    #[test]
    fn small_map_matches_btree_map() {
        let mut rng = Rng::new(1);
        let mut actual = SmallMap::new();
        let mut model = BTreeMap::new();
        for value in 0..5_000 {
            let key = rng.below(12);
            match rng.below(8) {
                0..=2 => assert_eq!(actual.insert(key, value), model.insert(key, value)),
                3 => assert_eq!(actual.remove(&key), model.remove(&key)),
                4 => assert_eq!(
                    actual.get_or_insert_with(key, || value),
                    model.entry(key).or_insert(value)
                ),
                5 => assert_eq!(actual.pop_first(), model.pop_first()),
                6 => {
                    actual.retain(|other, value| (other + *value) % 12 != key);
                    model.retain(|other, value| (other + *value) % 12 != key);
                }
                _ => {
                    assert!(
                        actual.range(key..key + 3).eq(model.range(key..key + 3))
                            && actual.range(..=key).eq(model.range(..=key))
                    )
                }
            }
            assert_eq!(
                (actual.get(&key), format!("{actual:?}")),
                (model.get(&key), format!("{model:?}"))
            );
        }
    }

    #[test]
    fn last_duplicate_key_wins() {
        assert_eq!(
            SmallMap::from([(2, 'a'), (1, 'b'), (2, 'c')]),
            SmallMap::from([(1, 'b'), (2, 'c')])
        );
    }

    #[test]
    fn small_set_matches_btree_set() {
        let mut rng = Rng::new(1);
        let mut actual = SmallSet::new();
        let mut model = BTreeSet::new();
        for _ in 0..1_000 {
            let item = rng.below(12);
            if rng.one_in(1, 2) {
                assert_eq!(actual.insert(item), model.insert(item));
            } else {
                assert_eq!(actual.remove(&item), model.remove(&item));
            }
            assert_eq!(
                (actual.contains(&item), format!("{actual:?}")),
                (model.contains(&item), format!("{model:?}"))
            );
        }
    }
}
