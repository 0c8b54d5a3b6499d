//! The interface between the runner and a protocol, and the state that a member starts with.

use crate::args::Args;
use crate::disk::{Disk, DiskImage};
use crate::members::ClusterMembership;
use crate::world::World;
use checker::{Checker, Rules, SharedChecker};
use consensus::{
    Configuration, Consensus, Entry, HardState, Instant, LinkKind, NodeId, Output, Position, Role,
};
use core::fmt;
use core::time::Duration;
use std::error::Error;

pub type CommandResult = Result<(), Box<dyn Error>>;

/// A protocol that scripts can be written for.
pub trait Protocol: Clone + 'static {
    /// A message between members.
    type Message: Clone;
    /// A member's decision, with its reason.
    type Decision: fmt::Display + Clone;
    /// The consensus implementation.
    type Core: Consensus<Message = Self::Message, Decision = Self::Decision> + Clone;
    /// The simulator's invariants.
    type Rules: Rules<Core = Self::Core>;
    /// The behavior of the original implementation.
    type Imitation: Imitation<Self::Message>;
    /// Settings of the `cluster` command, shared by all members.
    type Settings: Clone + Default;
    /// The core's own configuration, which is part of the settings.
    type Config;
    /// Short labels for opaque message fields, assigned in order of appearance.
    type Names: Clone + Default;

    /// Extra data that travels with a message but has no field in it.
    type Attachment: Clone + Default;
    /// Protocol-specific persistent state besides the hard state and the log.
    type ExtraState: Clone + Default;

    /// The protocol's name for an epoch.
    const EPOCH: &'static str;
    /// The phrase that describes a member in the candidate role.
    const CANDIDATE: &'static str = "is a candidate";
    /// The link kind that always exists between members, without being opened.
    const LINK: LinkKind = LinkKind::Peer;
    /// Whether every member starts with an empty snapshot that it can send.
    const HAS_INITIAL_SNAPSHOT: bool = false;
    /// Whether snapshots include the membership. Zab sends it separately.
    const SNAPSHOT_HAS_MEMBERSHIP: bool = true;
    /// Whether a client's writes keep their order, as in ZooKeeper. Otherwise they are independent
    /// and can be canceled.
    const ORDERS_WRITES: bool = false;
    /// Whether the original accepts connection-oriented links only while it leads.
    const ORIGINAL_LISTENS_ONLY_AS_LEADER: bool = false;

    /// Splits `count` members into voters and learners.
    fn configuration(_settings: &Self::Settings, count: u64) -> Configuration {
        Configuration::of((1..=count).map(NodeId))
    }

    /// The link kind that carries `message`. Any kind other than [`Protocol::LINK`] is
    /// connection-oriented and must be opened by the protocol.
    fn link(_message: &Self::Message) -> LinkKind {
        Self::LINK
    }

    /// The position after `previous` in `epoch`.
    fn next_position(previous: Position, epoch: u64) -> Position {
        Position::new(epoch, previous.index + 1)
    }

    /// Offset in `log` of the first entry to return for a fetch from `first`, if available. `log`
    /// starts after `base`.
    fn fetch_offset(_base: Position, log: &[Entry], first: u64) -> Option<usize> {
        log.iter().position(|entry| entry.position.index == first)
    }

    /// The number that identifies `position` in fetch requests.
    fn fetch_index(position: Position) -> u64 {
        position.index
    }

    /// Formats the hard state for `status`.
    fn hard_state(hard_state: &HardState) -> String {
        format!(
            "voted for {}",
            hard_state.vote.map_or("no candidate".into(), |vote| vote.to_string())
        )
    }

    /// The candidate that a member last voted for.
    fn vote(_core: Option<&Self::Core>, hard_state: &HardState) -> Option<NodeId> {
        hard_state.vote
    }

    /// The hard state of a member that is synchronized with the leader of `epoch`.
    fn hard_state_for_epoch(epoch: u64) -> HardState {
        HardState { epoch, ..HardState::default() }
    }

    /// The core's configuration in the settings of member `id`.
    fn config(settings: &mut Self::Settings, id: NodeId) -> &mut Self::Config;

    /// Sets `key` to `value`. Returns `false` for an unknown key.
    fn set(settings: &mut Self::Settings, key: &str, value: &str) -> Result<bool, Box<dyn Error>>;

    /// Minimum time that members wait for a leader.
    fn election_timeout(settings: &Self::Settings) -> Duration;

    /// Starts a member.
    fn start(settings: &Self::Settings, state: RecoveredState<'_, Self::ExtraState>) -> Self::Core;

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
    fn attachment(_core: &Self::Core, _message: &Self::Message) -> Self::Attachment {
        Self::Attachment::default()
    }

    /// Passes the attachment of the next message to the core.
    fn receive_attachment(_core: &mut Self::Core, _attachment: Self::Attachment) {}

    /// Updates the extra state to restore after a restart.
    fn save_extra_state(
        _core: &Self::Core,
        _state: &mut Self::ExtraState,
        _checker: Option<&SharedChecker<Self::Rules>>,
    ) {
    }

    /// Erases the part of the extra state that is in the data directory.
    fn wipe_extra_state(state: &mut Self::ExtraState) {
        *state = Self::ExtraState::default();
    }

    /// Whether a member knows that it has lost synced data, and has not caught up yet.
    fn has_forgotten(_state: &Self::ExtraState) -> bool {
        false
    }

    /// Whether the protocol must stay safe if the disk of member `id` is replaced with `kept`.
    fn tolerates_loss(_world: &World<Self>, _id: NodeId, _kept: &Disk) -> bool {
        false
    }

    /// The protocol's part of the simulator's checker, for a new cluster.
    fn checker_record(
        settings: &Self::Settings,
        configuration: &Configuration,
    ) -> <Self::Rules as Rules>::ProtocolRecord;

    /// The options of a member's replica.
    fn replica_options(settings: &Self::Settings) -> replica::Options {
        let timeout = Self::election_timeout(settings);
        // Messages take no time, so the hang timeout would always expire in the same instant as a
        // timer of which it is a multiple.
        let stall_timeout = Duration::from_millis(1013);
        replica::Options {
            request_timeout: timeout * 7,
            stall_timeout,
            ..replica::Options::default()
        }
    }

    /// Reports the damage that a starting member finds on its disk.
    fn on_start(
        checker: &mut Checker<Self::Rules>,
        id: NodeId,
        disk: &DiskImage,
        is_original: bool,
    );

    /// Reports a client's write and its operation number.
    fn on_write(_checker: &mut Checker<Self::Rules>, _text: &str, _op: u64) {}

    /// Checks the other members when member `id` becomes leader.
    fn check_election(_world: &World<Self>, _id: NodeId, _epoch: u64) {}

    /// Tells a core with a replica whether a peer that has just connected is an original, as the
    /// handshake would.
    fn identify_peer(
        settings: &Self::Settings,
        core: &mut Self::Core,
        peer: NodeId,
        is_peer_original: bool,
        is_original: bool,
    );

    /// Whether a leader must handle `message` after the writes that its sender has forwarded
    /// before.
    fn follows_forwarded_writes(_message: &Self::Message) -> bool {
        false
    }

    /// Whether a server submits its ordered writes again after it has lost its leader.
    fn resubmits_writes(_settings: &Self::Settings) -> bool {
        true
    }

    /// The memberships in a member's extra state: the active one, followed by the pending ones.
    /// `None` if only its log has them.
    fn saved_memberships(_state: &Self::ExtraState) -> Option<Vec<(Position, Configuration)>> {
        None
    }

    /// Describes the membership, if it is part of the extra state rather than of the state machine.
    fn describe_membership(_state: &Self::ExtraState) -> Option<String> {
        None
    }

    /// The typed form of a decision.
    fn event(decision: &Self::Decision) -> journal::Event;

    /// The message's name, by which scripts select it.
    fn name(message: &Self::Message) -> &'static str;

    /// Formats a message, starting with its name.
    fn describe(names: &mut Self::Names, message: &Self::Message) -> String;

    /// Whether the message needs the path that carries the log: etcd's append stream, or Zab's
    /// quorum port.
    fn replicates_log(message: &Self::Message) -> bool;

    /// Whether the message is periodic background traffic, such as a heartbeat.
    fn is_routine(settings: &Self::Settings, message: &Self::Message) -> bool;

    /// Runs a protocol-specific command. Returns `false` for an unknown command.
    fn command(
        world: &mut World<Self>,
        name: &str,
        args: &mut Args<'_>,
    ) -> Result<bool, Box<dyn Error>>;
}

/// Rewrites the messages of a member, so that its peers see the original implementation.
pub trait Imitation<M>: Clone + Default {
    /// Returns the message that the original would send instead, if any.
    fn send(&mut self, to: NodeId, message: M) -> Option<M>;

    /// Decides what the original would do with a message.
    fn receive(&mut self, _role: Role, message: M) -> Reception<M> {
        Reception::Deliver(message)
    }
}

/// The original's reaction to a message.
pub enum Reception<M> {
    Deliver(M),
    Forward { to: NodeId, message: M },
    Ignore,
}

/// The state that a member recovers when it starts.
pub struct RecoveredState<'a, K> {
    pub id: NodeId,
    pub now: Instant,
    /// Fixed election timeout. `None` selects the random one.
    pub timer: Option<Duration>,
    pub seed: u64,
    /// Whether the member imitates the original.
    pub is_original: bool,
    /// Whether a replica runs around the core.
    pub has_replica: bool,
    /// The synced contents of the disk.
    pub disk: &'a DiskImage,
    /// The state machine's applied position.
    pub applied: Position,
    /// See [`Protocol::ExtraState`].
    pub extra_state: &'a K,
    /// The membership as of `applied`.
    pub members: &'a ClusterMembership,
}
