//! Sums a measure by prefix, in one pass and in memory that does not depend on the number of keys.
//!
//! Keys with a common prefix must arrive together. The builder keeps a stack of the last key's
//! prefixes. When a prefix ends, its total is exact, and its parent keeps it only if it is among
//! the largest. Only the largest child keeps a deep subtree.

use crate::names::escape;
use serde::{Deserialize, Serialize};

/// Maximum number of children of a prefix, and of rows in a report.
pub(crate) const ROWS_MAX: usize = 100;
/// Maximum number of children of a prefix that is not its parent's largest.
const MINOR_CHILDREN_MAX: usize = 3;
/// Maximum length and depth to which keys are distinguished, after the requested prefix.
pub const KEY_BYTES_MAX: usize = 256;
const DEPTH_MAX: usize = 16;
/// Characters that end a prefix before a key's first inner slash.
const SEPARATORS: &[u8] = b":._-|#,;@= ";
/// Minimum share of the total, and minimum ratio to the next sibling, of a prefix that is named
/// instead of its parent.
const DOMINANT_SHARE_MIN: f64 = 1.0 / 3.0;
const DOMINANT_LEAD_MIN: f64 = 1.25;
/// Minimum share of a row for its largest child to replace it.
const REPLACING_SHARE_MIN: f64 = 0.9;
/// Minimum share of its parent for a child to be listed below it.
const LISTED_SHARE_MIN: f64 = 0.05;

/// How keys divide into prefixes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeySyntax {
    /// etcd's keys, in sorted order.
    Bytes,
    /// ZooKeeper's paths, in pre-order. Internally each ends with a slash, so that a subtree
    /// includes its root.
    Paths,
}

/// Returns how many leading bytes of a prefix the caller may see.
pub type VisibleLength<'a> = &'a dyn Fn(&[u8]) -> usize;

/// A quantity that is summed by prefix.
pub(crate) trait Measure: Copy + Default {
    fn add(&mut self, other: &Self);
    /// The additive value by which prefixes are ranked.
    fn weight(&self) -> f64;
}

/// A line of a report. The rows of one list do not overlap.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Row<M> {
    pub prefix: String,
    /// Whether the row covers only those keys of `prefix` that no other row covers.
    pub remainder: bool,
    #[serde(flatten)]
    pub amount: M,
    /// The largest parts of this row.
    pub children: Vec<Row<M>>,
}

#[derive(Default)]
pub(crate) struct PrefixTree<M> {
    pub(crate) prefix: Vec<u8>,
    pub(crate) total: M,
    /// The part of `total` that is not in `children`.
    rest: M,
    /// Largest first.
    children: Vec<PrefixTree<M>>,
}

pub(crate) struct PrefixTreeBuilder<M> {
    syntax: KeySyntax,
    last_key: Vec<u8>,
    /// Buffer for the next key.
    key: Vec<u8>,
    /// The prefixes of `last_key` with their lengths, starting with the requested one.
    open: Vec<(usize, PrefixTree<M>)>,
}

impl KeySyntax {
    /// Converts a key to its internal form.
    pub(crate) fn terminate(self, key: &mut Vec<u8>) {
        if self == KeySyntax::Paths && !key.ends_with(b"/") {
            key.push(b'/');
        }
    }

    pub(crate) fn display(self, prefix: &[u8]) -> String {
        escape(
            prefix
                .strip_suffix(b"/")
                .filter(|path| self == KeySyntax::Paths && !path.is_empty())
                .unwrap_or(prefix),
        )
    }

    /// The length of the longest meaningful prefix within the bytes that two keys share.
    fn boundary(self, shared: &[u8]) -> usize {
        const WORD_BYTES_MIN: usize = 3;
        match shared.iter().rposition(|&byte| byte == b'/') {
            Some(slash) if slash > 0 => slash + 1,
            _ if self == KeySyntax::Paths => 0,
            _ => shared
                .iter()
                .rposition(|byte| SEPARATORS.contains(byte))
                .map(|at| at + 1)
                .unwrap_or_else(|| {
                    let word = shared.split(u8::is_ascii_digit).next().unwrap_or_default();
                    if word.len() >= WORD_BYTES_MIN || !word.iter().all(u8::is_ascii_graphic) {
                        word.len()
                    } else {
                        0
                    }
                }),
        }
    }
}

impl<M: Measure> PrefixTreeBuilder<M> {
    /// `base` is the requested prefix in its internal form.
    pub(crate) fn new(syntax: KeySyntax, base: &[u8]) -> PrefixTreeBuilder<M> {
        let root = PrefixTree { prefix: base.to_vec(), ..PrefixTree::default() };
        PrefixTreeBuilder {
            syntax,
            last_key: base.to_vec(),
            key: Vec::new(),
            open: vec![(base.len(), root)],
        }
    }

    /// Adds to a key below the requested prefix. A key may be repeated.
    pub(crate) fn add(&mut self, key: &[u8], amount: &M) {
        let base = self.open[0].0;
        let key = &key[..key.len().min(base + KEY_BYTES_MAX)];
        let end = (base..key.len())
            .filter(|&at| key[at] == b'/')
            .nth(DEPTH_MAX)
            .map_or(key.len(), |at| at + 1);
        self.key.clear();
        self.key.extend_from_slice(&key[..end]);
        self.syntax.terminate(&mut self.key);
        if self.key != self.last_key {
            let shared =
                self.key.iter().zip(&self.last_key).skip(base).take_while(|(a, b)| a == b).count();
            let boundary = base + self.syntax.boundary(&self.key[base..base + shared]);
            self.close_to(boundary);
            std::mem::swap(&mut self.key, &mut self.last_key);
            if self.last_key.len() > boundary {
                self.open.push((self.last_key.len(), PrefixTree::default()));
            }
        }
        let (_, node) = self.innermost();
        node.total.add(amount);
        node.rest.add(amount);
    }

    pub(crate) fn finish(mut self) -> PrefixTree<M> {
        self.close_to(self.open[0].0);
        self.open.swap_remove(0).1
    }

    /// Closes all prefixes that are longer than `length`, and leaves one of that length open.
    fn close_to(&mut self, length: usize) {
        while let Some((end, mut node)) = self.open.pop_if(|(end, _)| *end > length) {
            node.prefix = self.last_key[..end].to_vec();
            if self.innermost().0 < length {
                self.open.push((length, PrefixTree::default()));
            }
            let (_, parent) = self.innermost();
            parent.total.add(&node.total);
            if node.is_accidental() {
                parent.rest.add(&node.rest);
                node.children.into_iter().for_each(|child| parent.adopt(child));
            } else {
                parent.adopt(node);
            }
        }
    }

    fn innermost(&mut self) -> &mut (usize, PrefixTree<M>) {
        self.open.last_mut().expect("the requested prefix stays open")
    }
}

impl<M: Measure> PrefixTree<M> {
    /// Copies the part of the tree that a caller may see. Hidden prefixes count toward their
    /// nearest visible ancestor.
    pub(crate) fn redact(&self, visible: VisibleLength<'_>) -> PrefixTree<M> {
        let mut copy = PrefixTree { prefix: self.prefix.clone(), children: Vec::new(), ..*self };
        for child in &self.children {
            match visible(&child.prefix) {
                length if length >= child.prefix.len() => copy.children.push(child.redact(visible)),
                length if length <= self.prefix.len() => copy.rest.add(&child.total),
                length => {
                    let prefix = child.prefix[..length].to_vec();
                    copy.children.push(PrefixTree {
                        prefix,
                        total: child.total,
                        rest: child.total,
                        children: Vec::new(),
                    });
                }
            }
        }
        copy
    }

    /// The longest prefix that dominates the total.
    pub(crate) fn dominant(&self) -> Option<&PrefixTree<M>> {
        std::iter::successors(self.dominant_child(&self.total), |node| {
            node.dominant_child(&self.total)
        })
        .last()
    }

    /// The largest rows, after splitting every ancestor of the dominant prefix into its children.
    pub(crate) fn rows(&self, syntax: KeySyntax, limit: usize) -> Vec<Row<M>> {
        let mut parts = Vec::new();
        let mut next = Some(self);
        while let Some(node) = next {
            next = node
                .dominant_child(&self.total)
                .filter(|child| child.dominant_child(&self.total).is_some());
            let mut children = node.children.iter().skip(usize::from(next.is_some()));
            let mut rest = node.rest;
            for mut child in children.by_ref().take(limit) {
                while let Some((largest, others)) = child.children.split_first()
                    && largest.total.weight() >= REPLACING_SHARE_MIN * child.total.weight()
                {
                    let mut remainder = child.rest;
                    others.iter().for_each(|other| remainder.add(&other.total));
                    parts.push((child, true, remainder));
                    child = largest;
                }
                parts.push((child, false, child.total));
            }
            children.for_each(|child| rest.add(&child.total));
            if rest.weight() > 0.0 {
                parts.push((node, !node.children.is_empty(), rest));
            }
        }
        parts.sort_by(|(.., a), (.., b)| b.weight().total_cmp(&a.weight()));
        let row = |node: &Self| Row {
            prefix: syntax.display(&node.prefix),
            remainder: false,
            amount: node.total,
            children: Vec::new(),
        };
        let with_children = |(node, remainder, amount): (&Self, bool, M)| {
            let is_split = !remainder && self.lists(node);
            let children = node
                .children
                .iter()
                .filter(|child| is_split && node.lists(child))
                .take(limit)
                .map(row)
                .collect();
            Row { remainder, amount, children, ..row(node) }
        };
        parts.into_iter().take(limit).map(with_children).collect()
    }

    fn lists(&self, part: &Self) -> bool {
        part.total.weight() > LISTED_SHARE_MIN * self.total.weight()
    }

    fn dominant_child(&self, total: &M) -> Option<&PrefixTree<M>> {
        let second = self.children.get(1).map_or(0.0, |child| child.total.weight());
        let weight_min = (DOMINANT_SHARE_MIN * total.weight()).max(DOMINANT_LEAD_MIN * second);
        self.children.first().filter(|child| child.total.weight() >= weight_min)
    }

    /// Whether this prefix only joins a few directories with similar names, as `/serv` joins
    /// `/servers/` and `/services/`.
    fn is_accidental(&self) -> bool {
        let is_directory = |child: &Self| child.prefix[self.prefix.len()..].contains(&b'/');
        !self.prefix.ends_with(b"/")
            && self.children.first().is_some_and(|child| is_directory(child) && self.lists(child))
    }

    fn adopt(&mut self, child: PrefixTree<M>) {
        let weight = child.total.weight();
        if self.children.get(ROWS_MAX - 1).is_some_and(|last| last.total.weight() >= weight) {
            return self.rest.add(&child.total);
        }
        let rank = self.children.partition_point(|other| other.total.weight() >= weight);
        self.children.insert(rank, child);
        if let Some(minor) = self.children.get_mut(rank.max(1)) {
            minor.truncate(MINOR_CHILDREN_MAX);
            minor.children.iter_mut().for_each(|child| child.truncate(0));
        }
        self.truncate(ROWS_MAX);
    }

    fn truncate(&mut self, children_max: usize) {
        for child in self.children.drain(children_max.min(self.children.len())..) {
            self.rest.add(&child.total);
        }
        self.children.shrink_to(2 * children_max);
    }
}
