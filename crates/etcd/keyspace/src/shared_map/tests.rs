use super::*;
use alloc::collections::BTreeMap;
use consensus::Rng;

/// A test value that is live from this revision on.
#[derive(Clone, Copy, PartialEq, Debug)]
struct CountedSince(i64);

impl Counted for CountedSince {
    fn count(&self) -> LiveCount {
        LiveCount { alive: 1, since: self.0 }
    }

    fn is_live_at(&self, revision: i64) -> bool {
        self.0 <= revision
    }
}

type Model = BTreeMap<u64, CountedSince>;

/// Removes up to `limit` entries from one leaf, starting at `key`.
fn remove(map: &mut SharedMap<u64, CountedSince>, model: &mut Model, key: u64, limit: usize) {
    map.edit(&key, |leaf| {
        for (key, _) in leaf.entries.drain(leaf.at..leaf.entries.len().min(leaf.at + limit)) {
            leaf.count_delta.alive -= 1;
            model.remove(&key);
        }
    });
}

fn assert_matches_model(
    map: &SharedMap<u64, CountedSince>,
    model: &Model,
    key: u64,
    end: u64,
    at: i64,
) {
    let copied = |(&key, &value): (&u64, &CountedSince)| (key, value);
    assert_eq!(map.get(&key).copied(), model.get_key_value(&key).map(copied));
    let mut find = map.finder();
    assert!((key..key + 50).rev().chain([end]).all(|key| find(&key) == map.get(&key)));
    assert_eq!(map.first().copied(), model.first_key_value().map(copied));
    assert_eq!(map.floor(&key).copied(), model.range(..=key).next_back().map(copied));
    assert!(map.iter_from(&key).copied().eq(model.range(key..).map(copied)));
    assert_eq!(map.live_count(), model.len() as i64);
    for end in [None, Some(&end)] {
        let counted = model
            .range(key..)
            .filter(|(key, value)| end.is_none_or(|end| *key < end) && value.is_live_at(at));
        assert_eq!(map.count(&key, end, at, usize::MAX), Some(counted.count() as i64));
    }
}

fn leaf_count<K, V>(node: &Node<K, V>) -> usize {
    match node {
        Node::Leaf(_) => 1,
        Node::Branch(children) => children.iter().map(|child| leaf_count(&child.node)).sum(),
    }
}

#[test]
fn map_and_clones_match_btree_map() {
    let mut rng = Rng::new(1);
    let mut map = SharedMap::default();
    let mut model = Model::new();
    let mut copies = Vec::new();
    let keys = 20_000;
    for step in 0..90_000 {
        let key = rng.below(keys);
        // Alternate between growing and shrinking phases.
        if step % 30_000 >= 20_000 || rng.one_in(1, 50) {
            remove(&mut map, &mut model, key, rng.below(8) as usize);
        } else if *model.entry(key).or_insert(CountedSince(step)) == CountedSince(step) {
            map.insert(&key, CountedSince(step));
        }
        if step % 500 == 0 {
            assert_matches_model(&map, &model, key, rng.below(keys), step - rng.below(300) as i64);
            copies.push((map.clone(), model.clone()));
        }
    }
    while let Some(&(first, _)) = map.first() {
        remove(&mut map, &mut model, first, 5);
    }
    assert!(model.is_empty());
    for (copy, model) in &copies {
        assert_matches_model(copy, model, 0, rng.below(keys), rng.below(90_000) as i64);
    }
}

#[test]
fn ascending_inserts_fill_leaves_and_sparse_leaves_merge() {
    let mut map = SharedMap::default();
    let mut model = Model::new();
    (0..31_000).for_each(|key| map.insert(&key, CountedSince(1)));
    assert_eq!(leaf_count(map.0.as_ref().unwrap()), 1_000);
    (0..31_000).filter(|key| key % 31 != 0).for_each(|key| remove(&mut map, &mut model, key, 1));
    assert_eq!(map.live_count(), 1_000);
    assert!(leaf_count(map.0.as_ref().unwrap()) < 100);
}
