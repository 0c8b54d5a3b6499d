//! etcd's peer transport: two streams per direction, which the *receiver* opens, and POSTs, which
//! the sender opens.
//!
//! A firewall rule for one port therefore affects a member's streams in one direction and its POSTs
//! in the other. Neither end of a dead stream is notified:
//!
//! ```text
//!   receiver  ──dead──────────── 5 s: idle timeout, redials until it succeeds ─────────▶ new stream
//!   sender    ──dead── writes into the void ──── buffers are full: uses the next channel ──▶ new stream
//! ```

use crate::members::Members;
use crate::on_raft::links::{LinkGeneration, Links, RaftWorldEvent, StreamKind};
use crate::on_raft::{Raft, Stack, send};
use crate::timeline::Timeline;
use crate::world::{SimEvent, World};
use consensus::Instant;
use raft::{Body, Message};
use std::time::Duration;

/// Time without data after which the receiver abandons a stream.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between retransmissions, and between redials.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// One of the two streams that carry messages from one member to another.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stream {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) kind: StreamKind,
}

/// The state of a stream that delivers nothing.
#[derive(Clone, Debug)]
pub(super) struct Outage {
    since: Instant,
    /// Whether only a new connection ends the outage, for example because a NAT has forgotten the
    /// old one.
    is_severed: bool,
    /// When the sender's write times out.
    detached_at: Instant,
    /// The sender's incarnation and the link that the stream belongs to.
    owner: (u64, LinkGeneration),
    /// Messages that arrive if the connection recovers.
    unsent: Vec<Message>,
}

/// Appends prefer their own stream. Everything else uses the other stream, and POST is the last
/// resort (etcd's peer.pick).
pub(super) fn send_on_best_channel<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    message: Message,
) {
    let kinds: &[StreamKind] = if matches!(message.body, Body::Append { .. }) {
        &[StreamKind::Appends, StreamKind::Others]
    } else {
        &[StreamKind::Others]
    };
    let now = world.time.now();
    let owner = world.links.stream_owner(&world.members, from, to);
    for &kind in kinds {
        let stream = Stream { from, to, kind };
        match world.links.outage(stream) {
            None => return send::transmit(world, from, to, Some(kind), message),
            Some(outage) if now < outage.detached_at && outage.owner == owner => {
                return outage.unsent.push(message);
            }
            Some(_) => {}
        }
    }
    if world.network.may_dial(from, to) {
        send::transmit(world, from, to, None, message);
    }
}

/// Ends the outage if a retransmission or a redial gets through.
pub(super) fn on_check_stream<S: Stack>(world: &mut World<Raft<S>>, stream: Stream) {
    let Stream { from, to, kind } = stream;
    let now = world.time.now();
    let owner = world.links.stream_owner(&world.members, from, to);
    let is_passable = world.network.may_dial(to, from) && world.network.is_connected(from, to);
    let is_abandoned =
        |outage: &Outage| now.since(outage.since) >= IDLE_TIMEOUT || outage.owner != owner;
    let Some(outage) = world
        .links
        .outage(stream)
        .take_if(|outage| is_passable && (is_abandoned(outage) || !outage.is_severed))
    else {
        return world
            .schedule_after(RETRY_INTERVAL, SimEvent::Link(RaftWorldEvent::CheckStream(stream)));
    };
    world.trace.record(now, (from << 8 | to << 16 | 43) as u64, || {
        format!("the {kind:?} stream from m{} to m{} works again", from + 1, to + 1)
    });
    if !is_abandoned(&outage) && world.members[from].process.is_some() {
        outage
            .unsent
            .into_iter()
            .for_each(|message| send::transmit(world, from, to, Some(kind), message));
    }
}

impl Links {
    /// Starts an outage, which the sender notices after `unnoticed`.
    pub(super) fn interrupt_stream<S: Stack>(
        &mut self,
        members: &Members<Raft<S>>,
        time: &mut Timeline<Raft<S>>,
        stream: Stream,
        is_severed: bool,
        unnoticed: Duration,
    ) {
        let since = time.now();
        let owner = self.stream_owner(members, stream.from, stream.to);
        if let Some(outage) = self.outage(stream) {
            outage.is_severed |= is_severed;
            return;
        }
        *self.outage(stream) = Some(Outage {
            since,
            is_severed,
            detached_at: since + unnoticed,
            owner,
            unsent: Vec::new(),
        });
        time.schedule_after(RETRY_INTERVAL, SimEvent::Link(RaftWorldEvent::CheckStream(stream)));
    }

    fn outage(&mut self, Stream { from, to, kind }: Stream) -> &mut Option<Outage> {
        &mut self.end_mut(from, to).outages[kind as usize]
    }

    fn stream_owner<S: Stack>(
        &self,
        members: &Members<Raft<S>>,
        from: usize,
        to: usize,
    ) -> (u64, LinkGeneration) {
        (members[from].incarnation, self.current_link(members, from, to))
    }
}
