//! The handshake in which one end of a connection identifies itself, and names the member that it
//! expects at the other end.
//!
//! etcd sends the fields as HTTP headers. ZooKeeper sends them as one line of text:
//!
//! ```text
//!   member=3 to=1 dir=3=9c1f founders=2=77ab,3=9c1f lineage=e4,d0 pod=zk-2.zk.prod.svc host=zk-0.zk.prod.svc
//! ```
//!
//! Numbers are hexadecimal. Only `member` is required, and unknown fields are ignored.

use crate::pod_name::is_dns_name;
use crate::{Branch, History, Identity, Lineage, PodName};
use alloc::format;
use alloc::string::{String, ToString};
use consensus::{DirId, DirIds, NodeId};

/// Maximum size of an encoded claim. Earlier releases accept 1 KiB in a learner's first packet.
const TEXT_BYTES_MAX: usize = 1000;

/// A peer's unverified description of itself and of its recipient.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    pub sender: Identity,
    /// The id of a ZooKeeper server's data directory, for [`Founding`](crate::Founding).
    pub dir_id: Option<DirId>,
    /// Known only for ZooKeeper.
    pub branch: Option<Branch>,
    /// The member that the sender expects at the other end.
    pub recipient: Option<NodeId>,
    /// The host name under which the sender knows that member.
    pub recipient_host: Option<String>,
}

impl Claim {
    pub fn new(sender: Identity) -> Claim {
        Claim { sender, dir_id: None, branch: None, recipient: None, recipient_host: None }
    }

    /// Encodes the claim for ZooKeeper. Omits any field that would exceed the size limit.
    pub fn encode(&self) -> String {
        let Identity { member, history, pod } = &self.sender;
        let words = [
            ("to", self.recipient.map(|recipient| format!("{:x}", recipient.0))),
            ("dir", self.dir_id.map(|dir_id| DirIds::of(*member, dir_id).to_string())),
            ("founders", history.is_founded().then(|| history.founders.to_string())),
            ("lineage", history.lineage.map(encode_lineage)),
            ("pod", pod.as_ref().map(PodName::to_string)),
            ("host", self.recipient_host.clone().filter(|host| pod.is_some() && is_dns_name(host))),
            ("branch", self.branch.as_ref().map(Branch::encode)),
        ];

        let mut text = format!("member={:x}", member.0);
        for word in words.into_iter().filter_map(|(key, value)| Some(format!(" {key}={}", value?)))
        {
            if text.len() + word.len() <= TEXT_BYTES_MAX {
                text += &word;
            }
        }
        text
    }

    /// Returns `None` if `text` is not a claim. An invalid optional field counts as absent.
    pub fn decode(text: &[u8]) -> Option<Claim> {
        let text = core::str::from_utf8(text).ok()?;
        let value = |key: &str| {
            text.split_whitespace().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
        };

        let member = NodeId(hex(value("member")?)?);
        let history = History {
            founders: value("founders").and_then(DirIds::parse).unwrap_or_default(),
            lineage: value("lineage").and_then(decode_lineage),
            ..History::default()
        };
        Some(Claim {
            sender: Identity { member, history, pod: value("pod").and_then(PodName::parse) },
            dir_id: value("dir").and_then(|pair| DirIds::parse(pair)?.get(member)),
            branch: value("branch").and_then(Branch::decode),
            recipient: value("to").and_then(hex).map(NodeId),
            recipient_host: value("host").map(String::from),
        })
    }
}

fn encode_lineage(lineage: Lineage) -> String {
    lineage.ancestors().fold(format!("{:x}", lineage.id), |text, id| format!("{text},{id:x}"))
}

fn decode_lineage(text: &str) -> Option<Lineage> {
    let mut ids = text.rsplit(',').map(hex);
    let first = Lineage::new(ids.next()??);
    ids.try_fold(first, |lineage, id| Some(lineage.recovered_as(id?)))
}

fn hex(digits: &str) -> Option<u64> {
    u64::from_str_radix(digits, 16).ok()
}
