//! Watch clients that switch between members and resume from their last revision.

use super::context::Context;
use super::holders::FIRST_KEY;
use super::wire::{self, Failure, Namespace, RequestStream};
use crate::harness::history::keyspace::AUDIT;
use crate::harness::history::keyspace::leases::Deletion;
use crate::harness::history::keyspace::watches::{Notification, WatchHistory};
use consensus::Rng;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_create_request::FilterType;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use etcd_wire::pb::mvccpb::event::EventType;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// Timeout for opening a watch stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of consecutive 500 ms idle periods before switching members.
const IDLE_PERIODS_MAX: u32 = 6;

enum StreamEnd {
    /// The watcher reached the final revision.
    Complete,
    /// The stream failed, or the watcher is due to switch members.
    Reconnect,
    /// The next revision was compacted. Holds the compact revision.
    Compacted(i64),
}

/// Watches from `history.start` to the final revision. The audit watcher covers the keys of all
/// workloads, and holds back compactions.
pub async fn watcher(number: u32, mut history: WatchHistory, context: Arc<Context>) {
    let mut rng = context.rng((2 << 32) + u64::from(number));
    let mut next = history.start;
    let mut response = 0;
    for member in number as usize.. {
        match run_stream(member, &mut history, &mut next, &mut response, &mut rng, &context).await {
            StreamEnd::Complete => break,
            StreamEnd::Reconnect => {}
            StreamEnd::Compacted(to) => {
                if to <= next {
                    context.report_violation(format!(
                        "watcher {} requested revision {next}, but was canceled with compact \
                         revision {to}",
                        history.name
                    ));
                }
                history.notifications.push(Notification::Compacted { to });
                next = next.max(to);
            }
        }
        history.resumed += 1;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    context.record().watches.push(history);
}

async fn run_stream(
    member: usize,
    history: &mut WatchHistory,
    next: &mut i64,
    count: &mut u32,
    rng: &mut Rng,
    context: &Context,
) -> StreamEnd {
    let is_audit = history.name == AUDIT;
    let (requests, outgoing) = mpsc::channel(8);
    let request = |union| WatchRequest { request_union: Some(union) };
    let create = RequestUnion::CreateRequest(create(context.namespace, history, *next));
    requests.send(request(create)).await.expect("queue create request");
    let mut client =
        WatchClient::new(context.channel(member)).max_decoding_message_size(usize::MAX);
    let Ok(Ok(response)) =
        tokio::time::timeout(OPEN_TIMEOUT, client.watch(RequestStream(outgoing))).await
    else {
        return StreamEnd::Reconnect;
    };
    let mut stream = response.into_inner();
    // Stay on this member for a random duration.
    let stay_ms = if is_audit { 10_000 } else { 4_000 };
    let switch_at = tokio::time::Instant::now() + Duration::from_millis(200 + rng.below(stay_ms));
    let mut idle_periods = 0;
    loop {
        let last = context.final_revision.load(Ordering::SeqCst);
        if last != 0 && *next > last {
            history.end = last;
            return StreamEnd::Complete;
        }
        if last == 0 && tokio::time::Instant::now() > switch_at {
            return StreamEnd::Reconnect;
        }
        let message = match tokio::time::timeout(Duration::from_millis(500), stream.message()).await
        {
            Ok(Ok(Some(message))) => message,
            Ok(_) => return StreamEnd::Reconnect,
            Err(_) => {
                // Request progress to distinguish an idle stream from a partitioned member.
                idle_periods += 1;
                let sent = requests
                    .try_send(request(RequestUnion::ProgressRequest(WatchProgressRequest {})));
                if sent.is_err() || idle_periods > IDLE_PERIODS_MAX {
                    return StreamEnd::Reconnect;
                }
                continue;
            }
        };
        idle_periods = 0;
        *count += 1;
        if message.compact_revision > 0 {
            return StreamEnd::Compacted(message.compact_revision);
        }
        if message.canceled {
            return StreamEnd::Reconnect;
        }
        if let Err(Failure::Malformed(reason)) =
            record_response(&message, history, next, *count, context)
        {
            context.report_violation(format!("watcher {}: {reason}", history.name));
        }
        if is_audit {
            context.compactions.set_revision_max(*next - 1);
        }
        if rng.one_in(1, 500) {
            let _ =
                requests.try_send(request(RequestUnion::ProgressRequest(WatchProgressRequest {})));
        }
    }
}

fn create(namespace: Namespace, history: &WatchHistory, start: i64) -> WatchCreateRequest {
    let mut filters = Vec::new();
    if !history.puts {
        filters.push(FilterType::Noput.into());
    }
    if !history.deletes {
        filters.push(FilterType::Nodelete.into());
    }
    let bound = |key| if history.name == AUDIT { vec![0] } else { namespace.encode(key) };
    WatchCreateRequest {
        key: bound(history.from).into(),
        range_end: bound(history.to).into(),
        start_revision: start,
        prev_kv: history.prev_kv,
        filters,
        ..WatchCreateRequest::default()
    }
}

/// Records a response's events and advances `next`.
fn record_response(
    message: &WatchResponse,
    history: &mut WatchHistory,
    next: &mut i64,
    response: u32,
    context: &Context,
) -> Result<(), Failure> {
    let at = context.now();
    let namespace = context.namespace;
    for event in &message.events {
        let kv = event
            .kv
            .as_ref()
            .ok_or_else(|| Failure::Malformed("event without a key".to_owned()))?;
        *next = (*next).max(kv.mod_revision + 1);
        if history.name == AUDIT && !namespace.contains(&kv.key) {
            history.notifications.push(Notification::Foreign { revision: kv.mod_revision });
            continue;
        }

        let (key, current) = match event.r#type() {
            EventType::Put => wire::entry(namespace, kv).map(|(key, entry)| (key, Some(entry)))?,
            EventType::Delete => (namespace.decode(&kv.key)?, None),
        };
        let previous = event
            .prev_kv
            .as_ref()
            .map(|kv| wire::entry(namespace, kv))
            .transpose()?
            .map(|(_, entry)| entry);
        history.notifications.push(Notification::Event {
            revision: kv.mod_revision,
            key,
            current,
            previous,
            at,
            response,
        });
        if current.is_none() && key >= FIRST_KEY {
            let term = message.header.as_ref().map_or(0, |header| header.raft_term);
            context.record().deletions.entry(key).or_insert(Deletion { at, term });
        }
    }
    let header = message.header.as_ref().map_or(0, |header| header.revision);
    // Requested progress notifications have watch id -1, and periodic ones have the watcher's id.
    // Both guarantee that all earlier events were delivered.
    if message.events.is_empty() && !message.created && header > 0 {
        history.notifications.push(Notification::Bookmark { revision: header });
        *next = (*next).max(header + 1);
    }
    Ok(())
}
