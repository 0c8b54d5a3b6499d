//! Watch clients that switch between members and resume from their last revision.

use crate::etcd::under_load::chaos::scene::{Chance, Scene};
use crate::etcd::under_load::chaos::watched::{Heard, Watched};
use crate::etcd::under_load::chaos::wire::{self, Failure, Outgoing};
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_create_request::FilterType;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use etcd_wire::pb::mvccpb::event::EventType;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// Timeout for opening a watch stream.
const PATIENCE: Duration = Duration::from_secs(3);
/// Maximum number of consecutive 500 ms idle periods before switching members.
const SILENCES: u32 = 6;

enum End {
    /// The watcher reached the final revision.
    Complete,
    /// The stream failed, or the watcher is due to switch members.
    Over,
    /// The next revision was compacted. Holds the compact revision.
    Compacted(i64),
}

/// Watches from `history.start` to the final revision. `is_audit` marks the audit watcher, which covers all keys and holds back
/// the compactor.
pub async fn watcher(number: u32, mut watched: Watched, audits: bool, scene: Arc<Scene>) {
    let mut chance = Chance::new(scene.seed, (2 << 32) + u64::from(number));
    let mut next = watched.start;
    let mut response = 0;
    for member in number as usize.. {
        match listen(member, &mut watched, &mut next, &mut response, audits, &mut chance, &scene).await {
            End::Complete => break,
            End::Over => {}
            End::Compacted(to) => {
                if to <= next {
                    scene.wrong(format!("watcher {} requested revision {next}, but was canceled with compact revision {to}", watched.name));
                }
                watched.heard.push(Heard::Jump { to });
                next = next.max(to);
            }
        }
        watched.resumed += 1;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    scene.record().watched.push(watched);
}

async fn listen(
    member: usize,
    watched: &mut Watched,
    next: &mut i64,
    count: &mut u32,
    audits: bool,
    chance: &mut Chance,
    scene: &Scene,
) -> End {
    let (requests, outgoing) = mpsc::channel(8);
    let request = |union| WatchRequest { request_union: Some(union) };
    let create = RequestUnion::CreateRequest(create(watched, *next));
    requests.send(request(create)).await.expect("queue create request");
    let mut client = WatchClient::new(scene.channel(member)).max_decoding_message_size(usize::MAX);
    let Ok(Ok(answer)) = tokio::time::timeout(PATIENCE, client.watch(Outgoing(outgoing))).await else { return End::Over };
    let mut stream = answer.into_inner();
    // Stay on this member for a random duration.
    let stay = if audits { 10_000 } else { 4_000 };
    let leave = tokio::time::Instant::now() + Duration::from_millis(200 + chance.below(stay));
    let mut silent = 0;
    loop {
        let last = scene.last.load(Ordering::SeqCst);
        if last != 0 && *next > last {
            watched.end = last;
            return End::Complete;
        }
        if last == 0 && tokio::time::Instant::now() > leave {
            return End::Over;
        }
        let said = match tokio::time::timeout(Duration::from_millis(500), stream.message()).await {
            Ok(Ok(Some(said))) => said,
            Ok(_) => return End::Over,
            Err(_) => {
                // Request progress to distinguish an idle stream from a partitioned member.
                silent += 1;
                let asked = requests.try_send(request(RequestUnion::ProgressRequest(WatchProgressRequest {})));
                if asked.is_err() || silent > SILENCES {
                    return End::Over;
                }
                continue;
            }
        };
        silent = 0;
        *count += 1;
        if said.compact_revision > 0 {
            return End::Compacted(said.compact_revision);
        }
        if said.canceled {
            return End::Over;
        }
        if let Err(Failure::Garbled(what)) = take(&said, watched, next, *count, scene) {
            scene.wrong(format!("watcher {}: {what}", watched.name));
        }
        if audits {
            scene.audited.store(*next - 1, Ordering::SeqCst);
        }
        if chance.one_in(500) {
            let _ = requests.try_send(request(RequestUnion::ProgressRequest(WatchProgressRequest {})));
        }
    }
}

fn create(watched: &Watched, start: i64) -> WatchCreateRequest {
    let mut filters = Vec::new();
    if !watched.puts {
        filters.push(FilterType::Noput.into());
    }
    if !watched.deletes {
        filters.push(FilterType::Nodelete.into());
    }
    WatchCreateRequest {
        key: wire::key_text(watched.from).into(),
        range_end: wire::key_text(watched.to).into(),
        start_revision: start,
        prev_kv: watched.before,
        filters,
        ..WatchCreateRequest::default()
    }
}

/// Records a response's events and advances `next`.
fn take(said: &WatchResponse, watched: &mut Watched, next: &mut i64, response: u32, scene: &Scene) -> Result<(), Failure> {
    let at = scene.now();
    for event in &said.events {
        let kv = event.kv.as_ref().ok_or_else(|| Failure::Garbled("event without a key".to_owned()))?;
        let (key, now) = match event.r#type() {
            EventType::Put => wire::held(kv).map(|(key, held)| (key, Some(held)))?,
            EventType::Delete => (wire::key_of(&kv.key)?, None),
        };
        let before = event.prev_kv.as_ref().map(wire::held).transpose()?.map(|(_, held)| held);
        watched.heard.push(Heard::Event { revision: kv.mod_revision, key, now, before, at, response });
        *next = (*next).max(kv.mod_revision + 1);
    }
    let header = said.header.as_ref().map_or(0, |header| header.revision);
    // Requested progress notifications have watch id -1, and periodic ones have the watcher's id. Both guarantee that all earlier
    // events were delivered.
    if said.events.is_empty() && !said.created && header > 0 {
        watched.heard.push(Heard::Bookmark { revision: header });
        *next = (*next).max(header + 1);
    }
    Ok(())
}
