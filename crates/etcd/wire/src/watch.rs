//! Converts between etcd's Watch messages and the types of [`keyspace`].

use crate::kv::ResponseHeaderWithoutRevision;
use crate::pb::etcdserverpb as pb;
use crate::pb::mvccpb;
use keyspace::{CreateWatchRequest, KeyChange, KeyValue, WatchEvent, WatchPayload, WatchResponse};
use pb::watch_create_request::FilterType;
use prost::Message;
use prost::encoding::{int64, message};
use std::ops::Range;

/// Number of consecutive revisions whose encoding [`frame_responses`] can reuse.
const REUSED_REVISIONS: usize = 16;

/// Converts a create request. Unknown filters are ignored (v3rpc's FiltersFromRequest).
pub fn watch_request(request: pb::WatchCreateRequest) -> CreateWatchRequest {
    let has = |filter: FilterType| request.filters.contains(&filter.into());
    CreateWatchRequest {
        no_put: has(FilterType::Noput),
        no_delete: has(FilterType::Nodelete),
        key: request.key,
        range_end: request.range_end,
        start_revision: request.start_revision,
        watch_id: request.watch_id,
        prev_kv: request.prev_kv,
        fragment: request.fragment,
        progress_notify: request.progress_notify,
    }
}

/// Builds the watch response that the client gets.
pub fn watch_response(
    header: ResponseHeaderWithoutRevision,
    response: &WatchResponse,
) -> pb::WatchResponse {
    let mut message = pb::WatchResponse {
        header: Some(header.at(response.revision)),
        watch_id: response.watch_id,
        ..Default::default()
    };
    match &response.payload {
        WatchPayload::Created => message.created = true,
        WatchPayload::Rejected(rejection) => {
            message.created = true;
            message.canceled = true;
            message.cancel_reason = rejection.reason().to_owned();
        }
        WatchPayload::Canceled => message.canceled = true,
        WatchPayload::Compacted { compact_revision } => {
            message.canceled = true;
            message.compact_revision = *compact_revision;
        }
        WatchPayload::Events { events, prev_kv, .. } => {
            message.events = events.iter().map(|event| watch_event(event, *prev_kv)).collect();
        }
        WatchPayload::Progress => {}
    }
    message
}

/// Encodes each response as a gRPC message, with its prefix.
///
/// The responses to the watchers of one key differ only in the watch id, so the fields before and
/// after it are encoded once.
pub fn frame_responses(
    header: ResponseHeaderWithoutRevision,
    responses: &[WatchResponse],
) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(responses.iter().map(WatchResponse::weight).sum());
    let mut encoded: [Option<EncodedResponse<'_>>; REUSED_REVISIONS] = Default::default();
    for response in responses {
        // The compression flag, and space for the length.
        bytes.extend_from_slice(&[0; 5]);
        let start = bytes.len();
        match &mut encoded[response.revision as usize % REUSED_REVISIONS] {
            Some(same)
                if same.response.revision == response.revision
                    && same.response.payload == response.payload =>
            {
                bytes.extend_from_within(same.before_id.clone());
                encode_watch_id(response.watch_id, &mut bytes);
                bytes.extend_from_within(same.after_id.clone());
            }
            slot => {
                message::encode(1, &header.at(response.revision), &mut bytes);
                let before_id = start..bytes.len();
                encode_watch_id(response.watch_id, &mut bytes);
                let id_end = bytes.len();
                pb::WatchResponse { header: None, watch_id: 0, ..watch_response(header, response) }
                    .encode_raw(&mut bytes);
                *slot =
                    Some(EncodedResponse { response, before_id, after_id: id_end..bytes.len() });
            }
        }
        let length = (bytes.len() - start) as u32;
        bytes[start - 4..start].copy_from_slice(&length.to_be_bytes());
    }
    bytes
}

/// The positions of a response's fields in the output.
struct EncodedResponse<'a> {
    response: &'a WatchResponse,
    before_id: Range<usize>,
    after_id: Range<usize>,
}

fn encode_watch_id(id: i64, bytes: &mut Vec<u8>) {
    if id != 0 {
        int64::encode(2, &id, bytes);
    }
}

fn watch_event(event: &WatchEvent, prev_kv: bool) -> mvccpb::Event {
    let (kind, kv) = match &event.change {
        KeyChange::Put(kv) => (mvccpb::event::EventType::Put, kv.clone()),
        // A delete event carries only the key and the revision.
        KeyChange::Delete { key } => {
            let kv = KeyValue {
                key: key.clone(),
                mod_revision: event.revision.main,
                ..KeyValue::default()
            };
            (mvccpb::event::EventType::Delete, kv)
        }
    };
    let previous = if prev_kv { event.prev_kv.clone() } else { None };
    mvccpb::Event { r#type: kind.into(), kv: Some(kv.into()), prev_kv: previous.map(Into::into) }
}

/// Splits a response into fragments smaller than `limit`, each with at least one event. All but the
/// last have `fragment` set (v3rpc's sendFragments).
pub fn fragments(
    response: pb::WatchResponse,
    limit: usize,
) -> impl Iterator<Item = pb::WatchResponse> + Send + use<> {
    let is_unfragmented = response.events.len() < 2 || response.encoded_len() < limit;
    let head = pb::WatchResponse { events: Vec::new(), fragment: true, ..response.clone() };
    let mut rest = Some(response);
    std::iter::from_fn(move || {
        let mut response = rest.take()?;
        if is_unfragmented {
            return Some(response);
        }
        let mut size = head.encoded_len();
        let mut count = 0;
        for event in &response.events {
            size += message::encoded_len(11, event);
            if count > 0 && size >= limit {
                break;
            }
            count += 1;
        }
        let remaining = response.events.split_off(count);
        let fragment = pb::WatchResponse { events: response.events, ..head.clone() };
        if remaining.is_empty() {
            return Some(pb::WatchResponse { fragment: false, ..fragment });
        }
        rest = Some(pb::WatchResponse { events: remaining, ..head.clone() });
        Some(fragment)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use keyspace::{Revision, WatchRejection};
    use std::sync::Arc;

    fn put(revision: i64, value: &'static str) -> Arc<WatchEvent> {
        let kv = KeyValue {
            key: Bytes::from_static(b"k"),
            value: Bytes::from_static(value.as_bytes()),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            lease: 0,
        };
        Arc::new(WatchEvent {
            revision: Revision::new(revision, 0),
            change: KeyChange::Put(kv.clone()),
            prev_kv: Some(kv),
        })
    }

    fn response(payload: WatchPayload) -> pb::WatchResponse {
        let header = ResponseHeaderWithoutRevision { cluster_id: 1, member_id: 2, raft_term: 3 };
        watch_response(header, &WatchResponse { watch_id: 4, revision: 5, payload })
    }

    #[test]
    fn response_fields_match_go() {
        let created = response(WatchPayload::Created);
        assert_eq!((created.created, created.canceled, created.watch_id), (true, false, 4));
        assert_eq!(created.header.unwrap().revision, 5);
        let rejected = response(WatchPayload::Rejected(WatchRejection::EmptyRange));
        assert_eq!(
            (rejected.created, rejected.canceled, &rejected.cancel_reason[..]),
            (true, true, "mvcc: watcher range is empty")
        );
        let compacted = response(WatchPayload::Compacted { compact_revision: 9 });
        assert_eq!(
            (compacted.canceled, compacted.compact_revision, &compacted.cancel_reason[..]),
            (true, 9, "")
        );
        let canceled = response(WatchPayload::Canceled);
        assert_eq!((canceled.canceled, canceled.compact_revision), (true, 0));
        assert_eq!(
            response(WatchPayload::Progress),
            pb::WatchResponse { header: canceled.header, watch_id: 4, ..Default::default() }
        );
    }

    #[test]
    fn delete_event_has_key_revision_and_optional_prev_kv() {
        let change = KeyChange::Delete { key: Bytes::from_static(b"k") };
        let delete = Arc::new(WatchEvent {
            revision: Revision::new(7, 0),
            change,
            prev_kv: put(5, "v").prev_kv.clone(),
        });
        let events = response(WatchPayload::Events {
            events: vec![delete.clone()],
            prev_kv: true,
            fragment: false,
        })
        .events;
        assert_eq!(events[0].r#type(), mvccpb::event::EventType::Delete);
        assert_eq!(events[0].kv.as_ref().map(|kv| (kv.mod_revision, kv.version)), Some((7, 0)));
        assert_eq!(events[0].prev_kv.as_ref().map(|kv| kv.mod_revision), Some(5));
        let events = response(WatchPayload::Events {
            events: vec![delete],
            prev_kv: false,
            fragment: false,
        })
        .events;
        assert_eq!(events[0].prev_kv, None);
    }

    #[test]
    fn fragments_respect_limit_and_preserve_events() {
        let events: Vec<_> = (0..10).map(|revision| put(revision, "0123456789")).collect();
        let original = response(WatchPayload::Events { events, prev_kv: false, fragment: true });
        let size = original.encoded_len();
        assert_eq!(
            fragments(original.clone(), size + 1).collect::<Vec<_>>(),
            vec![original.clone()]
        );
        for limit in [1, 40, 60, 100, size] {
            let parts: Vec<_> = fragments(original.clone(), limit).collect();
            assert!(parts.len() > 1);
            let (last, others) = parts.split_last().unwrap();
            assert!(!last.fragment && others.iter().all(|part| part.fragment));
            assert!(parts.iter().all(|part| part.events.len() == 1 || part.encoded_len() < limit));
            let events: Vec<_> = parts.iter().flat_map(|part| part.events.clone()).collect();
            assert_eq!(events, original.events);
            // No fragment could have fit another event.
            for pair in parts.windows(2) {
                let more = pb::WatchResponse {
                    events: [&pair[0].events[..], &pair[1].events[..1]].concat(),
                    ..pair[0].clone()
                };
                assert!(more.encoded_len() >= limit);
            }
        }
    }

    #[test]
    fn reused_encodings_equal_separate_ones() {
        let header = ResponseHeaderWithoutRevision { cluster_id: 1, member_id: 2, raft_term: 3 };
        let events = |value, prev_kv| WatchPayload::Events {
            events: vec![put(5, value)],
            prev_kv,
            fragment: false,
        };
        let mut responses = Vec::new();
        for payload in [
            events("a", false),
            events("a", true),
            events("b", true),
            WatchPayload::Progress,
            WatchPayload::Created,
        ] {
            for (watch_id, revision) in [
                (0, 5),
                (0, 6),
                (300, 5),
                (-1, 6),
                (1, 5 + REUSED_REVISIONS as i64),
                (2, 5),
                (0, 5),
            ] {
                responses.push(WatchResponse { watch_id, revision, payload: payload.clone() });
            }
        }
        let separate = responses.iter().flat_map(|response| {
            let message = watch_response(header, response).encode_to_vec();
            [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
        });
        assert_eq!(frame_responses(header, &responses), separate.collect::<Vec<_>>());
    }

    #[test]
    fn unknown_filters_are_ignored() {
        let request =
            watch_request(pb::WatchCreateRequest { filters: vec![7, 1], ..Default::default() });
        assert!(!request.no_put && request.no_delete);
    }
}
