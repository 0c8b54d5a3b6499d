//! The member's watches and pending watch stream requests.

use crate::{DataFileId, HousekeepingEffect, HousekeepingExecutor};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Instant;
use keyspace::{CreateWatchRequest, Keyspace, Page, PageRequest, StreamId, ValueStore, WatchDispatcher, WatchRefusal};

/// A request from a client's watch stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchStreamRequest {
    /// The stream was opened.
    Open,
    /// Create a watch. Yields one [`HousekeepingEffect::Reply`].
    Create(CreateWatchRequest),
    /// Like `Create`, but first checks that the user may read the keys.
    CreateFor {
        /// The user name, or empty if unauthenticated.
        user: Bytes,
        /// The auth revision of the caller's token: 0 if unauthenticated, `None` if the user was just looked up by name.
        revision: Option<u64>,
        /// The watch to create.
        request: CreateWatchRequest,
    },
    /// Reject a create request. Yields one reply with the reason.
    Refuse(WatchRefusal),
    /// Cancel a watch. Yields one reply.
    Cancel(i64),
    /// Request the progress of all watches on the stream. Yields one reply.
    Progress,
    /// The client has consumed this number of bytes.
    Took(usize),
    /// The stream was closed.
    Close,
}

#[derive(Debug)]
pub(crate) struct Watchers {
    watches: WatchDispatcher,
    requests: Vec<(StreamId, WatchStreamRequest)>,
    /// A completed page read. `Some(None)` means that its data file has been replaced.
    page: Option<Option<Page>>,
    /// Effects buffered in this iteration.
    told: Vec<HousekeepingEffect>,
    want: Option<PageRequest>,
}

impl Watchers {
    pub(crate) fn new(watches: WatchDispatcher) -> Watchers {
        Watchers { watches, requests: Vec::new(), page: None, told: Vec::new(), want: None }
    }

    pub(crate) fn watches(&self) -> &WatchDispatcher {
        &self.watches
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.watches.deadline()
    }

    pub(crate) fn on_request(&mut self, stream: StreamId, request: WatchStreamRequest) {
        self.requests.push((stream, request));
    }

    pub(crate) fn on_page(&mut self, page: Option<Page>) {
        self.page = Some(page);
    }

    /// Processes newly applied events and queued requests. Responses are buffered until [`Watchers::emit_effects`].
    pub(crate) fn turn<V: ValueStore>(&mut self, now: Instant, machine: &Keyspace<V>) {
        self.watches.advance(now, machine);
        match self.page.take() {
            Some(Some(page)) => self.watches.supply(machine, page),
            Some(None) => self.watches.unread(),
            None => {}
        }
        self.collect();
        for (stream, request) in core::mem::take(&mut self.requests) {
            self.take(now, machine, stream, request);
        }
        self.want = self.watches.replay(machine);
        self.collect();
    }

    fn take<V: ValueStore>(&mut self, now: Instant, machine: &Keyspace<V>, stream: StreamId, request: WatchStreamRequest) {
        match request {
            WatchStreamRequest::Open => return self.watches.open(now, stream),
            WatchStreamRequest::Took(bytes) => return self.watches.took(stream, bytes),
            WatchStreamRequest::Close => return self.watches.close(stream),
            WatchStreamRequest::Create(request) => self.watches.create(now, stream, request),
            WatchStreamRequest::CreateFor { user, revision, request } => {
                match machine.judge_watch(&user, revision, &request.key, &request.range_end) {
                    Ok(()) => self.watches.create(now, stream, request),
                    Err(why) => self.watches.refuse(stream, WatchRefusal::Auth(why)),
                }
            }
            WatchStreamRequest::Refuse(why) => self.watches.refuse(stream, why),
            WatchStreamRequest::Cancel(id) => self.watches.cancel(stream, id),
            WatchStreamRequest::Progress => self.watches.request_progress(stream),
        }
        // These requests produce either one immediate response or none.
        let answer = self.watches.responses().next().map(|(_, response)| response);
        self.told.push(HousekeepingEffect::Reply(stream, answer));
    }

    fn collect(&mut self) {
        self.told.extend(self.watches.responses().map(|(stream, response)| HousekeepingEffect::Tell(stream, response)));
    }

    pub(crate) fn hand_out<V: ValueStore>(
        &mut self,
        file: DataFileId,
        machine: &Keyspace<V>,
        driver: &mut impl HousekeepingExecutor<V>,
    ) {
        if let Some(want) = self.want.take() {
            driver.carry_out(machine, HousekeepingEffect::Read(file, want));
        }
        for task in self.told.drain(..) {
            driver.carry_out(machine, task);
        }
    }
}
