//! A process that runs a protocol and a replica.

use super::calls::Calls;
use super::request::RequestCodec;
use crate::machine::StateMachine;
use crate::protocol::Protocol;
use bytes::Bytes;
use checker::CheckedCore;
use consensus::{HostProbe, Input, Instant, NodeId, ProbeOutcome, Role, SmallMap};
use replica::{Event, Options, OverloadPolicy, ProtocolEffect, ProtocolRunner, Replica};
use std::collections::VecDeque;

pub(super) type ReplicaEvent = Event<StateMachine, Bytes, ()>;
pub(super) type ProtocolEffects<P> =
    Vec<ProtocolEffect<<P as Protocol>::Message, <P as Protocol>::Decision>>;

#[derive(Clone)]
pub(crate) struct Host<P: Protocol> {
    pub(crate) runner: ProtocolRunner<CheckedCore<P::Rules>>,
    pub(crate) replica: Replica<StateMachine, RequestCodec>,
    /// The protocol's queue.
    pub(crate) inputs: VecDeque<Input<P::Message>>,
    /// The replica's queue. Clients' requests bypass it, so a paused replica handles them with an
    /// outdated view.
    pub(crate) events: VecDeque<ReplicaEvent>,
    pub(crate) is_replica_paused: bool,
    pub(crate) calls: Calls,
    /// Probes of the failure detector, with the times at which they complete.
    pub(super) probes: Vec<(Instant, HostProbe, ProbeOutcome)>,
    /// The incarnation of each peer whose permanent link was reported as established.
    pub(super) linked: SmallMap<NodeId, u64>,
}

impl<P: Protocol> Host<P> {
    pub(crate) fn new(
        id: NodeId,
        core: CheckedCore<P::Rules>,
        machine: StateMachine,
        options: Options,
        is_original: bool,
    ) -> Self {
        let overload = if P::ORDERS_WRITES {
            OverloadPolicy::Backpressure { queued_bytes_max: usize::MAX }
        } else {
            OverloadPolicy::Shed
        };
        let options = Options { overload, snapshot_entries: u64::MAX, entries_kept: 0, ..options };
        let codec = RequestCodec {
            id,
            returns_writes: !P::ORDERS_WRITES && !is_original,
            has_change_entries: !P::ORDERS_WRITES,
        };
        let configuration = machine.members.configuration();

        let runner = ProtocolRunner::new(id, core, options.clone());
        Host {
            replica: Replica::new(id, runner.state(), machine, codec, configuration, options),
            runner,
            inputs: VecDeque::new(),
            events: VecDeque::new(),
            is_replica_paused: false,
            calls: Calls::default(),
            probes: Vec::new(),
            linked: SmallMap::new(),
        }
    }

    /// The time of the next [`Input::Timeout`].
    pub(crate) fn deadline(&self) -> Instant {
        let probe = self.probes.iter().map(|&(at, ..)| at).min().unwrap_or(Instant::NEVER);
        self.runner.deadline().min(probe).min(self.replica_deadline())
    }

    pub(super) fn has_work(&self) -> bool {
        !self.inputs.is_empty() || !self.events.is_empty() && !self.is_replica_paused
    }

    /// Passes an input to the protocol.
    pub(super) fn handle(&mut self, now: Instant, input: Input<P::Message>) -> ProtocolEffects<P> {
        let mut effects = Vec::new();
        match input {
            Input::Timeout => {
                for (_, probe, outcome) in self.probes.extract_if(.., |(at, ..)| *at <= now) {
                    self.runner.on_host_probed(now, probe, outcome, &mut effects);
                }
                self.runner.handle(now, input, &mut effects);
                if self.replica_deadline() <= now {
                    self.events.push_back(Event::Timeout);
                }
            }
            Input::Receive { from, message }
                if self.runner.role() == Role::Leader && P::follows_forwarded_writes(&message) =>
            {
                self.runner.receive_in_order(from, message, &mut effects);
            }
            _ => self.runner.handle(now, input, &mut effects),
        }
        effects
    }

    fn replica_deadline(&self) -> Instant {
        if self.is_replica_paused { Instant::NEVER } else { self.replica.deadline() }
    }
}
