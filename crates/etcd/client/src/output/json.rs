//! JSON as Go encodes protobuf structs: `.proto` field names, numbers unquoted, bytes in base64,
//! default values omitted.

use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::transcode::{JsonForm, MessageType, to_json};
use prost::Message;

/// A response message of the etcd API.
pub(crate) trait Response: Message + Sized {
    /// The name in the `etcdserverpb` package.
    const NAME: &str;

    fn header(&self) -> pb::ResponseHeader;
}

macro_rules! responses {
    ($type:ident = $name:expr) => {
        impl Response for pb::$type {
            const NAME: &str = $name;

            fn header(&self) -> pb::ResponseHeader {
                self.header.unwrap_or_default()
            }
        }
    };
    ($($type:ident)*) => { $(responses!($type = stringify!($type));)* };
}

responses!(HashKvResponse = "HashKVResponse");
responses! {
    RangeResponse PutResponse DeleteRangeResponse TxnResponse CompactionResponse WatchResponse
    LeaseGrantResponse LeaseRevokeResponse LeaseKeepAliveResponse LeaseTimeToLiveResponse LeaseLeasesResponse
    MemberListResponse MemberAddResponse MemberRemoveResponse MemberUpdateResponse MemberPromoteResponse
    DowngradeResponse
    AlarmResponse StatusResponse MoveLeaderResponse AuthEnableResponse AuthDisableResponse AuthStatusResponse
    AuthUserAddResponse AuthUserDeleteResponse AuthUserGetResponse AuthUserListResponse AuthUserChangePasswordResponse
    AuthUserGrantRoleResponse AuthUserRevokeRoleResponse AuthRoleAddResponse AuthRoleDeleteResponse AuthRoleGetResponse
    AuthRoleListResponse AuthRoleGrantPermissionResponse AuthRoleRevokePermissionResponse
}

pub(super) fn message(full_name: &str, message: &impl Message) -> String {
    let descriptor = MessageType::by_name(full_name)
        .unwrap_or_else(|| panic!("unknown message type {full_name}"));
    to_json(descriptor, &message.encode_to_vec(), JsonForm::Etcdctl)
        .expect("prost produces valid protobuf")
}

pub(super) fn response<R: Response>(response: &R) -> String {
    message(&format!("etcdserverpb.{}", R::NAME), response)
}

pub(super) fn header(response: &impl Response) -> String {
    message("etcdserverpb.ResponseHeader", &response.header())
}

/// Encodes a clientv3 struct that embeds the response header: the header's fields, followed by
/// `fields`.
pub(super) fn with_embedded_header(response: &impl Response, fields: &str) -> String {
    match header(response).trim_matches(['{', '}']) {
        "" => format!("{{{fields}}}"),
        header => format!("{{{header},{fields}}}"),
    }
}

pub(super) fn string(text: impl AsRef<str>) -> String {
    etcd_wire::json::to_string(&text.as_ref())
}

pub(super) fn array<T>(items: impl IntoIterator<Item = T>, encode: impl Fn(T) -> String) -> String {
    format!("[{}]", items.into_iter().map(encode).collect::<Vec<_>>().join(","))
}

pub(super) fn sort_keys(json: &str) -> String {
    serde_json::from_str::<serde_json::Value>(json)
        .expect("the printer produces valid JSON")
        .to_string()
}
