//! A server that has forgotten does not decide an election. [`PeerRecords`] has the rule and its
//! argument.
//!
//! Each notification carries a [`PeerReport`]. A server therefore learns what a voter knows about
//! it before it counts that voter's vote, and what a leader's electors know before it follows that
//! leader. It judges itself, and then acts as in a `repair`:
//!
//! ```text
//!   state                                        supports                          ACKEPOCH
//!   some voter has not reported                  no candidate                      -1, which never counts
//!   all have, and one has a later history        a candidate with that history     that history, which counts
//!   all have, and none has a later history       as usual                          as usual
//! ```
//!
//! In the first two states, it joins a leader that a quorum of other servers follows. It gets a
//! snapshot, which is installed in one step: a partial DIFF could take it past its record, but not
//! to everything that it had acknowledged.
//!
//! **Its promises.** It accepts every epoch that a peer reports, so it helps no leader of an
//! earlier epoch, and counts for no second leader of the same one. With five voters, a leader that
//! is still in discovery may hold a forgotten ACKEPOCH of which no peer knows. So `lead` compares
//! the history of each voter that arrives before the epoch is established.
//!
//! **A quorum that has forgotten** may have committed transactions that no server has left. Each
//! leader then needs the vote of one of its members, whose report [says
//! so](PeerReport::may_lack_commits).

use crate::empty_quorum::ShownHistory;
use crate::role::RoleState;
use crate::{Decision, EPOCH_JUMP_MAX, EPOCH_MAX, EpochHistory, Notification, State, Zab};
use consensus::{DirId, Instant, NodeId, PeerRecord, PeerRecords, Position, SmallMap, SmallSet};

/// A history that no candidate reaches.
pub(crate) const UNKNOWN_HISTORY: (u64, Position) = (i64::MAX as u64, Position::ZERO);

/// What a server tells its peers with each notification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerReport {
    /// The sender's data directory.
    pub dir_id: DirId,
    /// Its acceptedEpoch.
    pub accepted: u64,
    /// Its currentEpoch.
    pub current: u64,
    /// Its last transaction.
    pub last: Position,
    /// Whether the next leader may lack committed transactions, because a quorum has forgotten or
    /// an operator has accepted the sender's loss. The driver must then continue as after a
    /// restore.
    pub may_lack_commits: bool,
    /// Its records of all servers, including itself.
    pub records: PeerRecords,
    /// The latest epochs of its history.
    pub epochs: EpochHistory,
}

/// The records, and the reports since this server started.
#[derive(Clone, Debug)]
pub(crate) struct LossDetector {
    dir_id: DirId,
    records: PeerRecords,
    /// Also has the records that a server without history does not keep.
    witnessed: PeerRecords,
    /// The report of the message that is being delivered.
    incoming: Option<PeerReport>,
    responses: SmallMap<NodeId, Response>,
    /// The peers that send reports on their current election link.
    pub(crate) reporters: SmallSet<NodeId>,
    /// The evidence from voters that send no reports; see `empty_quorum`.
    pub(crate) shown: SmallMap<NodeId, ShownHistory>,
    /// The epochs of this server and of the reporters, and this process's id in them; see
    /// `divergence`.
    pub(crate) epochs: EpochHistory,
    pub(crate) peer_epochs: SmallMap<NodeId, EpochHistory>,
    pub(crate) process: u32,
    /// The last record that has shown a loss. It does not count again once this server has
    /// recovered from that loss.
    evidence: Option<PeerRecord>,
    /// Whether an operator has accepted a loss, since this server last served.
    pub(crate) is_loss_accepted: bool,
    /// Whether this server is one of a quorum that has forgotten, until it serves.
    has_quorum_forgotten: bool,
    /// The position that the peers were last sent, and the earliest time for the next one.
    announced: (Position, Instant),
    has_news: bool,
}

#[derive(Clone, Copy, Debug)]
struct Response {
    accepted: u64,
    /// currentEpoch and the last transaction.
    history: (u64, Position),
}

impl Zab {
    /// Makes this server and its peers detect each other's loss of data. Call before the first
    /// step.
    ///
    /// `dir_id` must change when the data is erased. The driver stores
    /// [`peer_records`](Zab::peer_records) with the data, soon after they change, and passes them
    /// here after a restart. It also sends a [`report`](Zab::report) with each notification.
    pub fn enable_peer_records(&mut self, dir_id: DirId, records: PeerRecords) {
        self.loss_detector = Some(LossDetector {
            dir_id,
            witnessed: records.clone(),
            records,
            incoming: None,
            responses: SmallMap::new(),
            reporters: SmallSet::new(),
            shown: SmallMap::new(),
            epochs: EpochHistory::default(),
            peer_epochs: SmallMap::new(),
            process: self.rng.clone().next_u64() as u32,
            evidence: None,
            is_loss_accepted: false,
            has_quorum_forgotten: false,
            announced: (Position::ZERO, Instant::ZERO),
            has_news: false,
        });
    }

    /// The records to store. `None` unless they are [enabled](Zab::enable_peer_records).
    pub fn peer_records(&self) -> Option<&PeerRecords> {
        self.loss_detector.as_ref().map(|detector| &detector.records)
    }

    /// The report for a notification. It must be made after the link has opened, even if the
    /// notification is older.
    pub fn report(&self) -> Option<PeerReport> {
        let detector = self.loss_detector.as_ref()?;
        Some(PeerReport {
            dir_id: detector.dir_id,
            accepted: self.log.accepted(),
            current: self.log.current(),
            last: self.log.last(),
            may_lack_commits: detector.has_quorum_forgotten
                || detector.is_loss_accepted && detector.evidence.is_some(),
            records: detector.records.clone(),
            epochs: detector.epochs.clone(),
        })
    }

    /// Supplies the report of an incoming notification. Call it just before the step that delivers
    /// the notification.
    pub fn receive_report(&mut self, report: Option<PeerReport>) {
        if let Some(detector) = &mut self.loss_detector {
            detector.incoming = report;
        }
    }

    /// Whether this server has less data than it once had, so that it waits for a leader or for the
    /// other voters.
    pub fn has_forgotten(&self) -> bool {
        self.log.forgotten.is_some() && !self.log.has_diverged
    }

    /// The voters whose response a server that [has forgotten](Zab::has_forgotten) awaits,
    /// including those of a previous membership.
    pub fn awaited_voters(&self) -> impl Iterator<Item = NodeId> {
        let detector = if self.has_forgotten() { self.loss_detector.as_ref() } else { None };
        detector.into_iter().flat_map(|detector| {
            self.voters_with_data().filter(|id| !detector.responses.contains_key(id))
        })
    }

    /// Ends the wait of a server that has forgotten or [diverged](Zab::has_diverged). **This can
    /// discard committed transactions.** Takes effect at the next step, and lasts until this server
    /// serves.
    pub fn accept_loss(&mut self) {
        if let Some(detector) = &mut self.loss_detector {
            detector.is_loss_accepted = true;
        }
    }

    /// Records the report that came with `notification`.
    pub(crate) fn on_report(&mut self, from: NodeId, notification: Notification) {
        let me = self.id();
        let Some(detector) = &mut self.loss_detector else { return };
        // A single bogus value must not exhaust the epoch range.
        let is_plausible = |epoch: u64| epoch < EPOCH_MAX - EPOCH_JUMP_MAX;

        let Some(report) = detector.incoming.take() else {
            if let Some(response) =
                Response::of_vote(me, notification).filter(|it| is_plausible(it.accepted))
            {
                detector.responses.insert(from, response);
            }
            return self.note_shown_history(from, notification);
        };
        if !is_plausible(report.accepted) || report.current.max(report.last.epoch) > report.accepted
        {
            return;
        }

        detector.reporters.insert(from);
        detector.shown.remove(&from);
        detector.peer_epochs.insert(from, report.epochs);
        detector.responses.insert(
            from,
            Response { accepted: report.accepted, history: (report.current, report.last) },
        );

        // A server without history may have reached another ensemble, whose records it must not
        // carry into its own.
        let is_relevant =
            |id| if self.log.is_fresh() { id == me } else { self.ensemble.lists.is_voter(id) };
        let blank = PeerRecord { dir_id: Some(detector.dir_id), position: Position::ZERO };
        // A directory that was replaced before the first epoch had nothing to lose.
        let is_evidence = |record: PeerRecord| {
            record != blank && (record.position > Position::ZERO || report.accepted > 0)
        };
        let is_valid = |id| {
            report
                .records
                .get(id)
                .is_some_and(|it| is_evidence(it) && is_plausible(it.position.epoch))
        };
        detector.witnessed.merge(
            &report.records.clone().filtered(|id| self.ensemble.lists.is_voter(id) && is_valid(id)),
        );
        detector
            .records
            .merge(&report.records.clone().filtered(|id| is_relevant(id) && is_valid(id)));

        if detector.records.get(from).is_none() && self.ensemble.lists.is_voter(from) {
            detector
                .records
                .record(from, PeerRecord { dir_id: Some(report.dir_id), position: Position::ZERO });
        }
    }

    /// Handles a new or closed election link. The peer may be another process now.
    pub(crate) fn on_reporter_changed(&mut self, peer: NodeId) {
        if let Some(detector) = &mut self.loss_detector {
            detector.reporters.remove(&peer);
            detector.peer_epochs.remove(&peer);
        }
    }

    /// Decides which history a LOOKING server may support. A server that has a leader was elected
    /// or has joined by the votes of a quorum that knew of no loss.
    pub(crate) fn assess_loss(&mut self) {
        let me = self.id();
        let Some(detector) = &mut self.loss_detector else { return };
        let record = detector.records.get(me);
        self.log.served = match record {
            Some(record) if !detector.is_loss_accepted => record.position,
            _ => Position::ZERO,
        };
        if !matches!(self.role, RoleState::Looking(_)) || self.log.installing().is_some() {
            return;
        }

        self.log.has_diverged &= !detector.is_loss_accepted;
        if self.log.has_diverged {
            return;
        }

        // A restore or a rollback gives a directory another id, so the id counts only if the
        // directory is empty.
        let (current, last) = self.log.known_history();
        let dir_id = self.log.is_fresh().then_some(detector.dir_id);
        let has_less =
            detector.records.has_forgotten(me, dir_id, last.max(Position::new(current, 0)));
        let is_new_loss = has_less && detector.evidence != record && self.ensemble.is_voter();
        if is_new_loss {
            detector.evidence = record;
        } else if self.log.forgotten.is_none() {
            return;
        }

        // The next epoch then exceeds the record, even if the data is gone.
        let recorded = record.unwrap_or_default().position;
        let floor = detector
            .responses
            .values()
            .map(|response| response.accepted)
            .fold(recorded.epoch, u64::max);
        if floor > self.log.accepted() {
            self.log.accept_epoch(floor);
        }

        detector.has_quorum_forgotten =
            self.ensemble.lists.is_local_quorum(|id| id == me || detector.may_have_forgotten(id));
        if self.log.forgotten.is_none() {
            self.out.explain(Decision::Forgot { recorded, last });
        }
        self.require_history(self.history_to_await());
    }

    /// The history that a candidate needs, if this server's own is not enough.
    fn history_to_await(&self) -> Option<(u64, Position)> {
        let detector = self.loss_detector.as_ref()?;
        if detector.is_loss_accepted {
            // Without a database it can vote only as in a repair, so it stays in one that any
            // candidate satisfies.
            return self.log.lacks_database().then(|| self.log.known_history());
        }

        let history =
            |id| detector.responses.get(&id).map_or(UNKNOWN_HISTORY, |response| response.history);
        let latest = self.voters_with_data().map(history).max().max(self.latest_shown_history());
        latest.filter(|&latest| latest > self.log.known_history())
    }

    /// The other voters that may have the lost data. One that has split off has none to offer.
    fn voters_with_data(&self) -> impl Iterator<Item = NodeId> {
        let lists = &self.ensemble.lists;
        lists
            .voters()
            .filter(|id| *id != self.id() && lists.weight(*id) > 0 && !lists.ignored.contains(id))
    }

    /// Starts a new round if the earlier votes were judged by another rule.
    fn require_history(&mut self, required: Option<(u64, Position)>) {
        let previous = core::mem::replace(&mut self.log.forgotten, required);
        if required.is_none() {
            self.out.explain(Decision::VotesAgain { last: self.log.last() });
        }

        let is_unknown = |history| history == UNKNOWN_HISTORY;
        if previous.map(is_unknown) != required.map(is_unknown) {
            self.become_looking(self.now);
            self.elect(|election| election.check_timers());
        }
    }

    /// Updates a serving server's own record, and sends it to the other voters at most once per
    /// heartbeat interval. Followers tell each other too, because a Java leader passes nothing on.
    pub(crate) fn announce_position(&mut self) {
        let me = self.id();
        let notification = self.notification();
        let Some(detector) = &mut self.loss_detector else { return };
        detector.has_news = false;
        let Some(notification) = notification else { return };
        if !self.role.is_serving(self.applier.applied()) {
            return;
        }

        // Only now is the commit position certain: a snapshot on disk may be uncommitted.
        let position = self
            .log
            .committed()
            .min(self.log.disk.synced())
            .max(Position::new(self.log.current(), 0));
        detector.records.record(me, PeerRecord { dir_id: Some(detector.dir_id), position });
        if core::mem::take(&mut detector.is_loss_accepted) {
            detector.shown = SmallMap::new();
        }
        detector.has_quorum_forgotten = false;

        let (announced, next_at) = detector.announced;
        detector.has_news = position > announced && self.now < next_at;
        if position <= announced || self.now < next_at {
            return;
        }

        // The id of a removed server may be given to a new one.
        let is_voter = |id| self.ensemble.lists.is_voter(id);
        detector.records =
            core::mem::take(&mut detector.records).filtered(|id| id == me || is_voter(id));
        detector.announced = (position, self.now + self.ensemble.config.heartbeat_interval());
        for &peer in detector.reporters.iter().filter(|&&peer| is_voter(me) && is_voter(peer)) {
            self.out.notify(peer, notification);
        }
    }

    pub(crate) fn announcement_deadline(&self) -> Instant {
        self.loss_detector
            .as_ref()
            .filter(|detector| detector.has_news)
            .map_or(Instant::NEVER, |detector| detector.announced.1)
    }
}

impl LossDetector {
    /// Whether `peer` has responded with less than its record. An empty one needs none: it may have
    /// joined after the survivors left.
    fn may_have_forgotten(&self, peer: NodeId) -> bool {
        let Some(&Response { history: (current, last), .. }) = self.responses.get(&peer) else {
            return false;
        };
        let position = last.max(Position::new(current, 0));
        position == Position::ZERO || self.witnessed.has_forgotten(peer, None, position)
    }
}

impl Response {
    /// Java and earlier releases send no report, but vote only for a history that reaches their
    /// own.
    fn of_vote(me: NodeId, Notification { state, vote, .. }: Notification) -> Option<Response> {
        let current = u64::try_from(vote.epoch).ok()?;
        let last = Position::from_zxid(u64::try_from(vote.zxid).unwrap_or(0));
        let is_real =
            state == State::Looking && !vote.is_for_successor() && vote.leader != me.0 as i64;
        is_real.then_some(Response { accepted: current, history: (current, last) })
    }
}
