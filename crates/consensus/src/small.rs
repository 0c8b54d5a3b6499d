//! A map and a set for small collections, such as the members of a cluster, backed by sorted vectors.
//!
//! They behave like `BTreeMap` and `BTreeSet`, but are faster for a few entries, and each instantiation compiles much faster.
//! Insertion and removal are O(n), so use a B-tree for any collection whose size clients control.

mod map;
mod set;

pub use map::SmallMap;
pub use set::SmallSet;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Chance;
    use alloc::collections::{BTreeMap, BTreeSet};
    use alloc::format;

    #[test]
    fn a_small_map_does_what_a_b_tree_does() {
        let (mut chance, mut ours, mut model) = (Chance::new(1), SmallMap::new(), BTreeMap::new());
        for value in 0..5_000 {
            let key = chance.below(12);
            match chance.below(8) {
                0..=2 => assert_eq!(ours.insert(key, value), model.insert(key, value)),
                3 => assert_eq!(ours.remove(&key), model.remove(&key)),
                4 => assert_eq!(ours.get_or_insert_with(key, || value), model.entry(key).or_insert(value)),
                5 => assert_eq!(ours.pop_first(), model.pop_first()),
                6 => {
                    ours.retain(|other, value| (other + *value) % 12 != key);
                    model.retain(|other, value| (other + *value) % 12 != key);
                }
                _ => {
                    assert!(ours.range(key..key + 3).eq(model.range(key..key + 3)) && ours.range(..=key).eq(model.range(..=key)))
                }
            }
            assert_eq!((ours.get(&key), format!("{ours:?}")), (model.get(&key), format!("{model:?}")));
        }
    }

    #[test]
    fn the_last_value_of_a_key_counts() {
        assert_eq!(SmallMap::from([(2, 'a'), (1, 'b'), (2, 'c')]), SmallMap::from([(1, 'b'), (2, 'c')]));
    }

    #[test]
    fn a_small_set_does_what_a_b_tree_does() {
        let (mut chance, mut ours, mut model) = (Chance::new(1), SmallSet::new(), BTreeSet::new());
        for _ in 0..1_000 {
            let item = chance.below(12);
            if chance.one_in(1, 2) {
                assert_eq!(ours.insert(item), model.insert(item));
            } else {
                assert_eq!(ours.remove(&item), model.remove(&item));
            }
            assert_eq!((ours.contains(&item), format!("{ours:?}")), (model.contains(&item), format!("{model:?}")));
        }
    }
}
