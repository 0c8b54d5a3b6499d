//! Compares two ZooKeeper subtrees, a batch of nodes at a time.

use super::{Difference, Place, Report, Side};
use anyhow::{Result, bail};
use archive::Target;
use bytes::Bytes;
use consensus::StateMachine;
use std::collections::BTreeSet;
use znodes::{Acl, ErrorCode, OpResponse, QueryOp, Tree};
use zookeeper_client::{BatchClient, TreeRequestError, acl_entry, hides_hashes, is_ephemeral};
use zookeeper_wire::client::ReplyBody;

/// Maximum number of nodes that are read at once.
const BATCH_NODES: usize = 256;
const RESERVED: &str = "/zookeeper";

struct Reader {
    nodes: Nodes,
    /// Empty for the root.
    top: String,
}

enum Nodes {
    Stored(Box<Tree>),
    Ensemble(Box<BatchClient>),
}

struct Node {
    data: Bytes,
    acl: Vec<Acl>,
    children: Vec<String>,
    is_ephemeral: bool,
}

/// Returns the points that were compared.
pub(super) fn compare(sides: &[Side; 2], report: &mut Report) -> Result<[String; 2]> {
    let mut readers = [Reader::open(&sides[0])?, Reader::open(&sides[1])?];
    report.lines.show_progress("comparing");
    let compared = find_differences(&mut readers, report);
    let points = readers.map(Reader::close);

    let mut differences = compared?;
    differences.sort_unstable_by(|one, other| {
        one.name.split(|byte| *byte == b'/').cmp(other.name.split(|byte| *byte == b'/'))
    });
    differences.iter().try_for_each(|difference| report.print(difference))?;
    Ok(points)
}

fn find_differences(readers: &mut [Reader; 2], report: &mut Report) -> Result<Vec<Difference>> {
    let mut differences = Vec::new();
    // The paths are relative to each side's top.
    let mut pending = vec![String::new()];
    while !pending.is_empty() {
        let paths = pending.split_off(pending.len().saturating_sub(BATCH_NODES));
        let pairs = readers[0].read(&paths)?.into_iter().zip(readers[1].read(&paths)?);
        for (path, pair) in paths.iter().zip(pairs) {
            let nodes: [Option<Node>; 2] = pair.into();
            let present = || nodes.iter().flatten();
            if present().next().is_none() && path.is_empty() {
                bail!("neither side has the node {}", readers[0].absolute(path));
            }

            let names: BTreeSet<&String> = present().flat_map(|node| &node.children).collect();
            let children = names.into_iter().map(|name| format!("{path}/{name}"));
            let has_root = readers.iter().any(|reader| reader.top.is_empty());
            pending.extend(children.filter(|child| !has_root || child != RESERVED));

            if report.args.skip_ephemeral && present().any(|node| node.is_ephemeral) {
                continue;
            }
            match difference(&readers[0].absolute(path), &nodes, report.args.values) {
                Some(difference) => differences.push(difference),
                None => report.same += 1,
            }
        }
    }
    Ok(differences)
}

fn difference(path: &str, nodes: &[Option<Node>; 2], keeps_values: bool) -> Option<Difference> {
    let acls = match nodes {
        [Some(first), Some(second)] => different_acls([&first.acl, &second.acl]),
        _ => None,
    };
    let mut values = [0, 1].map(|side| nodes[side].as_ref().map(|node| &node.data[..]));
    if values[0] == values[1] && acls.is_none() {
        return None;
    }

    // The differences wait for their sort, and a reply's data would keep its whole buffer.
    if !keeps_values {
        let second: &[u8] = if values[0] == values[1] { b"0" } else { b"1" };
        values = [values[0].map(|_| &b"0"[..]), values[1].map(|_| second)];
    }
    let values = values.map(|value| value.map(Bytes::copy_from_slice));
    Some(Difference { name: Bytes::copy_from_slice(path.as_bytes()), values, acls })
}

/// The order of the entries is irrelevant. A server shows password hashes only to administrators.
fn different_acls(acls: [&[Acl]; 2]) -> Option<[String; 2]> {
    if acls[0] == acls[1] {
        return None;
    }

    let is_masked = acls.iter().any(|acl| hides_hashes(acl));
    let [first, second] = acls.map(|acl| {
        let mut acl = acl.to_vec();
        acl.iter_mut().filter(|_| is_masked).for_each(Acl::mask_digest);
        Vec::from_iter(acl.iter().map(acl_entry).collect::<BTreeSet<_>>()).join(",")
    });
    (first != second).then_some([first, second])
}

impl Reader {
    fn open(side: &Side) -> Result<Reader> {
        let nodes = match &side.place {
            Place::Source(source) => Nodes::Stored(Box::new(source.read_tree(side.target)?.state)),
            Place::Cluster(_) if side.target != Target::Latest => bail!(
                "a running ensemble serves no earlier state; read a data directory or an archive"
            ),
            Place::Cluster(arguments) => {
                Nodes::Ensemble(Box::new(BatchClient::connect(arguments)?))
            }
        };
        Ok(Reader { nodes, top: String::from_utf8_lossy(&side.selection.name).into_owned() })
    }

    /// Describes the point that was read.
    fn close(self) -> String {
        match self.nodes {
            Nodes::Stored(tree) => format!("zxid {:#x}", tree.applied().zxid()),
            Nodes::Ensemble(client) => {
                let servers = client.servers().to_owned();
                client.close();
                servers
            }
        }
    }

    fn absolute(&self, path: &str) -> String {
        let path = format!("{}{path}", self.top);
        if path.is_empty() { "/".to_owned() } else { path }
    }

    fn read(&mut self, paths: &[String]) -> Result<Vec<Option<Node>>> {
        let paths: Vec<String> = paths.iter().map(|path| self.absolute(path)).collect();
        let contents = |path: &String| {
            [QueryOp::GetData { path: path.clone() }, QueryOp::GetAcl { path: path.clone() }]
        };
        let mut replies = self.query(paths.iter().flat_map(contents).collect())?.into_iter();

        let mut nodes = Vec::with_capacity(paths.len());
        let mut parents = Vec::new();
        while let (Some(data), Some(acl)) = (replies.next(), replies.next()) {
            let (Some(OpResponse::Data { data, stat }), Some(OpResponse::Acl { acl, .. })) =
                (data, acl)
            else {
                nodes.push(None);
                continue;
            };
            parents.extend((stat.num_children > 0).then_some(nodes.len()));
            let data = data.unwrap_or_default();
            let is_ephemeral = is_ephemeral(&stat);
            nodes.push(Some(Node { data, acl, children: Vec::new(), is_ephemeral }));
        }

        let list = |&parent: &usize| QueryOp::GetChildren { path: paths[parent].clone() };
        for (parent, reply) in parents.iter().zip(self.query(parents.iter().map(list).collect())?) {
            if let (Some(node), Some(OpResponse::Children { children, .. })) =
                (&mut nodes[*parent], reply)
            {
                node.children = children;
            }
        }
        Ok(nodes)
    }

    /// A response is `None` if its node does not exist.
    fn query(&mut self, ops: Vec<QueryOp>) -> Result<Vec<Option<OpResponse>>> {
        let client = match &mut self.nodes {
            Nodes::Stored(tree) => {
                return Ok(ops.iter().map(|op| tree.query(0, &[], op).ok()).collect());
            }
            Nodes::Ensemble(client) => client,
        };

        let replies = client.read_all(ops.iter().cloned())?;
        let parse = |(op, reply): (&QueryOp, Result<_, TreeRequestError>)| match (op, reply) {
            (_, Ok(ReplyBody::Response(response))) => Ok(Some(response)),
            (_, Err(error)) if error.is(ErrorCode::NoNode) => Ok(None),
            (
                QueryOp::GetData { path }
                | QueryOp::GetAcl { path }
                | QueryOp::GetChildren { path },
                Err(error),
            ) => bail!("cannot read {path} from {}: {}", client.servers(), error.message()),
            _ => bail!("unexpected reply from {}", client.servers()),
        };
        ops.iter().zip(replies).map(parse).collect()
    }
}
