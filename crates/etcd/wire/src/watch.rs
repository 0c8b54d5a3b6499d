//! Converts between etcd's Watch messages and the types of [`keyspace`].

mod encode;

pub use encode::{EventMessage, EventWriter, ResponseEncoder};

use crate::kv::ResponseHeaderWithoutRevision;
use crate::pb::etcdserverpb as pb;
use keyspace::{CreateWatchRequest, WatchPayload, WatchResponse};
use pb::watch_create_request::FilterType;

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

/// Builds the watch response that the client gets, without its events. [`ResponseEncoder`] adds
/// them.
pub fn response_head(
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
        WatchPayload::Events { .. }
        | WatchPayload::LargeRevision { .. }
        | WatchPayload::Progress => {}
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;
    use keyspace::WatchRejection;

    fn response(payload: WatchPayload) -> pb::WatchResponse {
        let header = ResponseHeaderWithoutRevision { cluster_id: 1, member_id: 2, raft_term: 3 };
        response_head(header, &WatchResponse { watch_id: 4, revision: 5, payload })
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
    fn unknown_filters_are_ignored() {
        let request =
            watch_request(pb::WatchCreateRequest { filters: vec![7, 1], ..Default::default() });
        assert!(!request.no_put && request.no_delete);
    }
}
