//! Implements the replica's codec with ZooKeeper's wire format.

use bytes::{Bytes, BytesMut};
use consensus::{Entry, EntryKind};
use replica::{DecodedEntry, RequestId, Undecodable};
use std::cell::RefCell;
use znodes::{ClientWriteRequest, Tree, Txn, TxnOpCode};
use zookeeper_wire::{Malformed, request, txn};

/// Allocation size of an [`EncodeBuffer`]. A new block is allocated when less than
/// `BLOCK_BYTES_MIN` remains.
const BLOCK_BYTES: usize = 64 << 10;
const BLOCK_BYTES_MIN: usize = 2 << 10;

/// The codec for ZooKeeper's transactions and forwarded requests.
pub(crate) struct ZooKeeperCodec {
    length_max: usize,
    close_session_txn: bool,
    requests: EncodeBuffer,
    transactions: EncodeBuffer,
}

/// A buffer shared by values that are encoded sequentially and dropped in roughly the same order.
#[derive(Default)]
struct EncodeBuffer(RefCell<BytesMut>);

impl EncodeBuffer {
    fn encode(&self, append: impl FnOnce(&mut BytesMut)) -> Bytes {
        let mut block = self.0.borrow_mut();
        if block.capacity() < BLOCK_BYTES_MIN {
            *block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        append(&mut block);
        block.split().freeze()
    }
}

impl ZooKeeperCodec {
    /// `length_max` limits strings and buffers in forwarded requests. With `close_session_txn`, a
    /// close-session transaction lists its ephemeral nodes.
    pub(crate) fn new(length_max: usize, close_session_txn: bool) -> ZooKeeperCodec {
        ZooKeeperCodec {
            length_max,
            close_session_txn,
            requests: EncodeBuffer::default(),
            transactions: EncodeBuffer::default(),
        }
    }
}

impl replica::Codec for ZooKeeperCodec {
    type Machine = Tree;

    fn id(&mut self, request: &ClientWriteRequest) -> RequestId {
        RequestId(request::id(request.session, request.cxid))
    }

    fn encode_request(&self, _: RequestId, request: &ClientWriteRequest) -> Bytes {
        self.requests.encode(|out| request::append(request, out))
    }

    fn decode_request(
        &self,
        _: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, ClientWriteRequest), Undecodable> {
        let request = request::decode(data, self.length_max).map_err(undecodable)?;
        Ok((RequestId(request::id(request.session, request.cxid)), request))
    }

    /// The log stores the resulting transaction, not the request.
    fn encode(&self, _: RequestId, command: &Txn, _: Bytes) -> Bytes {
        if command.header.kind == TxnOpCode::CLOSE_SESSION && !self.close_session_txn {
            return txn::encode_legacy_close_session(command);
        }
        self.transactions.encode(|out| txn::append(command, out))
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<Txn>, Undecodable> {
        let txn = txn::decode(&entry.data).map_err(undecodable)?;
        let id = RequestId(request::id(txn.header.session, txn.header.cxid));
        Ok(DecodedEntry { id: Some(id), command: Some(txn) })
    }
}

fn undecodable(malformed: Malformed) -> Undecodable {
    Undecodable(malformed.to_string())
}
