//! The state that every part of a replica reads. Only [`Replica`](crate::Replica) itself changes
//! it.

use crate::{Options, OverloadPolicy, ProtocolState};
use consensus::{Configuration, Instant, NodeId, Role, SmallSet, WallTime};

/// A replica's settings, its time, and its view of the cluster. The view lags behind the protocol
/// ([`crate::messages`]).
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) me: NodeId,
    pub(crate) options: Options,
    /// Time of the last event.
    pub(crate) now: Instant,
    pub(crate) wall: WallTime,

    pub(crate) epoch: u64,
    pub(crate) role: Role,
    /// See [`ProtocolReport::Role`](crate::ProtocolReport::Role).
    pub(crate) leadership: u64,
    /// Whether the state machine has been notified that this member is the leader.
    pub(crate) is_leading: bool,
    /// The last reported protocol state.
    pub(crate) protocol: ProtocolState,
    /// Peers with an open connection for forwarding requests.
    pub(crate) connected_peers: SmallSet<NodeId>,
    /// The applied membership.
    pub(crate) configuration: Configuration,
}

impl Context {
    pub(crate) fn new(
        me: NodeId,
        options: Options,
        protocol: ProtocolState,
        configuration: Configuration,
    ) -> Context {
        Context {
            me,
            options,
            now: Instant::ZERO,
            wall: WallTime::default(),
            epoch: protocol.epoch,
            role: Role::Follower { leader: None },
            leadership: 0,
            is_leading: false,
            protocol,
            connected_peers: SmallSet::new(),
            configuration,
        }
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.role.leader(self.me)
    }

    /// Whether the writes of a connection must keep their order.
    pub(crate) fn is_ordered(&self) -> bool {
        self.options.overload != OverloadPolicy::Shed
    }

    /// The deadline of a request that begins now.
    pub(crate) fn request_deadline(&self) -> Instant {
        self.now + self.options.request_timeout
    }

    /// The deadline for sending a write that is queued now. An ordered write has none, or later
    /// ones would overtake it.
    pub(crate) fn queue_deadline(&self) -> Instant {
        if self.is_ordered() { Instant::NEVER } else { self.request_deadline() }
    }

    /// When a client stops waiting for a write that is proposed or forwarded now. The write itself
    /// stays in flight.
    pub(crate) fn response_deadline(&self, queue_deadline: Instant) -> Instant {
        queue_deadline.min(self.request_deadline())
    }
}
