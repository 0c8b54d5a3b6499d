//! The interface between the runner and a protocol, and the state that a member starts with.

use crate::args::Args;
use crate::disk::PromiseAndLog;
use crate::members::ClusterMembership;
use crate::world::World;
use consensus::{Configuration, Consensus, Entry, Instant, LinkKind, NodeId, Output, Position, Promise};
use core::fmt;
use core::time::Duration;
use std::error::Error;

pub type CommandResult = Result<(), Box<dyn Error>>;

/// A protocol that scripts can be written for.
pub trait Protocol: Sized + 'static {
    /// A message between members.
    type Message: Clone;
    /// A member's decision, with its reason.
    type Decision: fmt::Display;
    /// The consensus implementation.
    type Core: Consensus<Message = Self::Message, Decision = Self::Decision>;
    /// Settings of the `cluster` command, shared by all members.
    type Settings: Clone + Default;
    /// Short labels for opaque message fields, assigned in order of appearance.
    type Names: Clone + Default;

    /// Extra data that travels with a message but has no field in it.
    type Beside: Clone + Default;
    /// Protocol-specific persistent state besides the hard state and the log.
    type Kept: Clone + Default;

    /// The protocol's name for an epoch.
    const EPOCH: &'static str;
    /// The phrase that describes a member in the candidate role.
    const CANDIDATE: &'static str = "is a candidate";
    /// The link kind that always exists between members, without being opened.
    const LINK: LinkKind = LinkKind::Peer;
    /// Whether every member starts with an empty snapshot that it can send.
    const BEGINS_WITH_A_SNAPSHOT: bool = false;
    /// Whether snapshots include the membership. Zab sends it separately.
    const SNAPSHOTS_NAME_MEMBERS: bool = true;

    /// Splits `count` members into voters and learners.
    fn configuration(_settings: &Self::Settings, count: u64) -> Configuration {
        Configuration::of((1..=count).map(NodeId))
    }

    /// The link kind that carries `message`. Any kind other than [`Protocol::LINK`] is connection-oriented and must be opened by
    /// the protocol.
    fn link(_message: &Self::Message) -> LinkKind {
        Self::LINK
    }

    /// The position after `previous` in `epoch`.
    fn following(previous: Position, epoch: u64) -> Position {
        Position::new(epoch, previous.index + 1)
    }

    /// Offset in `log` of the first entry to return for a fetch from `first`, if available. `log` starts after `base`.
    fn first_fetched(_base: Position, log: &[Entry], first: u64) -> Option<usize> {
        log.iter().position(|entry| entry.position.index == first)
    }

    /// The number that identifies `position` in fetch requests.
    fn number(position: Position) -> u64 {
        position.index
    }

    /// Formats the hard state for `status`.
    fn promise(promise: &Promise) -> String {
        format!("voted for {}", promise.vote.map_or("no candidate".into(), |vote| vote.to_string()))
    }

    /// The candidate that a member last voted for.
    fn vote(_core: Option<&Self::Core>, promise: &Promise) -> Option<NodeId> {
        promise.vote
    }

    /// The hard state of a member that is synchronized with the leader of `epoch`.
    fn promised(epoch: u64) -> Promise {
        Promise { epoch, ..Promise::default() }
    }

    /// Sets `key` to `value`. Returns `false` for an unknown key.
    fn set(settings: &mut Self::Settings, key: &str, value: &str) -> Result<bool, Box<dyn Error>>;

    /// Minimum time that members wait for a leader.
    fn patience(settings: &Self::Settings) -> Duration;

    /// Starts a member.
    fn start(settings: &Self::Settings, found: RecoveredState<'_, Self::Kept>) -> Self::Core;

    /// Applies a new membership to the core.
    fn reconfigure(
        core: &mut Self::Core,
        now: Instant,
        members: &ClusterMembership,
        out: &mut Vec<Output<Self::Message, Self::Decision>>,
    ) {
        core.reconfigure(now, members.new.clone(), out);
    }

    /// Restores the membership after a snapshot was installed.
    fn resume(_core: &mut Self::Core, _members: &ClusterMembership) {}

    /// Returns the extra data to send with a message.
    fn beside(_core: &Self::Core, _message: &Self::Message) -> Self::Beside {
        Self::Beside::default()
    }

    /// Passes the attachment of the next message to the core.
    fn hear_beside(_core: &mut Self::Core, _beside: Self::Beside) {}

    /// Returns the extra state to restore after a restart.
    fn keep(_core: &Self::Core) -> Self::Kept {
        Self::Kept::default()
    }

    /// The typed form of a decision.
    fn event(decision: &Self::Decision) -> journal::Event;

    /// The message's name, by which scripts select it.
    fn name(message: &Self::Message) -> &'static str;

    /// Formats a message, starting with its name.
    fn tell(names: &mut Self::Names, message: &Self::Message) -> String;

    /// Whether the message is periodic background traffic, such as a heartbeat.
    fn is_routine(settings: &Self::Settings, message: &Self::Message) -> bool;

    /// Runs a protocol-specific command. Returns `false` for an unknown command.
    fn command(world: &mut World<Self>, name: &str, args: &mut Args<'_>) -> Result<bool, Box<dyn Error>>;
}

/// The state that a member recovers when it starts.
pub struct RecoveredState<'a, K> {
    pub id: NodeId,
    pub now: Instant,
    /// Fixed election timeout, without randomization.
    pub timer: Duration,
    /// The synced contents of the disk.
    pub disk: &'a PromiseAndLog,
    /// The state machine's applied position.
    pub applied: Position,
    /// See [`Protocol::ExtraState`].
    pub kept: &'a K,
    /// The membership as of `applied`.
    pub members: &'a ClusterMembership,
}
