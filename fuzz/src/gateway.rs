//! The gateway's JSON requests, and protobuf that is printed as JSON. An accepted request must
//! survive a round trip.

use etcd_wire::transcode::{JsonForm, MessageType, from_json, to_json};

const REQUESTS: [(&str, &str); 5] = [
    (
        "RangeRequest",
        r#"{"key":"YQ==","rangeEnd":"_w","limit":"10","revision":3,"sort_order":"DESCEND","keys_only":true,"x":[null]}"#,
    ),
    (
        "TxnRequest",
        r#"{"compare":[{"result":"LESS","target":1,"version":"-2"}],"success":[{"request_txn":{"failure":[{"request_put":{"key":"YQ=="}}]}}]}"#,
    ),
    (
        "WatchRequest",
        r#"{"create_request":{"key":"YQ==","filters":["NOPUT",1],"watch_id":"9223372036854775807"}}"#,
    ),
    (
        "MemberUpdateRequest",
        r#"{"ID":"18446744073709551615","peerURLs":["http://a:1","\u00e9\n"]}"#,
    ),
    (
        "AuthRoleGrantPermissionRequest",
        r#"{"name":"app","perm":{"permType":"READWRITE","key":"YQ=="}}"#,
    ),
];

pub(crate) fn run(data: &[u8]) {
    for (name, _) in REQUESTS {
        let kind = message_type(name);
        let _ = [JsonForm::Gateway, JsonForm::Etcdctl].map(|form| to_json(kind, data, form));
        if let Ok(message) = from_json(kind, data) {
            let json =
                to_json(kind, &message, JsonForm::Gateway).expect("our own protobuf is valid");
            from_json(kind, json.as_bytes()).expect("our own JSON is valid");
        }
    }
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    REQUESTS
        .map(|(name, json)| {
            [json.into(), from_json(message_type(name), json.as_bytes()).expect("a valid request")]
        })
        .concat()
}

fn message_type(name: &str) -> &'static MessageType {
    MessageType::by_name(&format!("etcdserverpb.{name}")).expect("a message of etcd")
}
