//! Edits the map one leaf at a time, then splits full nodes and merges small ones.

use super::{Child, Counted, LiveCount, Node, SPLIT_THRESHOLD, SharedMap, child_for, position};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// Mutable access to a leaf. Keys must stay sorted and below `next`. Only an entry for the search
/// key may be added.
pub struct LeafMut<'a, K, V> {
    /// The leaf's entries.
    pub entries: &'a mut Vec<(K, V)>,
    /// The index of the search key, or its insertion point.
    pub at: usize,
    /// Whether the search key is present.
    pub has_key: bool,
    /// The next leaf's lower bound.
    pub next: Option<&'a K>,
    /// The caller adds any change of the live count here.
    pub count_delta: &'a mut LiveCount,
}

impl<K: Ord + Clone, V: Counted> SharedMap<K, V> {
    /// Calls `change` on the leaf for `key`.
    pub fn edit<T>(&mut self, key: &K, change: impl FnOnce(LeafMut<'_, K, V>) -> T) -> T {
        let mut change = Some(change);
        let mut result = None;
        self.edit_with(key, &mut |leaf| result = change.take().map(|change| change(leaf)));
        result.expect("every key maps to a leaf")
    }

    /// Inserts an entry. Panics if the key is present.
    pub fn insert(&mut self, key: &K, value: V) {
        self.edit(key, |leaf| {
            assert!(!leaf.has_key, "duplicate key");
            *leaf.count_delta += value.count();
            leaf.entries.insert(leaf.at, (key.clone(), value));
        });
    }

    fn edit_with(&mut self, key: &K, change: &mut dyn FnMut(LeafMut<'_, K, V>)) {
        // Most rewritten etcd keys have few revisions, so start small.
        let root = self.0.get_or_insert_with(|| Arc::new(Node::Leaf(Vec::with_capacity(1))));
        if let Some(right) = Arc::make_mut(root).edit(key, None, &mut LiveCount::default(), change)
        {
            let left = Child {
                lower_bound: right.lower_bound.clone(),
                count: root.sum(),
                node: root.clone(),
            };
            *root = Arc::new(Node::Branch(Vec::from([left, right])));
        }
        while let Node::Branch(children) = &**root
            && let [only] = &children[..]
        {
            *root = only.node.clone();
        }
        if root.len() == 0 {
            self.0 = None;
        }
    }
}

impl<K: Ord + Clone, V: Counted> Node<K, V> {
    /// Returns the new right sibling if this node was split.
    fn edit(
        &mut self,
        key: &K,
        next: Option<&K>,
        count_delta: &mut LiveCount,
        change: &mut dyn FnMut(LeafMut<'_, K, V>),
    ) -> Option<Child<K, V>> {
        let position = match self {
            Node::Leaf(entries) => {
                // Fast path for appends, since revisions are inserted in order.
                let is_last = next.is_none() && entries.last().is_none_or(|(last, _)| last < key);
                let found = if is_last { Err(entries.len()) } else { position(entries, key) };
                let (Ok(at) | Err(at)) = found;
                change(LeafMut { entries, at, has_key: found.is_ok(), next, count_delta });
                at
            }
            Node::Branch(children) => {
                let at = child_for(children, key);
                let (before, after) = children.split_at_mut(at + 1);
                let (child, next) =
                    (&mut before[at], after.first().map(|child| &child.lower_bound).or(next));
                let node = Arc::make_mut(&mut child.node);
                let old_len = node.len();
                if let Some(right) = node.edit(key, next, count_delta, change) {
                    child.count = node.sum();
                    children.insert(at + 1, right);
                } else {
                    child.count += *count_delta;
                    if node.len() < old_len {
                        merge(children, at);
                    }
                }
                at + 1
            }
        };
        // On an append, split at the end so that ascending inserts produce full nodes.
        (self.len() >= SPLIT_THRESHOLD).then(|| {
            self.split(if next.is_none() && position == SPLIT_THRESHOLD - 1 {
                position
            } else {
                SPLIT_THRESHOLD / 2
            })
        })
    }

    fn split(&mut self, at: usize) -> Child<K, V> {
        let node = match self {
            Node::Leaf(entries) => Node::Leaf(entries.split_off(at)),
            Node::Branch(children) => Node::Branch(children.split_off(at)),
        };
        let lower_bound = match &node {
            Node::Leaf(entries) => entries[0].0.clone(),
            Node::Branch(children) => children[0].lower_bound.clone(),
        };
        Child { lower_bound, count: node.sum(), node: Arc::new(node) }
    }

    fn len(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.len(),
        }
    }
}

/// Removes an empty child, or merges a small one with a sibling.
fn merge<K: Ord + Clone, V: Counted>(children: &mut Vec<Child<K, V>>, at: usize) {
    if children[at].node.len() == 0 {
        children.remove(at);
        return;
    }
    let are_small = |&left: &usize| {
        children.get(left + 1).is_some_and(|right| {
            children[left].node.len() + right.node.len() <= SPLIT_THRESHOLD * 2 / 3
        })
    };
    let Some(left) = (at.saturating_sub(1)..=at).find(are_small) else { return };
    let Child { lower_bound, count, node } = children.remove(left + 1);
    children[left].count += count;
    match (Arc::make_mut(&mut children[left].node), Arc::unwrap_or_clone(node)) {
        (Node::Leaf(entries), Node::Leaf(mut right)) => entries.append(&mut right),
        (Node::Branch(children), Node::Branch(mut right)) => {
            right[0].lower_bound = lower_bound;
            children.append(&mut right);
        }
        _ => unreachable!("all leaves are at the same depth"),
    }
}
