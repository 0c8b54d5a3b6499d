//! Implements the replica's codec with etcd's encoding.

use crate::peer::blocks::BLOCK_BYTES;
use crate::peer::validate::decode_entry;
use bytes::Bytes;
use consensus::{Entry, EntryKind, NodeId};
use etcd_storage::Machine;
use etcd_wire::codec;
use etcd_wire::request_id::RequestIdGenerator;
use keyspace::{AuthRequest, Command, GoRelease};
use replica::{DecodedEntry, RequestId, Undecodable};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The codec for etcd's log entries.
pub(crate) struct EtcdCodec {
    ids: RequestIdGenerator,
    /// Whether a peer needs [`codec::encode_legacy`].
    has_legacy_peer: Arc<AtomicBool>,
    /// The release of the Go members, with which this member [stamps](codec::stamp) the entries
    /// that it appends as leader.
    pub(super) go_release: Option<GoRelease>,
}

impl EtcdCodec {
    /// `since_epoch` is the member's start time relative to the Unix epoch.
    pub(crate) fn new(
        me: NodeId,
        since_epoch: Duration,
        has_legacy_peer: Arc<AtomicBool>,
    ) -> EtcdCodec {
        EtcdCodec {
            ids: RequestIdGenerator::new(me, since_epoch),
            has_legacy_peer,
            go_release: None,
        }
    }
}

impl replica::Codec for EtcdCodec {
    type Machine = Machine;

    fn id(&mut self, _request: &Command) -> RequestId {
        RequestId(self.ids.next_request().into())
    }

    fn is_local_id(&self, id: RequestId) -> Option<bool> {
        Some(self.ids.is_own(id.0 as u64))
    }

    fn is_repeatable(&self, request: &Command) -> bool {
        matches!(
            request.inner(),
            Command::Auth(AuthRequest::Authenticate { .. })
                | Command::MemberAttributes { .. }
                | Command::SkipRevisions { .. }
        )
    }

    fn encode_request(&self, id: RequestId, request: &Command) -> Bytes {
        let encode = if self.has_legacy_peer.load(Ordering::Relaxed) {
            codec::encode_legacy
        } else {
            codec::encode
        };
        // The cast is lossless: `Self::id` generates 64-bit ids, as etcd does.
        encode(id.0 as u64, request)
    }

    fn kind(&self, request: &Command) -> EntryKind {
        codec::kind(request)
    }

    fn decode_request(
        &self,
        kind: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, Command), Undecodable> {
        let decoded =
            codec::decode_data(kind, data).map_err(|error| Undecodable(error.to_string()))?;
        match decoded {
            // The Go member would acknowledge a write that this member does not store.
            codec::DecodedEntry { command: Some(command), .. }
                if matches!(command.inner(), Command::Unsupported(_)) =>
            {
                Err(Undecodable("unsupported request".to_owned()))
            }
            // A Go 3.6 member may propose a request that changes nothing, such as a downgrade
            // validation. It is appended unchanged ([`Self::encode`]) and skipped on apply.
            codec::DecodedEntry { id: Some(id), command } => Ok((
                RequestId(id.into()),
                command.unwrap_or_else(|| Command::Unsupported("no-op request".to_owned())),
            )),
            codec::DecodedEntry { id: None, .. } => {
                Err(Undecodable("request has no id".to_owned()))
            }
        }
    }

    /// Requests and commands share one encoding, so a forwarded request is not encoded again.
    fn encode(&self, _: RequestId, _: &Command, request: Bytes) -> Bytes {
        match self.go_release {
            Some(release) => codec::stamp(request, release),
            None => request,
        }
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<Command>, Undecodable> {
        let codec::DecodedEntry { id, mut command } = decode_entry(entry)?;
        if let Some(command) = &mut command {
            // An entry from a peer may keep a whole block alive.
            command.unshare_minor_values(entry.data.len().max(BLOCK_BYTES));
        }
        Ok(DecodedEntry { id: id.map(|id| RequestId(id.into())), command })
    }
}
