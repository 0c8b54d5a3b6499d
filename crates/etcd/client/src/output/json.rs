//! Go's JSON of protobuf messages: fields by their names in the .proto files, numbers as numbers, bytes in base64, and nothing of what
//! has its default value.

use etcd_wire::transcode::{JsonForm, MessageType, to_json};
use prost::Message;

/// A message as an object. `name` is the message's, in its package.
pub(in super::super) fn object<M: Message>(name: &str, message: &M) -> String {
    let kind = MessageType::named(name).unwrap_or_else(|| panic!("etcd has no message {name}"));
    to_json(kind, &message.encode_to_vec(), JsonForm::Etcdctl).expect("it is what was encoded")
}

/// The same without its braces: Go's structs often hold a header's fields as their own.
pub(in super::super) fn inlined<M: Message>(name: &str, message: &M) -> String {
    let object = object(name, message);
    object[1..object.len() - 1].to_owned()
}

/// Text as Go writes it.
pub(in super::super) fn text(text: &str) -> String {
    etcd_wire::json::to_string(&text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_wire::pb::etcdserverpb::response_op::Response;
    use etcd_wire::pb::etcdserverpb::{PutResponse, ResponseHeader, ResponseOp, TxnResponse};

    #[test]
    fn a_message_is_written_as_go_writes_it() {
        let header = ResponseHeader { cluster_id: u64::MAX, revision: 2, ..Default::default() };
        let put = ResponseOp { response: Some(Response::ResponsePut(PutResponse::default())) };
        let answer = TxnResponse { header: Some(header), succeeded: true, responses: vec![put] };
        assert_eq!(
            object("etcdserverpb.TxnResponse", &answer),
            r#"{"header":{"cluster_id":18446744073709551615,"revision":2},"succeeded":true,"responses":[{"Response":{"response_put":{}}}]}"#
        );
    }
}
