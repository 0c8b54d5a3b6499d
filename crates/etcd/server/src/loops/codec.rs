//! Implements the replica's codec with etcd's encoding.

use crate::peer::blocks::BLOCK_BYTES;
use crate::peer::validate::applicable;
use bytes::Bytes;
use consensus::{Entry, EntryKind, NodeId};
use etcd_storage::Machine;
use etcd_wire::codec;
use etcd_wire::request_id::RequestIdGenerator;
use keyspace::Command;
use replica::{DecodedEntry, RequestId, Undecodable};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The codec for etcd's log entries.
pub(crate) struct EtcdCodec {
    ids: RequestIdGenerator,
    /// Whether a peer needs [`codec::encode_legacy`].
    has_legacy_peer: Arc<AtomicBool>,
}

impl EtcdCodec {
    /// For a member that starts so long after 1970.
    pub(crate) fn new(me: NodeId, since_1970: Duration, has_legacy_peer: Arc<AtomicBool>) -> EtcdCodec {
        EtcdCodec { ids: RequestIdGenerator::new(me, since_1970), has_legacy_peer }
    }
}

impl replica::Codec for EtcdCodec {
    type Machine = Machine;

    fn id(&mut self, _request: &Command) -> RequestId {
        RequestId(self.ids.next_request().into())
    }

    fn is_own(&self, id: RequestId) -> Option<bool> {
        Some(self.ids.is_own(id.0 as u64))
    }

    fn encode_request(&self, id: RequestId, request: &Command) -> Bytes {
        let encode = if self.has_legacy_peer.load(Ordering::Relaxed) { codec::encode_legacy } else { codec::encode };
        // etcd's ids have 64 bits, and `id` made this one.
        encode(id.0 as u64, request)
    }

    fn kind(&self, request: &Command) -> EntryKind {
        codec::kind(request)
    }

    fn decode_request(&self, kind: EntryKind, data: &Bytes) -> Result<(RequestId, Command), Undecodable> {
        let decoded = codec::decode_data(kind, data).map_err(|why| Undecodable(why.to_string()))?;
        match decoded {
            // A Go member of 3.6 may ask through the log for what changes nothing, such as whether it could be downgraded:
            // the entry is that request as it came ([`Self::encode`]), and is passed over when it is applied.
            codec::DecodedEntry { id: Some(id), command } => {
                Ok((RequestId(id.into()), command.unwrap_or_else(|| Command::Unsupported("what changes nothing".to_owned()))))
            }
            codec::DecodedEntry { id: None, .. } => Err(Undecodable("a request without an id".to_owned())),
        }
    }

    /// A request is its own command. What another member forwarded goes into the log as it came.
    fn encode(&self, _: RequestId, _: &Command, request: Bytes) -> Bytes {
        request
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<Command>, Undecodable> {
        let codec::DecodedEntry { id, mut command } = applicable(entry)?;
        if let Some(command) = &mut command {
            // An entry from a peer may keep a whole block alive.
            command.unshare_minor_values(entry.data.len().max(BLOCK_BYTES));
        }
        Ok(DecodedEntry { id: id.map(|id| RequestId(id.into())), command })
    }
}
