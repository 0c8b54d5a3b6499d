//! Encodes [`Command::SkipRevisions`], an extension. Go etcd ignores its field, and sees a request
//! that lists the alarms.

use crate::pb::etcdserverpb::{AlarmRequest, InternalRaftRequest, RequestHeader};
use bytes::Bytes;
use keyspace::Command;
use prost::Message;

/// The additional field of an InternalRaftRequest.
#[derive(Message)]
struct Extension {
    #[prost(int64, optional, tag = "7100")]
    skip_to: Option<i64>,
}

pub(super) fn encode(id: u64, to: i64) -> Bytes {
    let header = Some(RequestHeader { id, ..RequestHeader::default() });
    let request = InternalRaftRequest {
        header,
        alarm: Some(AlarmRequest::default()),
        ..InternalRaftRequest::default()
    };
    // Concatenated messages parse as one.
    [request.encode_to_vec(), Extension { skip_to: Some(to) }.encode_to_vec()].concat().into()
}

/// Returns the command if `data`, which has parsed as `request`, has the extension.
pub(super) fn decode(request: &InternalRaftRequest, data: &[u8]) -> Option<Command> {
    request.alarm.as_ref()?;
    Some(Command::SkipRevisions { to: Extension::decode(data).ok()?.skip_to? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;
    use consensus::EntryKind;

    #[test]
    fn other_implementations_see_a_list_of_alarms() {
        let command = Command::SkipRevisions { to: 1 << 50 };
        let data = codec::encode(7, &command);
        assert_eq!(codec::decode_data(EntryKind::Command, &data).unwrap().command, Some(command));

        let known_fields = InternalRaftRequest::decode(data).unwrap().encode_to_vec().into();
        let decoded = codec::decode_data(EntryKind::Command, &known_fields).unwrap();
        assert!(
            matches!(decoded.command, Some(Command::Alarm(request)) if request.action == keyspace::AlarmAction::Get)
        );
    }
}
