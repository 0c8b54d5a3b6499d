//! Non-Raft peer requests and responses: leases in protobuf, checksums and membership in JSON.
//! Decoded values must round-trip.

use etcd_wire::json::{self, Member, PeerHashKvRequest, PeerHashKvResponse, Versions};
use etcd_wire::pb::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use etcd_wire::pb::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

fn check_protobuf<M: Message + Default + PartialEq + Debug>(data: &[u8]) {
    if let Ok(message) = M::decode(data) {
        assert_eq!(M::decode(&message.encode_to_vec()[..]), Ok(message));
    }
}

fn check_json<T: DeserializeOwned + Serialize + PartialEq + Debug>(data: &[u8]) {
    if let Ok(value) = json::from_slice::<T>("fuzz input", data) {
        assert_eq!(
            json::from_slice::<T>("re-encoded value", json::to_string(&value).as_bytes()),
            Ok(value)
        );
    }
}

pub(crate) fn run(data: &[u8]) {
    check_protobuf::<LeaseKeepAliveRequest>(data);
    check_protobuf::<LeaseKeepAliveResponse>(data);
    check_protobuf::<LeaseInternalRequest>(data);
    check_protobuf::<LeaseInternalResponse>(data);
    check_json::<PeerHashKvRequest>(data);
    check_json::<PeerHashKvResponse>(data);
    check_json::<Vec<Member>>(data);
    check_json::<Versions>(data);
}
