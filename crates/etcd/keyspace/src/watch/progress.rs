//! Progress notifications, which report the current revision to idle watchers.
//!
//! ```text
//!   stream opened ──── interval ────▶ tick ──── interval ────▶ tick …
//!                         │                        │
//!                      no event: notify         event: skip
//! ```

use super::WatchDispatcher;
use super::response::{INVALID_WATCH_ID, WatchPayload, WatchResponse};
use super::stream::StreamId;
use super::watcher::SyncState;
use alloc::vec::Vec;
use consensus::Instant;

impl WatchDispatcher {
    /// Handles a client's progress request. Responds only if the stream has watchers, all are
    /// synced, and the buffer is not full. Otherwise the client may retry, as with etcd
    /// (watchableStore's progressAll).
    pub fn request_progress(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        let starts_in_future = |slot: &u32| self.watchers[*slot].start_revision > self.head;
        if stream.watchers.is_empty()
            || stream.has_unsynced()
            || self.is_full(id)
            || stream.watchers.values().any(starts_in_future)
        {
            return;
        }
        self.send(
            id,
            WatchResponse {
                watch_id: INVALID_WATCH_ID,
                revision: self.head,
                payload: WatchPayload::Progress,
            },
        );
    }

    /// Notifies the idle watchers of the streams that are due.
    pub(super) fn notify_progress(&mut self, now: Instant) {
        while let Some(&(at, id)) = self.progress_timers.first()
            && at <= now
        {
            self.progress_timers.pop_first();
            let full = self.is_full(id);
            let stream = self.streams.get_mut(&id).expect("closed streams have no timer");
            let next = stream.tick_after(now);
            stream.next_tick = Some(next);
            let slots: Vec<u32> = stream.watchers.values().copied().collect();
            self.progress_timers.insert((next, id));

            for slot in slots {
                let watcher = &mut self.watchers[slot];
                if !watcher.progress_notify {
                    continue;
                }
                let idle = core::mem::replace(&mut watcher.idle, true);
                if idle
                    && watcher.state == SyncState::Synced
                    && watcher.start_revision <= self.head
                    && !full
                {
                    let response = WatchResponse {
                        watch_id: watcher.id,
                        revision: self.head,
                        payload: WatchPayload::Progress,
                    };
                    self.send(id, response);
                }
            }
        }
    }

    /// Registers a watcher for progress notifications, starting the stream's timer if needed.
    pub(super) fn subscribe_progress(&mut self, now: Instant, id: StreamId) {
        let stream = self.stream_mut(id);
        stream.progress_watchers += 1;
        if stream.next_tick.is_none() {
            let next = stream.tick_after(now);
            stream.next_tick = Some(next);
            self.progress_timers.insert((next, id));
        }
    }

    /// Unregisters a watcher, stopping the stream's timer if it was the last.
    pub(super) fn unsubscribe_progress(&mut self, id: StreamId) {
        let stream = self.stream_mut(id);
        stream.progress_watchers -= 1;
        if stream.progress_watchers == 0
            && let Some(tick) = stream.next_tick.take()
        {
            self.progress_timers.remove(&(tick, id));
        }
    }
}
