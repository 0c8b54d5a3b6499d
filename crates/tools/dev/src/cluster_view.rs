//! Tracks the last known state of each member and derives events from its status reports.

use super::flavor::ClusterKind;
use journal::{Event, StatusEvent};
use runtime::status_client::{LinkReport, MemberReport};
use std::collections::VecDeque;
use std::time::{Instant, SystemTime};

/// Maximum number of events kept for display.
const SENTENCES_KEPT: usize = 100;

/// An event is dropped if it duplicates one of the last `DEDUP_EVENTS` events within `DEDUP_WINDOW_MS`.
const REPEATED_WITHIN: usize = 8;
const REPEATED_MS: u64 = 30_000;

/// The cluster's state as the supervisor sees it.
#[derive(Debug)]
pub(super) struct ClusterView {
    pub(super) flavor: ClusterKind,
    pub(super) members: Vec<Member>,
    /// Recent events, oldest first.
    pub(super) story: VecDeque<TimestampedEventText>,
}

/// A member's state as the supervisor sees it.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) client: String,
    pub(super) peer: String,
    pub(super) state: ProcessState,
    /// The member was permanently removed from the cluster.
    pub(super) removed: bool,
    /// Member id in hex. Empty until the first status report.
    id: String,
    /// PID of the most recently spawned process, used to ignore responses that arrive after its exit.
    last_pid: u32,
    /// The latest status report.
    pub(super) report: Option<MemberReport>,
    /// The last decision added to the event log.
    told: Option<StatusEvent>,
    /// The cluster's commit index when this member started. Until that is applied, the membership changes it reports are log
    /// replay.
    reads_up_to: Option<u64>,
    /// A different server responds at this member's address.
    pub(super) stranger: bool,
}

/// Whether a member's process is running.
#[derive(Clone, Debug)]
pub(super) enum ProcessState {
    Running {
        pid: u32,
        /// Whether the supervisor spawned the process. It never signals any other process.
        ours: bool,
        /// Whether the last status poll succeeded.
        answers: bool,
    },
    Down {
        /// For example, "killed by signal 9".
        why: String,
        /// Time of the automatic restart, if one is scheduled.
        restart: Option<Instant>,
    },
}

/// A human-readable event log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct TimestampedEventText {
    /// Unix time in milliseconds, taken by the originating process. All processes share this machine's clock.
    pub(super) wall_ms: u64,
    pub(super) text: String,
    /// The index of the reporting member, and its event without durations. `None` if there is no known event.
    pub(super) origin: Option<(usize, Event)>,
}

/// A change to show to the user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum MemberEventToShow {
    /// A member's role, term or leader changed.
    Role {
        member: usize,
    },
    /// A member's process is running but stopped responding.
    Silent {
        member: usize,
    },
    /// A member reported a protocol decision.
    Decided(TimestampedEventText),
}

impl ClusterView {
    pub(super) fn new(flavor: ClusterKind, members: impl IntoIterator<Item = (String, String, String)>) -> ClusterView {
        let mut board = ClusterView { flavor, members: Vec::new(), story: VecDeque::new() };
        members.into_iter().for_each(|(name, client, peer)| board.join(&name, client, peer));
        board
    }

    pub(super) fn join(&mut self, name: &str, client: String, peer: String) {
        self.members.push(Member {
            name: name.to_owned(),
            client,
            peer,
            state: ProcessState::Down { why: "not started yet".to_owned(), restart: None },
            removed: false,
            id: String::new(),
            last_pid: 0,
            report: None,
            told: None,
            reads_up_to: None,
            stranger: false,
        });
    }

    /// Logs a supervisor event with the current time.
    pub(super) fn say(&mut self, text: String) {
        self.tell(TimestampedEventText { wall_ms: wall_ms(), text, origin: None });
    }

    /// Records that a member's process was spawned.
    pub(super) fn started(&mut self, member: usize, pid: u32) {
        let reads_up_to = self.members.iter().filter_map(|member| Some(member.report.as_ref()?.commit)).max();
        let member = &mut self.members[member];
        let again = member.last_pid != 0;
        member.reads_up_to = reads_up_to;
        member.state = ProcessState::Running { pid, ours: true, answers: false };
        member.last_pid = pid;
        member.report = None;
        if again {
            let text = format!("{} restarted", member.name);
            self.tell(TimestampedEventText { wall_ms: wall_ms(), text, origin: None });
        }
    }

    /// Records that a member's process exited.
    pub(super) fn ended(&mut self, member: usize, why: String, restart: Option<Instant>) {
        let member = &mut self.members[member];
        let text = format!("{} is down: {why}", member.name);
        member.state = ProcessState::Down { why, restart };
        member.report = None;
        self.tell(TimestampedEventText { wall_ms: wall_ms(), text, origin: None });
    }

    /// Handles the result of a status poll (`None` if it failed or timed out) and returns the resulting events.
    pub(super) fn heard(&mut self, index: usize, report: Option<MemberReport>) -> Vec<MemberEventToShow> {
        let mut news = Vec::new();
        if self.members[index].removed && self.members[index].pid().is_none() {
            // Either a late response, or another process now uses the port.
            return news;
        }
        let report = self.own_report(index, report);
        let member = &mut self.members[index];
        let Some(report) = report else {
            match &mut member.state {
                ProcessState::Running { answers: answers @ true, ours: true, .. } => {
                    *answers = false;
                    // A removed member is expected to stop.
                    news.extend((!member.removed).then_some(MemberEventToShow::Silent { member: index }));
                }
                // A manually started process can be observed only through status polls.
                ProcessState::Running { ours: false, .. } => {
                    self.ended(index, "manually started process stopped responding".to_owned(), None)
                }
                _ => {}
            }
            return news;
        };
        // If the member was reported as unresponsive, report its recovery.
        let was_silent = matches!(member.state, ProcessState::Running { answers: false, .. });
        match &mut member.state {
            ProcessState::Running { answers, .. } => *answers = true,
            ProcessState::Down { .. } if report.pid == member.last_pid => return news,
            // The user started the member manually.
            state @ ProcessState::Down { .. } => *state = ProcessState::Running { pid: report.pid, ours: false, answers: true },
        }
        let changed = member
            .report
            .as_ref()
            .is_none_or(|before| before.role != report.role || before.term != report.term || before.leader != report.leader);
        let fresh = match &member.told {
            Some(told) => report.decisions.iter().rposition(|decision| decision == told).map_or(0, |at| at + 1),
            None => 0,
        };
        let mut decisions: Vec<StatusEvent> = report.decisions[fresh..].to_vec();
        if let Some(upto) = member.reads_up_to {
            decisions.retain(|decision| !matches!(decision.event, Event::MembershipChanged { .. }));
            member.reads_up_to = Some(upto).filter(|&upto| report.applied < upto);
        }
        member.told = report.decisions.last().cloned().or(member.told.take());
        let is_new = member.id.is_empty();
        member.id.clone_from(&report.id);
        member.report = Some(report);
        if is_new {
            self.name_in_story(index);
        }
        for decision in decisions {
            let origin = (decision.event != Event::Unknown).then(|| (index, decision.event.without_durations()));
            let sentence = TimestampedEventText { wall_ms: decision.wall_ms, text: self.sentence(index, &decision.text), origin };
            self.tell(sentence.clone());
            news.push(MemberEventToShow::Decided(sentence));
        }
        if changed || was_silent {
            news.push(MemberEventToShow::Role { member: index });
        }
        news
    }

    /// Returns `report` only if it came from this member. Another cluster's member may have bound the port while this member was
    /// down.
    fn own_report(&mut self, index: usize, report: Option<MemberReport>) -> Option<MemberReport> {
        let member = &mut self.members[index];
        let Some(report) = report else {
            member.stranger = false;
            return None;
        };
        let is_other_process = matches!(member.state, ProcessState::Running { pid, .. } if report.pid != 0 && report.pid != pid);
        let differs = |said: &str, own: &str| !said.is_empty() && !own.is_empty() && said != own;
        // Servers of two ensembles may share an id, but not a client port.
        let is_other_member =
            differs(&report.id, &member.id) || differs(&report.name, &member.name) || differs(&report.client, &member.client);
        if !is_other_member && !is_other_process {
            member.stranger = false;
            return Some(report);
        }
        if is_other_member && !std::mem::replace(&mut member.stranger, true) {
            let text = format!("a member of another cluster (pid {}) is using the address of {}", report.pid, member.name);
            self.say(text);
        }
        None
    }

    /// Replaces a member's id with its name in events that were recorded before the id was known.
    fn name_in_story(&mut self, index: usize) {
        let (flavor, member) = (self.flavor, &self.members[index]);
        if flavor == ClusterKind::Etcd {
            self.story.iter_mut().for_each(|sentence| sentence.text = sentence.text.replace(&member.id, &member.name));
        }
    }

    /// Returns the responsive member that claims leadership in the highest term.
    pub(super) fn leader(&self) -> Option<&Member> {
        let leads = |member: &&Member| member.answers() && member.report.as_ref().is_some_and(|report| report.role == "leader");
        self.members.iter().filter(leads).max_by_key(|member| member.report.as_ref().map(|report| report.term))
    }

    pub(super) fn name_of(&self, id: &str) -> Option<&str> {
        self.members.iter().find(|member| member.id == id).map(|member| member.name.as_str())
    }

    /// Whether there is a leader and every running member follows it.
    pub(super) fn is_settled(&self) -> bool {
        let Some(leader) = self.leader().and_then(|leader| leader.report.as_ref()) else { return false };
        self.members.iter().all(|member| {
            let follows = |report: &MemberReport| report.leader.as_ref() == Some(&leader.id) && report.term == leader.term;
            member.answers() && member.report.as_ref().is_some_and(follows)
        })
    }

    /// Returns a warning to append to a membership change message if members other than `index` are unresponsive.
    pub(super) fn missing_beside(&self, index: usize) -> String {
        let others = self.members.iter().enumerate().filter(|(other, member)| *other != index && !member.removed);
        let missing: Vec<&str> = others.filter(|(_, member)| !member.answers()).map(|(_, member)| member.name.as_str()).collect();
        match &missing[..] {
            [] => String::new(),
            [one] => format!(". {one} is not responding: the cluster rejects the change until it has been back for 5 s"),
            more => format!(
                ". {} are not responding: the cluster rejects the change until they have been back for 5 s",
                more.join(" and ")
            ),
        }
    }

    /// Inserts an event in timestamp order. Members are polled independently, so events arrive out of order.
    fn tell(&mut self, sentence: TimestampedEventText) {
        // A member without a quorum reports the same event repeatedly.
        let is_told = |earlier: &TimestampedEventText| {
            sentence.wall_ms.abs_diff(earlier.wall_ms) < REPEATED_MS
                && earlier.origin == sentence.origin
                && (sentence.origin.is_some() || earlier.text == sentence.text)
        };
        if self.story.iter().rev().take(REPEATED_WITHIN).any(is_told) {
            return;
        }
        let at = self.story.iter().rposition(|earlier| earlier.wall_ms <= sentence.wall_ms).map_or(0, |at| at + 1);
        self.story.insert(at, sentence);
        if self.story.len() > SENTENCES_KEPT {
            self.story.pop_front();
        }
    }

    /// Prefixes `text` with the member's name and, for etcd, replaces member ids with names.
    fn sentence(&self, member: usize, text: &str) -> String {
        // ZooKeeper server ids are small integers, so replacing them would also match unrelated numbers.
        if self.flavor == ClusterKind::Zookeeper {
            return format!("{} (server {}): {text}", self.members[member].name, self.members[member].id);
        }
        let mut sentence = format!("{} {text}", self.members[member].name);
        for member in self.members.iter().filter(|member| !member.id.is_empty()) {
            sentence = sentence.replace(&member.id, &member.name);
        }
        sentence
    }
}

impl Member {
    pub(super) fn answers(&self) -> bool {
        matches!(self.state, ProcessState::Running { answers: true, .. })
    }

    pub(super) fn pid(&self) -> Option<u32> {
        match self.state {
            ProcessState::Running { pid, .. } => Some(pid),
            ProcessState::Down { .. } => None,
        }
    }

    /// Returns the PID if the supervisor spawned the process.
    pub(super) fn own_pid(&self) -> Option<u32> {
        match self.state {
            ProcessState::Running { pid, ours: true, .. } => Some(pid),
            _ => None,
        }
    }

    /// Returns this member's report on its link to `other`, or `None` if this member is unresponsive.
    pub(super) fn link_to(&self, other: &Member) -> Option<&LinkReport> {
        let report = self.report.as_ref().filter(|_| self.answers())?;
        report.links.iter().find(|link| link.id == other.id)
    }

    /// Returns the member's role, or its process state if the role is unknown.
    pub(super) fn role(&self) -> &str {
        match (&self.state, &self.report) {
            (ProcessState::Down { .. }, _) => "down",
            (ProcessState::Running { answers: false, .. }, None) => "starting",
            (ProcessState::Running { answers: false, .. }, Some(_)) => "silent",
            (ProcessState::Running { .. }, Some(report)) => &report.role,
            (ProcessState::Running { .. }, None) => "starting",
        }
    }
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

    fn board() -> ClusterView {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let mut board = ClusterView::new(ClusterKind::Etcd, (1..=3).map(|i| (format!("m{i}"), url(i), url(i + 10))));
        for (i, id) in IDS.iter().enumerate() {
            board.started(i, 100 + i as u32);
            board.heard(i, Some(report(id, if i == 0 { "leader" } else { "follower" }, 2, IDS[0], &[])));
        }
        board
    }

    fn report(id: &str, role: &str, term: u64, leader: &str, decisions: &[&str]) -> MemberReport {
        let decisions =
            decisions.iter().map(|text| StatusEvent { wall_ms: 1, text: (*text).to_owned(), event: Event::Unknown }).collect();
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
    fn the_cluster_is_settled_when_all_follow_one_leader() {
        let mut board = board();
        assert!(board.is_settled());
        assert_eq!(board.leader().map(|leader| leader.name.as_str()), Some("m1"));
        board.ended(0, "killed by signal 9".to_owned(), None);
        assert!(board.leader().is_none() && !board.is_settled());
        assert_eq!(board.members[0].role(), "down");
    }

    #[test]
    fn of_two_that_claim_to_lead_the_later_term_is_right() {
        let mut board = board();
        board.heard(1, Some(report(IDS[1], "leader", 3, IDS[1], &[])));
        assert_eq!(board.leader().map(|leader| leader.name.as_str()), Some("m2"));
    }

    #[test]
    fn a_decision_is_told_once_and_with_names_also_of_the_dead() {
        let mut board = board();
        board.ended(0, "killed by signal 9".to_owned(), None);
        let decision = format!("started an election in term 3: connection to {} refused", IDS[0]);
        let news = board.heard(1, Some(report(IDS[1], "candidate", 3, "", &[&decision])));
        let text = "m2 started an election in term 3: connection to m1 refused".to_owned();
        assert_eq!(
            news,
            [
                MemberEventToShow::Decided(TimestampedEventText { wall_ms: 1, text: text.clone(), origin: None }),
                MemberEventToShow::Role { member: 1 }
            ]
        );
        let news = board.heard(1, Some(report(IDS[1], "candidate", 3, "", &[&decision])));
        assert_eq!(news, []);
        // The decision's timestamp precedes m1's exit.
        let story: Vec<&str> = board.story.iter().map(|sentence| sentence.text.as_str()).collect();
        assert_eq!(story, [text.as_str(), "m1 is down: killed by signal 9"]);
    }

    #[test]
    fn what_differs_by_some_milliseconds_only_is_told_once() {
        let mut board = board();
        let campaign = |(term, elapsed_ms)| StatusEvent {
            wall_ms: 1,
            text: format!("{term} {elapsed_ms}"),
            event: Event::Campaigned { term, pre_vote: true, reason: journal::Reason::NoLeader { elapsed_ms } },
        };
        let decisions = [(3, 990), (3, 1_000), (4, 990), (5, 990)].map(campaign).into();
        board.heard(2, Some(MemberReport { decisions, ..report(IDS[2], "follower", 2, IDS[0], &[]) }));
        assert_eq!(board.story.len(), 3, "{:?}", board.story);
    }

    #[test]
    fn a_member_that_stops_answering_is_told_once() {
        let mut board = board();
        assert_eq!(board.heard(2, None), [MemberEventToShow::Silent { member: 2 }]);
        assert_eq!(board.heard(2, None), []);
        assert_eq!((board.members[2].role(), board.is_settled()), ("silent", false));
        // A member that becomes responsive again emits an event even if nothing else changed.
        let same = || Some(report(IDS[2], "follower", 2, IDS[0], &[]));
        assert_eq!(board.heard(2, same()), [MemberEventToShow::Role { member: 2 }]);
        assert_eq!(board.heard(2, same()), []);
        assert!(board.is_settled());
    }

    #[test]
    fn whoever_takes_a_dead_members_port_is_not_taken_for_it() {
        let mut board = board();
        board.ended(1, "killed by signal 9".to_owned(), None);
        let stranger =
            || Some(MemberReport { pid: 4711, name: "default".to_owned(), ..report("cafe", "leader", 9, "cafe", &[]) });
        for _ in 0..2 {
            assert_eq!(board.heard(1, stranger()), []);
        }
        assert_eq!((board.members[1].role(), board.leader().map(|leader| leader.name.as_str())), ("down", Some("m1")));
        let said = "a member of another cluster (pid 4711) is using the address of m2";
        assert_eq!(board.story.iter().filter(|sentence| sentence.text == said).count(), 1);
        // After a restart, the foreign server still holds the port and is still ignored.
        board.started(1, 102);
        board.heard(1, stranger());
        assert_eq!(board.members[1].role(), "starting");
    }

    #[test]
    fn a_server_of_another_ensemble_is_known_by_its_port_for_clients() {
        let client = |port: u16| format!("127.0.0.1:{port}");
        let servers = (1..=3).map(|i| (format!("m{i}"), client(i), client(i + 10)));
        let mut board = ClusterView::new(ClusterKind::Zookeeper, servers);
        let server = |pid, port| Some(MemberReport { pid, client: client(port), ..report("2", "follower", 1, "3", &[]) });
        board.started(1, 100);
        board.heard(1, server(100, 2));
        board.ended(1, "killed by signal 9".to_owned(), None);
        board.heard(1, server(4711, 21));
        assert_eq!((board.members[1].role(), board.members[1].stranger), ("down", true));
        board.heard(1, server(4712, 2));
        assert_eq!((board.members[1].pid(), board.members[1].stranger), (Some(4712), false), "manually started server");
    }

    #[test]
    fn of_a_member_that_was_removed_nothing_more_is_heard() {
        let mut board = board();
        board.members[2].removed = true;
        assert_eq!(board.heard(2, None), [], "removed member is expected to stop");
        board.ended(2, "exited with code 0".to_owned(), None);
        let told = board.story.len();
        for pid in [102, 4711] {
            assert_eq!(board.heard(2, Some(MemberReport { pid, ..report(IDS[2], "leader", 9, IDS[2], &["leads"]) })), []);
        }
        assert_eq!((board.members[2].role(), board.story.len()), ("down", told));
    }

    #[test]
    fn a_new_member_does_not_tell_again_what_it_reads_of_the_past() {
        let mut board = board();
        board.heard(0, Some(MemberReport { commit: 9, ..report(IDS[0], "leader", 2, IDS[0], &["learners are 4444"]) }));
        board.join("m4", "http://127.0.0.1:4".to_owned(), "http://127.0.0.1:14".to_owned());
        board.started(3, 104);
        let says = |applied, decisions: &[&str]| {
            let mut report = MemberReport { applied, ..report("4444", "follower", 2, IDS[0], decisions) };
            for decision in &mut report.decisions {
                decision.event = Event::MembershipChanged { voters: vec![], outgoing: vec![], learners: vec![] };
            }
            Some(report)
        };
        assert_eq!(board.heard(3, says(3, &["voters are now 1"])), [MemberEventToShow::Role { member: 3 }]);
        assert_eq!(board.heard(3, says(9, &["voters are now 1", "voters are now 2"])), []);
        assert_eq!(board.heard(3, says(10, &["voters are now 1", "voters are now 2", "voters are now 3"])).len(), 1);
        let story: Vec<&str> = board.story.iter().map(|sentence| sentence.text.as_str()).collect();
        assert_eq!(story, ["m1 learners are m4", "m4 voters are now 3"], "id should be replaced with the name");
    }

    #[test]
    fn a_member_that_was_started_by_hand_is_seen() {
        let mut board = board();
        board.ended(1, "exit code 1".to_owned(), None);
        board.heard(1, Some(MemberReport { pid: 101, ..report(IDS[1], "follower", 2, IDS[0], &[]) }));
        assert_eq!(board.members[1].role(), "down", "late response from an exited process");
        board.heard(1, Some(MemberReport { pid: 4711, ..report(IDS[1], "follower", 2, IDS[0], &[]) }));
        assert_eq!((board.members[1].pid(), board.members[1].own_pid()), (Some(4711), None));
        board.heard(1, None);
        assert_eq!(board.members[1].role(), "down");
    }
}
