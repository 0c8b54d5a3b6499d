//! Encodes log entries as etcd does.

use super::checked_keyspace::{CheckedKeyspace, KeyspaceRequest, op_of};
use bytes::Bytes;
use consensus::{Entry, EntryKind};
use etcd_wire::codec;
use replica::{Codec, DecodedEntry, RequestId, Undecodable};

/// Converts between commands and etcd's entry encoding.
pub(crate) struct EtcdCodec;

impl Codec for EtcdCodec {
    type Machine = CheckedKeyspace;

    fn id(&mut self, request: &KeyspaceRequest) -> RequestId {
        RequestId(request.id.into())
    }

    fn kind(&self, request: &KeyspaceRequest) -> EntryKind {
        codec::kind(&request.command)
    }

    fn encode_request(&self, id: RequestId, request: &KeyspaceRequest) -> Bytes {
        codec::encode(id.0 as u64, &request.command)
    }

    fn decode_request(
        &self,
        kind: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, KeyspaceRequest), Undecodable> {
        match decode(kind, data)? {
            Some(request) => Ok((RequestId(request.id.into()), request)),
            None => Err(Undecodable("request contains no command".to_owned())),
        }
    }

    fn encode(&self, _: RequestId, _: &KeyspaceRequest, request: Bytes) -> Bytes {
        request
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<KeyspaceRequest>, Undecodable> {
        let request = decode(entry.kind, &entry.data)?;
        Ok(DecodedEntry {
            id: request.as_ref().map(|request| RequestId(request.id.into())),
            command: request,
        })
    }
}

fn decode(kind: EntryKind, data: &Bytes) -> Result<Option<KeyspaceRequest>, Undecodable> {
    let decoded = codec::decode_data(kind, data).map_err(|error| Undecodable(error.to_string()))?;
    Ok(decoded.command.map(|command| KeyspaceRequest { id: decoded.id.unwrap_or(0), command }))
}

/// The entry's operation number, or 0 if it has none.
pub(super) fn op_of_entry(entry: &Entry) -> u64 {
    decode(entry.kind, &entry.data).ok().flatten().map_or(0, |request| op_of(request.id))
}
