//! The benchmark's keys. They share a prefix, so one request can delete them all.

use super::connection::Connection;
use super::values::Values;
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, request_op,
};

pub(crate) const PREFIX: &str = "quorate-bench/";
/// Exclusive end of the prefix range.
pub(crate) const RANGE_END: &str = "quorate-bench0";

/// Formats key `number`, zero-padded to `size` bytes.
pub(crate) fn key(number: u64, size: u16) -> Bytes {
    let width = usize::from(size) - PREFIX.len();
    format!("{PREFIX}{number:0width$}").into()
}

/// Builds a transaction that puts several keys.
pub(crate) fn batch(numbers: std::ops::Range<u64>, size: u16, values: &Values) -> TxnRequest {
    let put = |number| {
        let put =
            PutRequest { key: key(number, size), value: values.get(number), ..Default::default() };
        RequestOp { request: Some(request_op::Request::RequestPut(put)) }
    };
    TxnRequest { success: numbers.map(put).collect(), ..Default::default() }
}

pub(crate) fn client(connection: &Connection) -> KvClient<Connection> {
    KvClient::with_origin(connection.clone(), connection.origin())
}

/// Deletes all benchmark keys.
pub(crate) async fn clean(connection: &Connection) {
    let all =
        DeleteRangeRequest { key: PREFIX.into(), range_end: RANGE_END.into(), prev_kv: false };
    if client(connection).delete_range(all).await.is_err() {
        eprintln!("quorate bench: failed to delete the keys with prefix {PREFIX}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_requested_size_and_are_in_range() {
        for (size, text) in [(24, "quorate-bench/0000000042"), (26, "quorate-bench/000000000042")] {
            assert_eq!(key(42, size), text.as_bytes());
        }
        let last = key(9_999_999_999, 24);
        assert!(last.len() == 24 && last > PREFIX.as_bytes() && last < RANGE_END.as_bytes());
        assert_eq!(batch(5..8, 24, &Values::of_size(0)).success.len(), 3);
    }
}
