//! All watches of the member, and the requests of their streams.

use crate::{DataFileId, HousekeepingEffect, HousekeepingExecutor};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Instant;
use keyspace::{CreateWatchRequest, Keyspace, Page, PageRequest, StreamId, ValueStore, WatchDispatcher, WatchRefusal};

/// A request from a client's watch stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchStreamRequest {
    /// It is opened.
    Open,
    /// A watch is to begin; answered by one [`HousekeepingEffect::Reply`].
    Create(CreateWatchRequest),
    /// The same for a client, who may not be permitted to read those keys.
    CreateFor {
        /// Who; empty: he did not say.
        user: Bytes,
        /// See [`keyspace::Query::By`].
        revision: Option<u64>,
        /// What.
        request: CreateWatchRequest,
    },
    /// A watch that will not begin; answered likewise, with the reason.
    Refuse(WatchRefusal),
    /// A watch is to end; answered likewise.
    Cancel(i64),
    /// How far are all its watches? Answered likewise.
    Progress,
    /// The client has taken so many bytes.
    Took(usize),
    /// It is closed.
    Close,
}

#[derive(Debug)]
pub(crate) struct Watchers {
    watches: WatchDispatcher,
    requests: Vec<(StreamId, WatchStreamRequest)>,
    /// A page that was to be read; `None` inside: from a file that is gone.
    page: Option<Option<Page>>,
    /// What this turn has to say.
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

    /// Looks at what was applied, and at what was asked. Nothing is said before [`Watchers::hand_out`].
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
        // These answer at once, with one response, or never.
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
