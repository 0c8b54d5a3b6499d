//! The member's watches and pending watch stream requests.

use crate::{DataFileId, HousekeepingEffect, HousekeepingExecutor};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Instant;
use keyspace::{
    CreateWatchRequest, Keyspace, Page, PageRequest, StreamId, ValueStore, WatchDispatcher,
    WatchRejection,
};

/// A request from a client's watch stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchStreamRequest {
    /// The stream was opened.
    Open,
    /// Create a watch. Yields one [`HousekeepingEffect::Reply`].
    Create(CreateWatchRequest),
    /// Like `Create`, but first checks that the user may read the keys.
    CreateAsUser {
        /// The user name, or empty if unauthenticated.
        user: Bytes,
        /// The auth revision of the caller's token: 0 if unauthenticated, `None` if the user was
        /// just looked up by name.
        revision: Option<u64>,
        /// The watch to create.
        request: CreateWatchRequest,
    },
    /// Reject a create request. Yields one reply with the reason.
    Reject(WatchRejection),
    /// Cancel a watch. Yields one reply.
    Cancel(i64),
    /// Request the progress of all watches on the stream. Yields one reply.
    Progress,
    /// The client has consumed this number of bytes.
    Consumed(usize),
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
    effects: Vec<HousekeepingEffect>,
    page_request: Option<PageRequest>,
}

impl Watchers {
    pub(crate) fn new(watches: WatchDispatcher) -> Watchers {
        Watchers {
            watches,
            requests: Vec::new(),
            page: None,
            effects: Vec::new(),
            page_request: None,
        }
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

    pub(crate) fn on_consumed(&mut self, stream: StreamId, bytes: usize) {
        self.watches.release(stream, bytes);
    }

    pub(crate) fn on_page(&mut self, page: Option<Page>) {
        self.page = Some(page);
    }

    /// Processes newly applied events and queued requests. Responses are buffered until
    /// [`Watchers::emit_effects`].
    pub(crate) fn run_iteration<V: ValueStore>(&mut self, now: Instant, machine: &Keyspace<V>) {
        self.watches.advance(now, machine);
        match self.page.take() {
            Some(Some(page)) => self.watches.on_page_read(machine, page),
            Some(None) => self.watches.on_page_failed(),
            None => {}
        }
        self.collect_responses();
        for (stream, request) in core::mem::take(&mut self.requests) {
            self.handle_request(now, machine, stream, request);
        }
        self.page_request = self.watches.replay(machine);
        self.collect_responses();
    }

    fn handle_request<V: ValueStore>(
        &mut self,
        now: Instant,
        machine: &Keyspace<V>,
        stream: StreamId,
        request: WatchStreamRequest,
    ) {
        match request {
            WatchStreamRequest::Open => return self.watches.open(now, stream),
            WatchStreamRequest::Consumed(bytes) => return self.on_consumed(stream, bytes),
            WatchStreamRequest::Close => return self.watches.close(stream),
            WatchStreamRequest::Create(request) => self.watches.create(now, stream, request),
            WatchStreamRequest::CreateAsUser { user, revision, request } => {
                match machine.authorize_watch(&user, revision, &request.key, &request.range_end) {
                    Ok(()) => self.watches.create(now, stream, request),
                    Err(reason) => self.watches.reject(stream, WatchRejection::Auth(reason)),
                }
            }
            WatchStreamRequest::Reject(reason) => self.watches.reject(stream, reason),
            WatchStreamRequest::Cancel(id) => self.watches.cancel(stream, id),
            WatchStreamRequest::Progress => self.watches.request_progress(stream),
        }

        // These requests produce either one immediate response or none.
        let reply = self.watches.responses().next().map(|(_, response)| response);
        self.effects.push(HousekeepingEffect::Reply(stream, reply));
    }

    fn collect_responses(&mut self) {
        self.effects.extend(
            self.watches
                .responses()
                .map(|(stream, response)| HousekeepingEffect::Notify(stream, response)),
        );
    }

    pub(crate) fn emit_effects<V: ValueStore>(
        &mut self,
        file: DataFileId,
        machine: &Keyspace<V>,
        driver: &mut impl HousekeepingExecutor<V>,
    ) {
        if let Some(page_request) = self.page_request.take() {
            driver.execute(machine, HousekeepingEffect::Read(file, page_request));
        }
        for effect in self.effects.drain(..) {
            driver.execute(machine, effect);
        }
    }
}
