//! Tracks the last known state of each member and derives events from its status reports.

use super::flavor::ClusterKind;
use journal::{Event, StatusEvent};
use runtime::page::is_short_pause;
use runtime::status_client::{LinkReport, MemberReport};
use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime};

/// Maximum number of events kept for display.
const EVENT_LOG_MAX: usize = 100;

/// An event is dropped if it duplicates one of the last `DEDUP_EVENTS` events within
/// `DEDUP_WINDOW_MS`, and the situation has not changed since.
const DEDUP_EVENTS: usize = 8;
const DEDUP_WINDOW_MS: u64 = 30_000;

/// Time after SIGSTOP in which a response may still be from before the signal.
const PAUSE_GRACE: Duration = Duration::from_secs(1);

/// The cluster's state as the supervisor sees it.
#[derive(Debug)]
pub(super) struct ClusterView {
    pub(super) flavor: ClusterKind,
    pub(super) members: Vec<Member>,
    /// Recent events, oldest first.
    pub(super) event_log: VecDeque<LogEntry>,
}

/// A member's state as the supervisor sees it.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) client: String,
    pub(super) peer: String,
    pub(super) state: ProcessState,
    /// When the supervisor took over the member. An earlier membership may lack it.
    pub(super) added_at: Instant,
    /// The member was permanently removed from the cluster.
    pub(super) removed: bool,
    /// When the supervisor paused the process, if it is paused.
    pub(super) paused_at: Option<Instant>,
    /// Member id in hex. Empty until the first status report, unless the supervisor added the
    /// member.
    pub(super) id: String,
    /// PID of the most recently spawned process, used to ignore responses that arrive after its
    /// exit.
    last_pid: u32,
    /// The latest status report.
    pub(super) report: Option<MemberReport>,
    /// The last decision added to the event log.
    last_decision: Option<StatusEvent>,
    /// The cluster's commit index when this member started. Until that is applied, the membership
    /// changes it reports are log replay.
    replay_until: Option<u64>,
    /// A different server responds at this member's address.
    pub(super) address_conflict: bool,
}

/// Whether a member's process is running.
#[derive(Clone, Debug)]
pub(super) enum ProcessState {
    Running {
        pid: u32,
        /// Whether the supervisor spawned the process. It never signals any other process.
        managed: bool,
        /// Whether the last status poll succeeded.
        responsive: bool,
    },
    Down {
        /// For example, "killed by signal 9".
        reason: String,
        /// Time of the automatic restart, if one is scheduled.
        restart: Option<Instant>,
    },
}

/// A human-readable event log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LogEntry {
    /// Unix time in milliseconds, taken by the originating process. All processes share this
    /// machine's clock.
    pub(super) wall_ms: u64,
    pub(super) text: String,
    /// The index of the reporting member, and its event without durations. `None` if there is no
    /// known event.
    pub(super) origin: Option<(usize, Event)>,
}

/// A change to show to the user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum MemberEvent {
    /// A member's role, term or leader changed.
    Role { member: usize },
    /// A member's process is running but stopped responding.
    Unresponsive { member: usize },
    /// A member reported a protocol decision.
    Decided(LogEntry),
}

impl ClusterView {
    pub(super) fn new(
        flavor: ClusterKind,
        members: impl IntoIterator<Item = (String, String, String)>,
    ) -> ClusterView {
        let mut cluster = ClusterView { flavor, members: Vec::new(), event_log: VecDeque::new() };
        members
            .into_iter()
            .for_each(|(name, client, peer)| cluster.add_member(&name, client, peer));
        cluster
    }

    pub(super) fn add_member(&mut self, name: &str, client: String, peer: String) {
        self.members.push(Member {
            name: name.to_owned(),
            client,
            peer,
            state: ProcessState::Down { reason: "not started yet".to_owned(), restart: None },
            added_at: Instant::now(),
            removed: false,
            paused_at: None,
            id: String::new(),
            last_pid: 0,
            report: None,
            last_decision: None,
            replay_until: None,
            address_conflict: false,
        });
    }

    /// Logs a supervisor event with the current time.
    pub(super) fn log(&mut self, text: String) {
        self.insert_event(LogEntry { wall_ms: wall_ms(), text, origin: None });
    }

    /// Records that a member's process was spawned.
    pub(super) fn on_start(&mut self, member: usize, pid: u32) {
        let replay_until =
            self.members.iter().filter_map(|member| Some(member.report.as_ref()?.commit)).max();
        let member = &mut self.members[member];
        let is_restart = member.last_pid != 0;
        member.replay_until = replay_until;
        member.state = ProcessState::Running { pid, managed: true, responsive: false };
        member.last_pid = pid;
        member.report = None;
        if is_restart {
            let text = format!("{} restarted", member.name);
            self.insert_event(LogEntry { wall_ms: wall_ms(), text, origin: None });
        }
    }

    /// Records that a member's process exited.
    pub(super) fn on_exit(&mut self, member: usize, reason: String, restart: Option<Instant>) {
        let member = &mut self.members[member];
        let text = format!("{} is down: {reason}", member.name);
        member.state = ProcessState::Down { reason, restart };
        member.paused_at = None;
        member.report = None;
        self.insert_event(LogEntry { wall_ms: wall_ms(), text, origin: None });
    }

    /// Handles the result of a status poll (`None` if it failed or timed out) and returns the
    /// resulting events.
    pub(super) fn on_report(
        &mut self,
        index: usize,
        report: Option<MemberReport>,
    ) -> Vec<MemberEvent> {
        let mut events = Vec::new();
        if self.members[index].removed && self.members[index].pid().is_none() {
            // Either a late response, or another process now uses the port.
            return events;
        }
        let report = self.verify_report(index, report);
        let member = &mut self.members[index];
        let may_precede_pause = member.paused_at.is_some_and(|at| at.elapsed() < PAUSE_GRACE);
        let Some(report) = report.filter(|_| !may_precede_pause) else {
            match &mut member.state {
                ProcessState::Running { responsive: responsive @ true, managed: true, .. } => {
                    *responsive = false;
                    // A removed member is expected to stop.
                    events.extend(
                        (!member.removed).then_some(MemberEvent::Unresponsive { member: index }),
                    );
                }
                // A manually started process can be observed only through status polls.
                ProcessState::Running { managed: false, .. } => self.on_exit(
                    index,
                    "manually started process stopped responding".to_owned(),
                    None,
                ),
                _ => {}
            }
            return events;
        };
        // Another process may have sent SIGCONT.
        member.paused_at = None;
        // If the member was reported as unresponsive, report its recovery.
        let was_unresponsive =
            matches!(member.state, ProcessState::Running { responsive: false, .. });
        match &mut member.state {
            ProcessState::Running { responsive, .. } => *responsive = true,
            ProcessState::Down { .. } if report.pid == member.last_pid => return events,
            // The user started the member manually.
            state @ ProcessState::Down { .. } => {
                *state = ProcessState::Running { pid: report.pid, managed: false, responsive: true }
            }
        }
        let changed = member.report.as_ref().is_none_or(|before| {
            before.role != report.role
                || before.term != report.term
                || before.leader != report.leader
        });
        let first_new = match &member.last_decision {
            Some(last_decision) => report
                .decisions
                .iter()
                .rposition(|decision| decision == last_decision)
                .map_or(0, |at| at + 1),
            None => 0,
        };
        let mut decisions: Vec<StatusEvent> = report.decisions[first_new..].to_vec();
        if let Some(replay_end) = member.replay_until {
            decisions.retain(|decision| !matches!(decision.event, Event::MembershipChanged { .. }));
            member.replay_until =
                Some(replay_end).filter(|&replay_end| report.applied < replay_end);
        }
        member.last_decision = report.decisions.last().cloned().or(member.last_decision.take());
        let new_id = member.id.is_empty().then(|| report.id.clone());
        member.report = Some(report);
        if let Some(id) = new_id {
            self.set_id(index, id);
        }
        for decision in decisions {
            let origin = (decision.event != Event::Unknown)
                .then(|| (index, decision.event.without_durations()));
            let entry = LogEntry {
                wall_ms: decision.wall_ms,
                text: self.event_text(index, &decision.text),
                origin,
            };
            if !is_short_pause(&decision.event) {
                self.insert_event(entry.clone());
            }
            events.push(MemberEvent::Decided(entry));
        }
        if changed || was_unresponsive {
            events.push(MemberEvent::Role { member: index });
        }
        events
    }

    /// Returns `report` only if it came from this member. Another cluster's member may have bound
    /// the port while this member was down.
    fn verify_report(
        &mut self,
        index: usize,
        report: Option<MemberReport>,
    ) -> Option<MemberReport> {
        let member = &mut self.members[index];
        let Some(report) = report else {
            member.address_conflict = false;
            return None;
        };
        let is_other_process = matches!(member.state, ProcessState::Running { pid, .. } if report.pid != 0 && report.pid != pid);
        let differs = |reported: &str, expected: &str| {
            !reported.is_empty() && !expected.is_empty() && reported != expected
        };
        // Servers of two ensembles may share an id, but not a client port.
        let is_other_member = differs(&report.id, &member.id)
            || differs(&report.name, &member.name)
            || differs(&report.client, &member.client);
        if !is_other_member && !is_other_process {
            member.address_conflict = false;
            return Some(report);
        }
        if is_other_member && !std::mem::replace(&mut member.address_conflict, true) {
            let text = format!(
                "a member of another cluster (pid {}) is using the address of {}",
                report.pid, member.name
            );
            self.log(text);
        }
        None
    }

    /// Records a member's id, and replaces it with the name in earlier events.
    pub(super) fn set_id(&mut self, index: usize, id: String) {
        self.members[index].id = id;
        let flavor = self.flavor;
        let member = &self.members[index];
        if flavor == ClusterKind::Etcd {
            self.event_log
                .iter_mut()
                .for_each(|entry| entry.text = entry.text.replace(&member.id, &member.name));
        }
    }

    /// Returns the responsive member that claims leadership in the highest term.
    pub(super) fn leader(&self) -> Option<&Member> {
        let is_leader = |member: &&Member| {
            member.responsive()
                && member.report.as_ref().is_some_and(|report| report.role == "leader")
        };
        self.members
            .iter()
            .filter(is_leader)
            .max_by_key(|member| member.report.as_ref().map(|report| report.term))
    }

    /// Returns the name and term of the leader, or its id if it is not a supervised member.
    pub(super) fn leadership(&self) -> Option<(&str, u64)> {
        let supervised = self
            .leader()
            .and_then(|leader| Some((leader.name.as_str(), leader.report.as_ref()?.term)));
        let reports = self.members.iter().filter_map(Member::current_report);
        let followed = reports.filter_map(|report| Some((serving_leader(report)?, report.term)));
        let external = followed.filter(|(id, _)| self.is_external(id));
        external.chain(supervised).max_by_key(|(_, term)| *term)
    }

    /// Whether `id` is known to belong to no supervised member.
    pub(super) fn is_external(&self, id: &str) -> bool {
        self.members
            .iter()
            .all(|member| member.id != id && (member.removed || !member.id.is_empty()))
    }

    pub(super) fn name_of(&self, id: &str) -> Option<&str> {
        self.members.iter().find(|member| member.id == id).map(|member| member.name.as_str())
    }

    /// Whether there is a leader and every running member follows it.
    pub(super) fn is_settled(&self) -> bool {
        let Some(leader) = self.leader().and_then(|leader| leader.report.as_ref()) else {
            return false;
        };
        self.members.iter().filter(|member| !member.removed).all(|member| {
            let follows = |report: &MemberReport| {
                report.leader.as_ref() == Some(&leader.id) && report.term == leader.term
            };
            member.responsive() && member.report.as_ref().is_some_and(follows)
        })
    }

    /// Returns a warning to append to a membership change message if members other than `name` are
    /// unresponsive.
    pub(super) fn unresponsive_peers_warning(&self, name: &str) -> String {
        let others = self.members.iter().filter(|member| member.name != name && !member.removed);
        let missing: Vec<&str> = others
            .filter(|member| !member.responsive())
            .map(|member| member.name.as_str())
            .collect();
        match &missing[..] {
            [] => String::new(),
            [one] => format!(
                ". {one} is not responding: the cluster rejects the change until it has been back \
                 for 5 s"
            ),
            more => format!(
                ". {} are not responding: the cluster rejects the change until they have been back \
                 for 5 s",
                more.join(" and ")
            ),
        }
    }

    /// Inserts an event in timestamp order. Members are polled independently, so events arrive out
    /// of order.
    fn insert_event(&mut self, entry: LogEntry) {
        // A member without a quorum reports the same event repeatedly.
        let is_duplicate = |earlier: &LogEntry| {
            entry.wall_ms.abs_diff(earlier.wall_ms) < DEDUP_WINDOW_MS
                && earlier.origin == entry.origin
        };
        let recent = self.event_log.iter().rev().take(DEDUP_EVENTS);
        if recent.take_while(|earlier| !earlier.is_turning_point()).any(is_duplicate) {
            return;
        }
        let at = self
            .event_log
            .iter()
            .rposition(|earlier| earlier.wall_ms <= entry.wall_ms)
            .map_or(0, |at| at + 1);
        self.event_log.insert(at, entry);
        if self.event_log.len() > EVENT_LOG_MAX {
            self.event_log.pop_front();
        }
    }

    /// Prefixes `text` with the member's name and, for etcd, replaces member ids with names.
    fn event_text(&self, member: usize, text: &str) -> String {
        // ZooKeeper server ids are small integers, so replacing them would also match unrelated
        // numbers.
        if self.flavor == ClusterKind::Zookeeper {
            return format!(
                "{} (server {}): {text}",
                self.members[member].name, self.members[member].id
            );
        }
        let mut event_text = format!("{} {text}", self.members[member].name);
        for member in self.members.iter().filter(|member| !member.id.is_empty()) {
            event_text = event_text.replace(&member.id, &member.name);
        }
        event_text
    }
}

impl LogEntry {
    /// Whether the situation has changed, so that an earlier event is news if it occurs again.
    fn is_turning_point(&self) -> bool {
        self.origin.as_ref().is_none_or(|(_, event)| {
            matches!(
                event,
                Event::Started { .. }
                    | Event::Paused { .. }
                    | Event::Leading { .. }
                    | Event::Following { .. }
                    | Event::ContactRestored { .. }
                    | Event::PeerReachable { .. }
                    | Event::TlsFailureEnded { .. }
                    | Event::DiskFreed { .. }
                    | Event::RepairFinished { .. }
                    | Event::MembershipChanged { .. }
            )
        })
    }
}

impl Member {
    pub(super) fn responsive(&self) -> bool {
        self.paused_at.is_none()
            && matches!(self.state, ProcessState::Running { responsive: true, .. })
    }

    pub(super) fn pid(&self) -> Option<u32> {
        match self.state {
            ProcessState::Running { pid, .. } => Some(pid),
            ProcessState::Down { .. } => None,
        }
    }

    /// Returns the PID if the supervisor spawned the process.
    pub(super) fn managed_pid(&self) -> Option<u32> {
        match self.state {
            ProcessState::Running { pid, managed: true, .. } => Some(pid),
            _ => None,
        }
    }

    /// Returns the last report, or `None` if this member is unresponsive.
    pub(super) fn current_report(&self) -> Option<&MemberReport> {
        if self.responsive() { self.report.as_ref() } else { None }
    }

    /// Returns this member's report on its link to the member `id`, or `None` if this member is
    /// unresponsive.
    pub(super) fn link_to(&self, id: &str) -> Option<&LinkReport> {
        self.current_report()?.links.iter().find(|link| link.id == id)
    }

    /// Returns the member's role, or its process state if the role is unknown.
    pub(super) fn role(&self) -> &str {
        match (&self.state, &self.report) {
            (ProcessState::Down { .. }, _) => "down",
            (ProcessState::Running { responsive: false, .. }, None) => "starting",
            (ProcessState::Running { responsive: false, .. }, Some(_)) => "silent",
            (ProcessState::Running { .. }, Some(report)) => &report.role,
            (ProcessState::Running { .. }, None) => "starting",
        }
    }
}

/// Returns the id of a member's leader. ZooKeeper names its leader before it serves.
pub(super) fn serving_leader(report: &MemberReport) -> Option<&str> {
    report
        .leader
        .as_deref()
        .filter(|_| !matches!(report.role.as_str(), "looking" | "synchronizing"))
}

/// Returns the current Unix time in milliseconds.
pub(super) fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [&str; 3] = ["8e9e05c52164694d", "91bc3c398fb3c146", "fd422379fda50e48"];

    fn cluster() -> ClusterView {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let mut cluster = ClusterView::new(
            ClusterKind::Etcd,
            (1..=3).map(|i| (format!("m{i}"), url(i), url(i + 10))),
        );
        for (i, id) in IDS.iter().enumerate() {
            cluster.on_start(i, 100 + i as u32);
            cluster.on_report(
                i,
                Some(report(id, if i == 0 { "leader" } else { "follower" }, 2, IDS[0], &[])),
            );
        }
        cluster
    }

    fn report(id: &str, role: &str, term: u64, leader: &str, decisions: &[&str]) -> MemberReport {
        let decisions = decisions
            .iter()
            .map(|text| StatusEvent { wall_ms: 1, text: (*text).to_owned(), event: Event::Unknown })
            .collect();
        MemberReport {
            id: id.to_owned(),
            role: role.to_owned(),
            term,
            leader: Some(leader.to_owned()),
            decisions,
            ..MemberReport::default()
        }
    }

    #[test]
    fn cluster_is_settled_when_all_follow_one_leader() {
        let mut cluster = cluster();
        assert!(cluster.is_settled());
        assert_eq!(cluster.leader().map(|leader| leader.name.as_str()), Some("m1"));
        cluster.on_exit(0, "killed by signal 9".to_owned(), None);
        assert!(cluster.leader().is_none() && !cluster.is_settled());
        assert_eq!(cluster.members[0].role(), "down");
    }

    #[test]
    fn leader_with_highest_term_wins() {
        let mut cluster = cluster();
        cluster.on_report(1, Some(report(IDS[1], "leader", 3, IDS[1], &[])));
        assert_eq!(cluster.leader().map(|leader| leader.name.as_str()), Some("m2"));
    }

    #[test]
    fn decision_is_logged_once_and_resolves_names_of_down_members() {
        let mut cluster = cluster();
        cluster.on_exit(0, "killed by signal 9".to_owned(), None);
        let decision = format!("started an election in term 3: connection to {} refused", IDS[0]);
        let events = cluster.on_report(1, Some(report(IDS[1], "candidate", 3, "", &[&decision])));
        let text = "m2 started an election in term 3: connection to m1 refused".to_owned();
        assert_eq!(
            events,
            [
                MemberEvent::Decided(LogEntry { wall_ms: 1, text: text.clone(), origin: None }),
                MemberEvent::Role { member: 1 }
            ]
        );
        let events = cluster.on_report(1, Some(report(IDS[1], "candidate", 3, "", &[&decision])));
        assert_eq!(events, []);
        // The decision's timestamp precedes m1's exit.
        let event_log: Vec<&str> =
            cluster.event_log.iter().map(|entry| entry.text.as_str()).collect();
        assert_eq!(event_log, [text.as_str(), "m1 is down: killed by signal 9"]);
    }

    #[test]
    fn events_differing_only_in_duration_are_deduplicated() {
        let mut cluster = cluster();
        let campaign = |(term, elapsed_ms)| StatusEvent {
            wall_ms: 1,
            text: format!("{term} {elapsed_ms}"),
            event: Event::Campaigned {
                term,
                pre_vote: true,
                reason: journal::Reason::NoLeader { elapsed_ms },
            },
        };
        let decisions = [(3, 990), (3, 1_000), (4, 990), (5, 990)].map(campaign).into();
        cluster.on_report(
            2,
            Some(MemberReport { decisions, ..report(IDS[2], "follower", 2, IDS[0], &[]) }),
        );
        assert_eq!(cluster.event_log.len(), 3, "{:?}", cluster.event_log);
    }

    #[test]
    fn event_is_logged_again_after_its_recovery() {
        let mut cluster = cluster();
        let lost = Event::ContactLost { peer: IDS[0].to_owned(), elapsed_ms: 0 };
        let restored = Event::ContactRestored { peer: IDS[0].to_owned(), elapsed_ms: 0 };
        for event in [&lost, &restored, &lost, &lost, &restored] {
            let origin = Some((1, event.clone()));
            cluster.insert_event(LogEntry { wall_ms: 1, text: String::new(), origin });
        }
        assert_eq!(cluster.event_log.len(), 4, "{:?}", cluster.event_log);
    }

    #[test]
    fn pause_ends_only_with_a_response_from_after_the_signal() {
        let mut cluster = cluster();
        let response = || Some(report(IDS[0], "leader", 2, IDS[0], &[]));
        cluster.members[0].paused_at = Some(Instant::now() + Duration::from_secs(3600));
        cluster.on_report(0, response());
        assert_eq!(cluster.leadership(), None);
        cluster.members[0].paused_at = Some(Instant::now() - PAUSE_GRACE);
        cluster.on_report(0, response());
        assert_eq!(cluster.leadership(), Some(("m1", 2)));
    }

    #[test]
    fn external_leader_is_known_from_its_followers() {
        let mut cluster = cluster();
        cluster.on_report(1, Some(report(IDS[1], "follower", 3, "4444", &[])));
        assert_eq!(cluster.leadership(), Some(("4444", 3)));
    }

    #[test]
    fn unresponsive_member_is_reported_once() {
        let mut cluster = cluster();
        assert_eq!(cluster.on_report(2, None), [MemberEvent::Unresponsive { member: 2 }]);
        assert_eq!(cluster.on_report(2, None), []);
        assert_eq!((cluster.members[2].role(), cluster.is_settled()), ("silent", false));
        // A member that becomes responsive again emits an event even if nothing else changed.
        let same = || Some(report(IDS[2], "follower", 2, IDS[0], &[]));
        assert_eq!(cluster.on_report(2, same()), [MemberEvent::Role { member: 2 }]);
        assert_eq!(cluster.on_report(2, same()), []);
        assert!(cluster.is_settled());
    }

    #[test]
    fn foreign_server_on_down_members_port_is_ignored() {
        let mut cluster = cluster();
        cluster.on_exit(1, "killed by signal 9".to_owned(), None);
        let foreign_report = || {
            Some(MemberReport {
                pid: 4711,
                name: "default".to_owned(),
                ..report("cafe", "leader", 9, "cafe", &[])
            })
        };
        for _ in 0..2 {
            assert_eq!(cluster.on_report(1, foreign_report()), []);
        }
        assert_eq!(
            (cluster.members[1].role(), cluster.leader().map(|leader| leader.name.as_str())),
            ("down", Some("m1"))
        );
        let expected = "a member of another cluster (pid 4711) is using the address of m2";
        assert_eq!(cluster.event_log.iter().filter(|entry| entry.text == expected).count(), 1);
        // After a restart, the foreign server still holds the port and is still ignored.
        cluster.on_start(1, 102);
        cluster.on_report(1, foreign_report());
        assert_eq!(cluster.members[1].role(), "starting");
    }

    #[test]
    fn foreign_zookeeper_server_is_detected_by_client_port() {
        let client = |port: u16| format!("127.0.0.1:{port}");
        let servers = (1..=3).map(|i| (format!("m{i}"), client(i), client(i + 10)));
        let mut cluster = ClusterView::new(ClusterKind::Zookeeper, servers);
        let server = |pid, port| {
            Some(MemberReport { pid, client: client(port), ..report("2", "follower", 1, "3", &[]) })
        };
        cluster.on_start(1, 100);
        cluster.on_report(1, server(100, 2));
        cluster.on_exit(1, "killed by signal 9".to_owned(), None);
        cluster.on_report(1, server(4711, 21));
        assert_eq!(
            (cluster.members[1].role(), cluster.members[1].address_conflict),
            ("down", true)
        );
        cluster.on_report(1, server(4712, 2));
        assert_eq!(
            (cluster.members[1].pid(), cluster.members[1].address_conflict),
            (Some(4712), false),
            "manually started server"
        );
    }

    #[test]
    fn reports_from_removed_member_are_ignored() {
        let mut cluster = cluster();
        cluster.members[2].removed = true;
        assert_eq!(cluster.on_report(2, None), [], "removed member is expected to stop");
        cluster.on_exit(2, "exited with code 0".to_owned(), None);
        let event_count = cluster.event_log.len();
        for pid in [102, 4711] {
            assert_eq!(
                cluster.on_report(
                    2,
                    Some(MemberReport { pid, ..report(IDS[2], "leader", 9, IDS[2], &["leads"]) })
                ),
                []
            );
        }
        assert_eq!((cluster.members[2].role(), cluster.event_log.len()), ("down", event_count));
    }

    #[test]
    fn replayed_membership_changes_are_not_logged() {
        let mut cluster = cluster();
        cluster.on_report(
            0,
            Some(MemberReport {
                commit: 9,
                ..report(IDS[0], "leader", 2, IDS[0], &["learners are 4444"])
            }),
        );
        cluster.add_member("m4", "http://127.0.0.1:4".to_owned(), "http://127.0.0.1:14".to_owned());
        cluster.on_start(3, 104);
        let membership_report = |applied, decisions: &[&str]| {
            let mut report =
                MemberReport { applied, ..report("4444", "follower", 2, IDS[0], decisions) };
            for decision in &mut report.decisions {
                decision.event =
                    Event::MembershipChanged { voters: vec![], outgoing: vec![], learners: vec![] };
            }
            Some(report)
        };
        assert_eq!(
            cluster.on_report(3, membership_report(3, &["voters are now 1"])),
            [MemberEvent::Role { member: 3 }]
        );
        assert_eq!(
            cluster.on_report(3, membership_report(9, &["voters are now 1", "voters are now 2"])),
            []
        );
        assert_eq!(
            cluster
                .on_report(
                    3,
                    membership_report(
                        10,
                        &["voters are now 1", "voters are now 2", "voters are now 3"]
                    )
                )
                .len(),
            1
        );
        let event_log: Vec<&str> =
            cluster.event_log.iter().map(|entry| entry.text.as_str()).collect();
        assert_eq!(
            event_log,
            ["m1 learners are m4", "m4 voters are now 3"],
            "id should be replaced with the name"
        );
    }

    #[test]
    fn manually_started_member_is_detected() {
        let mut cluster = cluster();
        cluster.on_exit(1, "exit code 1".to_owned(), None);
        cluster.on_report(
            1,
            Some(MemberReport { pid: 101, ..report(IDS[1], "follower", 2, IDS[0], &[]) }),
        );
        assert_eq!(cluster.members[1].role(), "down", "late response from an exited process");
        cluster.on_report(
            1,
            Some(MemberReport { pid: 4711, ..report(IDS[1], "follower", 2, IDS[0], &[]) }),
        );
        assert_eq!(
            (cluster.members[1].pid(), cluster.members[1].managed_pid()),
            (Some(4711), None)
        );
        cluster.on_report(1, None);
        assert_eq!(cluster.members[1].role(), "down");
    }
}
