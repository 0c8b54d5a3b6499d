//! Samples calls and the messages of streams, to attribute the load to clients and keys.

use super::CallObserver;
use etcd_wire::grpc::PREFIX_BYTES;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::time::Instant;
use usage::{Sampled, SampledRequest};

/// Maximum number of a message's fields that are searched for a key.
const FIELDS_MAX: usize = 16;
/// The field numbers of `events.kv.key` in a watch response.
const EVENT_KEY: [u32; 3] = [11, 2, 1];

impl CallObserver<'_> {
    pub(super) fn count_call(&self, now: Instant, response_bytes: usize) {
        if let Some(sampled) = self.ctx.usage.sample(now, self.request_bytes + response_bytes) {
            let key = self.summary.as_ref().map_or_else(
                || request_key(self.method.path, &self.message),
                |summary| &summary.key,
            );
            self.record_sample(sampled, key, false);
        }
    }

    /// Counts a request on a watch, keep-alive or election stream.
    pub(super) fn count_stream_request(&self, message: &[u8]) {
        if let Some(sampled) = self.ctx.usage.sample(Instant::now(), message.len()) {
            self.record_sample(sampled, request_key(self.method.path, message), false);
        }
    }

    /// Counts the `bytes` of a subscription's responses toward the key of the first event. `batch`
    /// has their start.
    pub(in super::super) fn count_stream_responses(&self, batch: &[u8], bytes: usize) {
        if let Some(sampled) = self.ctx.usage.sample(Instant::now(), bytes) {
            let first =
                batch.split_first_chunk::<PREFIX_BYTES>().map(|(&[_, length @ ..], rest)| {
                    &rest[..rest.len().min(u32::from_be_bytes(length) as usize)]
                });
            self.record_sample(
                sampled,
                first.and_then(|message| nested_field(message, &EVENT_KEY)).unwrap_or_default(),
                true,
            );
        }
    }

    /// Resolves a stream's user once. A later lookup would extend the life of the token.
    pub(in super::super) fn resolve_user(&mut self) {
        self.user = self.user();
        self.token = None;
    }

    fn record_sample(&self, sampled: Sampled, key: &[u8], is_continuation: bool) {
        let client = Some(self.client.address).filter(|address| address.port() != 0);
        let user = self.user().unwrap_or_default();
        self.ctx.usage.usage.record(
            sampled,
            &SampledRequest { client, user: &user, operation: self.name(), key, is_continuation },
        );
    }
}

/// The start of a request's first key, or of the name of its lock or election. Empty if there is
/// none.
pub(super) fn request_key<'a>(method_path: &str, message: &'a [u8]) -> &'a [u8] {
    let candidates: &[&[u32]] = match method_path.rsplit('/').next().unwrap_or_default() {
        "Range" | "RangeStream" | "Put" | "DeleteRange" | "Lock" | "Unlock" | "Campaign"
        | "Leader" | "Observe" => &[&[1]],
        "Watch" | "Proclaim" | "Resign" => &[&[1, 1]],
        // The first operation on success, or else the first comparison.
        "Txn" => &[&[2, 1, 1], &[2, 2, 1], &[2, 3, 1], &[1, 3]],
        _ => &[],
    };
    let key =
        candidates.iter().find_map(|numbers| nested_field(message, numbers)).unwrap_or_default();
    &key[..key.len().min(usage::KEY_BYTES_MAX)]
}

fn nested_field<'a>(message: &'a [u8], numbers: &[u32]) -> Option<&'a [u8]> {
    numbers.iter().zip(1..).try_fold(message, |mut rest, (&wanted, depth)| {
        for _ in 0..FIELDS_MAX {
            match decode_key(&mut rest).ok()? {
                (number, WireType::LengthDelimited) if number == wanted => {
                    let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                    // An enclosing message may continue in the next batch.
                    return rest.get(..length).or((depth < numbers.len()).then_some(rest));
                }
                (_, WireType::StartGroup) => break,
                (number, wire_type) => {
                    skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?
                }
            }
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_are_extracted() {
        assert_eq!(
            request_key("/etcdserverpb.KV/Txn", b"\x0a\x03\x1a\x01c\x12\x05\x12\x03\x0a\x01k"),
            b"k"
        );
        assert_eq!(request_key("/etcdserverpb.KV/Txn", b"\x0a\x03\x1a\x01c"), b"c");
        assert_eq!(request_key("/etcdserverpb.KV/Put", b"\x0a\x09k"), b"");
        assert_eq!(request_key("/etcdserverpb.Auth/Authenticate", b"\x0a\x01u\x12\x01p"), b"");
    }
}
