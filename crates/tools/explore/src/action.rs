//! The commands that a search may run, and the states in which each is possible.

use crate::setup::{Explored, Setup};
use checker::Standing;
use clap::ValueEnum;
use consensus::NodeId;
use script::{ClusterView, MemberView, MessageView, ProcessState};
use std::fmt;

/// A group of actions that differ only in their members or messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Kind {
    /// The normal schedule: deliver the oldest message, or else fire the next timer
    #[value(skip)]
    Step,
    /// Let time pass while messages are delivered
    Run,
    /// Let time pass while messages stay in flight
    Delay,
    /// Deliver a message before older ones
    Reorder,
    Drop,
    Copy,
    /// Cut one or both directions of a link, or isolate a member
    Cut,
    Heal,
    /// Cut the power, or kill the process
    Crash,
    Restart,
    /// Lose entries of a member that is down
    Corrupt,
    /// Copy a disk, put the copy back, or wipe the disk
    Revert,
    Pause,
    Resume,
    /// Delay a member's syncs
    SlowDisk,
    Sync,
    /// Delay a member's replica
    SlowReplica,
    /// A verdict of the failure detector, or a refused connection, whether true or not
    Suspect,
    Write,
    Read,
    Cancel,
    Transfer,
    Change,
    Snapshot,
    /// Make an original's DIFF omit a transaction
    Gap,
}

/// A script command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Step(u8),
    Stabilize,
    /// The duration is in milliseconds.
    Run(u64),
    Delay(u64),
    Deliver(MessageView),
    Drop(MessageView),
    Copy(MessageView),
    HealAll,
    /// A verb for both directions of a link.
    OnLink(&'static str, NodeId, NodeId),
    CutOneWay(NodeId, NodeId),
    /// A verb, its member, and further arguments.
    OnMember(&'static str, NodeId, &'static str),
    Refuse {
        peer: NodeId,
        at: NodeId,
    },
    Transfer(NodeId, NodeId),
    /// Raft: a member proposes `learn`, `add` or `remove` for another.
    Change(NodeId, &'static str, NodeId),
    /// Zab: a member proposes a membership, given as bitmaps of ids.
    Reconfig {
        at: NodeId,
        voters: u16,
        observers: u16,
    },
    /// Raft: the entries after an index are lost, and perhaps also their last position.
    Corrupt {
        id: NodeId,
        after: u64,
        has_bound: bool,
    },
}

impl Kind {
    pub(crate) fn deviations() -> impl Iterator<Item = Kind> {
        Kind::value_variants().iter().copied()
    }

    /// All actions of this kind that are possible in `view`.
    pub(crate) fn actions<P: Explored>(self, view: &ClusterView, setup: &Setup) -> Vec<Action> {
        let all = || view.members.iter();
        let alive = || all().filter(|member| member.process != ProcessState::Down);
        let in_state = |state| all().filter(move |member| member.process == state);
        let running = || in_state(ProcessState::Running);
        let on = |verb, rest| move |member: &MemberView| Action::OnMember(verb, member.id, rest);
        let others = |id: NodeId| all().map(|member| member.id).filter(move |&other| other != id);
        let links = || all().flat_map(|member| others(member.id).map(|peer| (member.id, peer)));
        let timeout = setup.timeout_ms;

        match self {
            Kind::Step => [1, 1, 2, 3, 5, 8]
                .map(Action::Step)
                .into_iter()
                .chain([Action::Stabilize; 2])
                .collect(),
            Kind::Run => [timeout / 10, timeout / 2, timeout * 2].map(Action::Run).into(),
            Kind::Delay => {
                [timeout / 100, timeout / 10, timeout / 2, timeout * 11 / 10, timeout * 2]
                    .map(Action::Delay)
                    .into()
            }
            Kind::Reorder => selectable_messages(view)
                .filter(|it| is_deliverable(view, it))
                .map(Action::Deliver)
                .collect(),
            Kind::Drop => selectable_messages(view)
                .filter(|it| !it.is_on_connection)
                .map(Action::Drop)
                .collect(),
            Kind::Copy => selectable_messages(view)
                .filter(|it| P::may_copy(it, view))
                .map(Action::Copy)
                .collect(),
            Kind::Cut => {
                let intact = || links().filter(|link| !view.cuts.contains(link));
                let both_ways =
                    intact().filter(|(a, b)| a < b).map(|(a, b)| Action::OnLink("cut", a, b));
                let one_way = intact().map(|(from, to)| Action::CutOneWay(from, to));
                both_ways.chain(one_way).chain(alive().map(on("isolate", ""))).collect()
            }
            Kind::Heal => view
                .cuts
                .iter()
                .flat_map(|&(a, b)| [Action::OnLink("heal", a, b), Action::HealAll])
                .collect(),
            Kind::Crash => {
                alive().map(on("crash", "")).chain(alive().map(on("kill", ""))).collect()
            }
            Kind::Restart => in_state(ProcessState::Down).map(on("restart", "")).collect(),
            // The entries of a member that has forgotten may have only one other copy.
            Kind::Corrupt if all().any(|it| it.standing.lost_rank == Some(Standing::FORGOTTEN)) => {
                Vec::new()
            }
            Kind::Corrupt => in_state(ProcessState::Down)
                .filter(|it| !it.is_original)
                .flat_map(P::corruptions)
                .collect(),
            // After a removal, a member can be the only voter, and so have the only copy of a
            // committed entry.
            Kind::Revert if setup.changes_members => Vec::new(),
            Kind::Revert => {
                let commands = [("save", ""), ("revert", "tolerated=on"), ("wipe", "tolerated=on")];
                let members = all().filter(|_| setup.commands[0].contains("records=on"));
                members
                    .flat_map(|member| commands.map(|(verb, rest)| on(verb, rest)(member)))
                    .collect()
            }
            Kind::Pause => running().map(on("pause", "")).collect(),
            Kind::Resume => {
                let replicas =
                    alive().filter(|member| member.is_replica_paused).map(on("replica", "resume"));
                in_state(ProcessState::Paused).map(on("resume", "")).chain(replicas).collect()
            }
            Kind::SlowDisk => all()
                .map(|it| on("disk", if it.is_disk_manual { "instant" } else { "manual" })(it))
                .collect(),
            Kind::Sync => {
                let waiting = || alive().filter(|member| member.has_unsynced_writes);
                waiting().map(on("sync", "count=1")).chain(waiting().map(on("sync", ""))).collect()
            }
            Kind::SlowReplica => alive()
                .filter(|member| !member.is_replica_paused)
                .map(on("replica", "pause"))
                .collect(),
            Kind::Suspect => {
                let refusal = |member: &MemberView| {
                    let peer =
                        member.role.leader(member.id).filter(|&leader| leader != member.id)?;
                    Some(Action::Refuse { peer, at: member.id })
                };
                running()
                    .filter(|it| it.monitors_leader)
                    .map(on("suspect", ""))
                    .chain(running().filter_map(refusal))
                    .collect()
            }
            Kind::Write => running().map(on("propose", "x")).collect(),
            Kind::Read => running().map(on("read", "")).collect(),
            Kind::Cancel => alive()
                .filter(|it| it.pending_writes > 0 && !P::ORDERS_WRITES)
                .map(on("cancel", ""))
                .collect(),
            Kind::Transfer => {
                let leaders = running()
                    .filter(|member| member.role == consensus::Role::Leader || !P::ORDERS_WRITES);
                let targets = |id| {
                    others(id)
                        .map(move |to| Action::Transfer(id, to))
                        .chain([Action::OnMember("transfer", id, "")])
                };
                leaders.flat_map(|member| targets(member.id)).collect()
            }
            Kind::Change if !setup.rollout.is_empty() => setup.rollout.clone(),
            Kind::Change => running()
                .filter(|_| setup.changes_members)
                .flat_map(|member| P::changes(member, view))
                .collect(),
            Kind::Snapshot => running()
                .filter(|member| member.applied > member.base)
                .map(on("snapshot", ""))
                .collect(),
            Kind::Gap => running()
                .filter(|member| member.is_original && P::ORDERS_WRITES)
                .map(on("gap", ""))
                .collect(),
        }
    }
}

/// The messages that a command can select: the oldest of each name on a link, but on a connection
/// only the oldest of all.
fn selectable_messages(view: &ClusterView) -> impl Iterator<Item = MessageView> {
    let hides = |older: &MessageView, message: &MessageView| {
        let is_same_stream =
            older.name == message.name || older.is_on_connection && message.is_on_connection;
        (older.from, older.to) == (message.from, message.to) && is_same_stream
    };
    let is_first = move |&(at, message): &(usize, &MessageView)| {
        !view.messages[..at].iter().any(|older| hides(older, message))
    };
    view.messages.iter().enumerate().filter(is_first).map(|(_, message)| *message)
}

fn is_deliverable(view: &ClusterView, message: &MessageView) -> bool {
    view.members
        .iter()
        .any(|member| member.id == message.to && member.process == ProcessState::Running)
}

impl Action {
    /// The member that must be running for this action.
    pub(crate) fn client_member(self) -> Option<NodeId> {
        match self {
            Action::OnMember("propose" | "read" | "transfer" | "snapshot", id, _)
            | Action::Transfer(id, _)
            | Action::Change(id, ..)
            | Action::Reconfig { at: id, .. } => Some(id),
            _ => None,
        }
    }

    /// Whether the action is aimed at member `id`.
    pub(crate) fn concerns(self, id: NodeId) -> bool {
        match self {
            Action::OnMember(_, member, _) | Action::Corrupt { id: member, .. } => member == id,
            Action::OnLink(_, a, b) | Action::CutOneWay(a, b) => a == id || b == id,
            _ => self.client_member() == Some(id),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let on_message =
            |f: &mut fmt::Formatter<'_>,
             verb: &str,
             MessageView { from, to, name, .. }: MessageView| {
                let quote = if name.contains('(') { "\"" } else { "" };
                write!(f, "{verb} from={from} to={to} {quote}{name}{quote} count=1")
            };
        let ids = |bits: u16| {
            (1..10)
                .filter(|id| bits >> id & 1 == 1)
                .map(|id| id.to_string())
                .collect::<Vec<_>>()
                .join(" ")
        };

        match *self {
            Action::Step(count) => write!(f, "step {count}"),
            Action::Stabilize => write!(f, "stabilize"),
            Action::Run(milliseconds) => write!(f, "run {milliseconds}ms"),
            Action::Delay(milliseconds) => write!(f, "advance {milliseconds}ms"),
            Action::Deliver(message) => on_message(f, "deliver", message),
            Action::Drop(message) => on_message(f, "drop", message),
            Action::Copy(message) => on_message(f, "copy", message),
            Action::HealAll => write!(f, "heal"),
            Action::OnLink(verb, a, b) => write!(f, "{verb} {a}-{b}"),
            Action::CutOneWay(from, to) => write!(f, "cut from={from} to={to}"),
            Action::OnMember(verb, id, "") => write!(f, "{verb} {id}"),
            Action::OnMember(verb, id, rest) => write!(f, "{verb} {id} {rest}"),
            Action::Refuse { peer, at } => write!(f, "refuse {peer} at {at}"),
            Action::Transfer(from, to) => write!(f, "transfer {from} {to}"),
            Action::Change(at, verb, id) => write!(f, "change {at} \"{verb} {id}\""),
            Action::Reconfig { at, voters, observers: 0 } => {
                write!(f, "reconfig {at} {}", ids(voters))
            }
            Action::Reconfig { at, voters, observers } => {
                write!(f, "reconfig {at} {} observers=\"{}\"", ids(voters), ids(observers))
            }
            Action::Corrupt { id, after, has_bound: true } => {
                write!(f, "corrupt {id} after={after}")
            }
            Action::Corrupt { id, after, has_bound: false } => {
                write!(f, "corrupt {id} after={after} bound=off")
            }
        }
    }
}
