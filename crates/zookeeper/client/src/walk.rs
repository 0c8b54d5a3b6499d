//! Walks subtrees depth first and in the order of the names, with many requests in flight.
//!
//! The caller repeats three steps: send [`Walk::requests`], pass the replies to
//! [`Walk::on_replies`], and take the nodes that are ready from [`Walk::pop`].
//!
//! The walk looks only a bounded distance ahead, and stores names instead of paths. So its memory
//! grows with the child lists of the current node's ancestors, not with the size of the tree.

use std::collections::HashSet;
use std::hash::BuildHasher;
use std::rc::Rc;
use znodes::{ErrorCode, OpResponse, QueryOp, Stat};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Maximum number of requests per round trip, and maximum total length of their paths.
const REQUESTS_MAX: usize = 1000;
const PATH_BYTES_MAX: usize = 1 << 20;
/// Maximum number of steps that the walk looks ahead.
const WINDOW_STEPS_MAX: usize = 4 * REQUESTS_MAX;
/// Maximum number of names listed per round trip, unless a single node has more.
const NAMES_MAX: usize = 20_000;
/// Maximum number of nodes that are listed without first reading their number of children.
const UNCOUNTED_NODES_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    ParentsFirst,
    ChildrenFirst,
}

/// A visited node. Descendants that are deleted before they are read are skipped.
pub(crate) struct Node<'a> {
    pub(crate) path: &'a str,
    pub(crate) is_root: bool,
    /// The error code if the node cannot be read, which also hides its descendants.
    pub(crate) stat: Result<Stat, i32>,
    names: Names,
}

impl Node<'_> {
    /// The sorted names of the children. Empty with [`Order::ChildrenFirst`].
    pub(crate) fn children(&self) -> impl Iterator<Item = &str> {
        self.names.as_deref().unwrap_or_default().split_terminator('/')
    }
}

/// Names that are each followed by a slash, or `None` for a leaf.
type Names = Option<Rc<str>>;

/// The nodes that had children during an earlier walk, as hashes of their paths.
#[derive(Default)]
pub(crate) struct Parents(HashSet<u64>);

impl Parents {
    pub(crate) fn record(&mut self, node: &Node<'_>) {
        if node.names.is_some() {
            self.0.insert(self.0.hasher().hash_one(node.path));
        }
    }

    fn may_contain(&self, path: &str) -> bool {
        self.0.contains(&self.0.hasher().hash_one(path))
    }
}

pub(crate) struct Walk {
    order: Order,
    parents: Option<Parents>,
    sets_watches: bool,
    /// The next step is last.
    stack: Vec<Step>,
    /// The steps that were taken from the stack for the requests in flight. The next step is first.
    window: Vec<Step>,
    /// The index in `window` of each request's node.
    requested: Vec<usize>,
    /// The path of the last step. It starts with the path of the next step's parent.
    path: String,
    found_nodes: u64,
}

/// The lengths refer to [`Walk::path`].
enum Step {
    /// Children that have no steps of their own yet, starting at `offset`.
    Siblings {
        parent_len: usize,
        names: Rc<str>,
        offset: usize,
    },
    Enter {
        parent_len: usize,
        name: String,
        is_root: bool,
        state: State,
    },
    Leave {
        len: usize,
        is_root: bool,
        stat: Result<Stat, i32>,
    },
}

enum State {
    Unread,
    /// The node has this number of children, which are not listed yet.
    Counted(usize),
    /// The reply has arrived, and the steps of the children are not on the stack yet.
    Received(Result<Stat, i32>, Names),
    Ready(Result<Stat, i32>, Names),
}

impl Walk {
    /// The roots must be absolute paths.
    pub(crate) fn new(roots: &[impl AsRef<str>], order: Order) -> Walk {
        let enter = |root: &str| Step::Enter {
            parent_len: 0,
            name: root.strip_prefix('/').unwrap_or(root).to_owned(),
            is_root: true,
            state: State::Unread,
        };
        Walk {
            order,
            parents: None,
            sets_watches: false,
            stack: roots.iter().rev().map(|root| enter(root.as_ref())).collect(),
            window: Vec::new(),
            requested: Vec::new(),
            path: String::new(),
            found_nodes: roots.len() as u64,
        }
    }

    /// Selects whether the walk sets a child watch on each node.
    pub(crate) fn with_watches(self, sets_watches: bool) -> Walk {
        Walk { sets_watches, ..self }
    }

    /// With `parents`, the walk takes all other nodes for leaves, and visits them unread, with a
    /// default stat.
    pub(crate) fn with_parents(self, parents: Option<Parents>) -> Walk {
        Walk { parents, ..self }
    }

    /// The number of nodes whose names are known so far.
    pub(crate) fn found_nodes(&self) -> u64 {
        self.found_nodes
    }

    /// Returns the next requests, or `None` once every node has been popped.
    pub(crate) fn requests(&mut self) -> Option<Vec<RequestWithHeader>> {
        let mut path = self.path.clone();
        let mut reads = Vec::new();
        let (mut path_bytes, mut names) = (0, 0);
        while reads.len() < REQUESTS_MAX
            && path_bytes < PATH_BYTES_MAX
            && self.window.len() < WINDOW_STEPS_MAX
            && let Some(mut step) = self.take_step()
        {
            if let Step::Enter { parent_len, name, state, .. } = &mut step {
                descend(&mut path, *parent_len, name);
                if let (State::Unread, Some(parents)) = (&state, &self.parents)
                    && !parents.may_contain(&path)
                {
                    *state = State::Received(Ok(Stat::default()), None);
                }
                let children = match *state {
                    State::Unread => Some(0),
                    State::Counted(count) if names == 0 || names + count <= NAMES_MAX => {
                        Some(count)
                    }
                    _ => None,
                };
                if let Some(children) = children {
                    names += children;
                    path_bytes += path.len();
                    reads.push((path.clone(), children > 0));
                    self.requested.push(self.window.len());
                }
            }
            self.window.push(step);
        }

        let lists_all = self.sets_watches || reads.len() <= UNCOUNTED_NODES_MAX;
        let request = |(path, has_children)| {
            let op = if has_children || lists_all {
                QueryOp::GetChildren { path }
            } else {
                QueryOp::Exists { path }
            };
            RequestWithHeader::read(0, op, self.sets_watches)
        };
        (!self.window.is_empty()).then(|| reads.into_iter().map(request).collect())
    }

    /// Takes the replies in the order of the requests.
    pub(crate) fn on_replies(&mut self, replies: Vec<Result<ReplyBody, i32>>) {
        for (index, reply) in self.requested.drain(..).zip(replies) {
            let Step::Enter { state, .. } = &mut self.window[index] else {
                unreachable!("only nodes are requested")
            };
            *state = match reply {
                Ok(ReplyBody::Response(OpResponse::Stat(stat))) if stat.num_children > 0 => {
                    State::Counted(stat.num_children as usize)
                }
                Ok(ReplyBody::Response(OpResponse::Stat(stat))) => State::Received(Ok(stat), None),
                Ok(ReplyBody::Response(OpResponse::Children { mut children, stat })) => {
                    self.found_nodes += children.len() as u64;
                    children.sort_unstable();
                    let names: String = children.into_iter().map(|name| name + "/").collect();
                    State::Received(Ok(stat), (!names.is_empty()).then(|| names.into()))
                }
                Ok(_) => State::Received(Err(ErrorCode::MarshallingError.number()), None),
                Err(code) => State::Received(Err(code), None),
            };
        }

        while let Some(mut step) = self.window.pop() {
            if let Step::Enter { parent_len, name, is_root, state } = &mut step
                && let State::Received(stat, names) = state
            {
                let (stat, names, is_root) = (*stat, names.take(), *is_root);
                if stat == Err(ErrorCode::NoNode.number()) && !is_root {
                    continue;
                }
                let len = *parent_len + 1 + name.len();
                if self.order == Order::ChildrenFirst {
                    self.stack.push(Step::Leave { len, is_root, stat });
                }
                if let Some(names) = names.clone() {
                    // The children of `/` bring their own slash.
                    let parent_len = if name.is_empty() { 0 } else { len };
                    self.stack.push(Step::Siblings { parent_len, names, offset: 0 });
                }
                *state = State::Ready(stat, names);
            }
            self.stack.push(step);
        }
    }

    /// Returns the next node, or `None` if it has not been read yet.
    pub(crate) fn pop(&mut self) -> Option<Node<'_>> {
        let is_ready = |step: &mut Step| {
            matches!(step, Step::Enter { state: State::Ready(..), .. } | Step::Leave { .. })
        };
        loop {
            match self.stack.pop_if(is_ready)? {
                Step::Enter { parent_len, name, is_root, state: State::Ready(stat, names) } => {
                    descend(&mut self.path, parent_len, &name);
                    if self.order == Order::ParentsFirst {
                        return Some(Node { path: &self.path, is_root, stat, names });
                    }
                }
                Step::Leave { len, is_root, stat } => {
                    self.path.truncate(len);
                    return Some(Node { path: &self.path, is_root, stat, names: None });
                }
                _ => unreachable!("the step is ready"),
            }
        }
    }

    /// Pops a step. Of several siblings, it takes only the first.
    fn take_step(&mut self) -> Option<Step> {
        let Step::Siblings { parent_len, names, offset } = self.stack.last_mut()? else {
            return self.stack.pop();
        };
        let (name, rest) = names[*offset..].split_once('/').expect("a slash follows each name");
        let (parent_len, name) = (*parent_len, name.to_owned());
        *offset = names.len() - rest.len();
        if rest.is_empty() {
            self.stack.pop();
        }
        Some(Step::Enter { parent_len, name, is_root: false, state: State::Unread })
    }
}

fn descend(path: &mut String, parent_len: usize, name: &str) {
    path.truncate(parent_len);
    path.push('/');
    path.push_str(name);
}

#[cfg(test)]
mod tests {
    use super::*;
    use zookeeper_wire::client::RequestBody;

    #[derive(Default)]
    struct Outcome {
        paths: Vec<String>,
        round_trips: usize,
        /// The maximum number of nodes that were listed, and not yet visited.
        backlog_max: u64,
    }

    /// `children` returns a node's number of children, or an error code.
    fn run(mut walk: Walk, children: impl Fn(&str) -> Result<i32, ErrorCode>) -> Outcome {
        let respond = |call: RequestWithHeader| {
            let RequestBody::Read { op, .. } = call.request else { panic!("not a read") };
            let (QueryOp::Exists { path } | QueryOp::GetChildren { path }) = &op else {
                panic!("unexpected {op:?}")
            };
            let num_children = children(path).map_err(ErrorCode::number)?;
            let stat = Stat { num_children, ..Stat::default() };
            Ok(ReplyBody::Response(match op {
                QueryOp::Exists { .. } => OpResponse::Stat(stat),
                _ => {
                    let children = (0..num_children).rev().map(|name| name.to_string()).collect();
                    OpResponse::Children { children, stat }
                }
            }))
        };
        let mut outcome = Outcome::default();
        while let Some(requests) = walk.requests() {
            walk.on_replies(requests.into_iter().map(respond).collect());
            outcome.round_trips += 1;
            let backlog = walk.found_nodes() - outcome.paths.len() as u64;
            outcome.backlog_max = outcome.backlog_max.max(backlog);
            while let Some(node) = walk.pop() {
                outcome.paths.push(node.path.to_owned());
            }
        }
        outcome
    }

    fn depth(path: &str) -> usize {
        path.matches('/').count()
    }

    #[test]
    fn skips_deleted_nodes_and_visits_denied_ones() {
        let children = |path: &str| match path {
            "/" => Ok(4),
            "/0" | "/0/1" => Ok(2),
            "/1" => Err(ErrorCode::NoNode),
            "/2" => Err(ErrorCode::NoAuth),
            _ => Ok(0),
        };
        let paths = |roots: &[&str], order| run(Walk::new(roots, order), children).paths.join(" ");
        assert_eq!(paths(&["/"], Order::ParentsFirst), "/ /0 /0/0 /0/1 /0/1/0 /0/1/1 /2 /3");
        assert_eq!(paths(&["/"], Order::ChildrenFirst), "/0/0 /0/1/0 /0/1/1 /0/1 /0 /2 /3 /");
        assert_eq!(paths(&["/0/1", "/1"], Order::ChildrenFirst), "/0/1/0 /0/1/1 /0/1 /1");
    }

    #[test]
    fn any_shape_takes_few_round_trips_and_bounded_memory() {
        for fanouts in [&[50_000][..], &[300, 500], &[5000, 1, 1], &[3; 10]] {
            let children = |path: &str| Ok(fanouts.get(depth(path) - 1).copied().unwrap_or(0));
            let Outcome { paths, round_trips, backlog_max } =
                run(Walk::new(&["/t"], Order::ParentsFirst), children);

            let nodes = fanouts.iter().rev().fold(1, |nodes, &fanout| 1 + nodes * fanout as usize);
            assert_eq!(paths.len(), nodes);
            assert!(paths.is_sorted_by(|a, b| a.split('/').lt(b.split('/'))), "{fanouts:?}");
            assert!(round_trips < nodes / 200, "{fanouts:?}: {round_trips}");
            assert!(backlog_max <= 3 * NAMES_MAX as u64, "{fanouts:?}: {backlog_max}");
        }
    }

    #[test]
    fn chain_takes_one_round_trip_per_level() {
        let children = |path: &str| Ok(i32::from(depth(path) < 1000));
        let outcome = run(Walk::new(&["/t"], Order::ChildrenFirst), children);
        assert_eq!((outcome.paths.len(), outcome.round_trips), (1000, 1000));
    }
}
