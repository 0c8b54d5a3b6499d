//! The script [`Protocol`] implementation for Zab and Fast Leader Election.

pub(crate) mod memberships;
mod settings;
mod words;

use crate::args::{Args, BadArgument};
use crate::protocol::{Protocol, RecoveredState};
use crate::world::World;
use consensus::{Configuration, Entry, LinkKind, NodeId, Position, Promise};
use core::time::Duration;
use settings::Settings;
use std::error::Error;
use zab::{Membership, Message, Packet, ReconfigInfo, Recovered};

/// Selects ZooKeeper's Fast Leader Election and Zab as the protocol of a script.
pub struct Zab;

impl Protocol for Zab {
    type Message = Message;
    type Decision = zab::Decision;
    type Core = zab::Zab;
    type Settings = Settings;
    type Names = ();
    type Beside = ReconfigInfo;
    type Kept = Vec<Membership>;

    const EPOCH: &'static str = "epoch";
    const CANDIDATE: &'static str = "is looking";
    const LINK: LinkKind = LinkKind::Election;
    const BEGINS_WITH_A_SNAPSHOT: bool = true;
    const SNAPSHOTS_NAME_MEMBERS: bool = false;

    fn configuration(settings: &Settings, count: u64) -> Configuration {
        settings.configuration(count)
    }

    fn link(message: &Message) -> LinkKind {
        message.link()
    }

    fn following(previous: Position, epoch: u64) -> Position {
        Position::new(epoch, if previous.epoch == epoch { previous.index + 1 } else { 1 })
    }

    fn number(position: Position) -> u64 {
        position.zxid()
    }

    /// Starts at the last entry at or before `first`, or at the first entry if the log starts right after `first`. Returns `None`
    /// if the log starts later, because zxids do not reveal which entries are missing.
    fn first_fetched(base: Position, log: &[Entry], first: u64) -> Option<usize> {
        let at_or_before = log.iter().rposition(|entry| entry.position.zxid() <= first);
        at_or_before.or((base.zxid() == first && !log.is_empty()).then_some(0))
    }

    fn promise(promise: &Promise) -> String {
        format!("accepted epoch {}, current epoch {}", promise.epoch, promise.current)
    }

    /// Zab votes are not persisted. An observer votes for no candidate.
    fn vote(core: Option<&zab::Zab>, _: &Promise) -> Option<NodeId> {
        u64::try_from(core?.vote().leader).ok().map(NodeId)
    }

    fn promised(epoch: u64) -> Promise {
        Promise { epoch, current: epoch, ..Promise::default() }
    }

    fn set(settings: &mut Settings, key: &str, value: &str) -> Result<bool, Box<dyn Error>> {
        settings.set(key, value)
    }

    fn patience(settings: &Settings) -> Duration {
        settings.sync_time()
    }

    fn start(settings: &Settings, found: RecoveredState<'_, Vec<Membership>>) -> zab::Zab {
        let log = found.disk;
        let recovered = Recovered {
            promise: log.promise,
            snapshot: found.applied,
            last: log.last(),
            tail: log.entries.clone(),
            before: log.base,
            trusted: true,
        };
        zab::Zab::new(settings.of(found.id, &found.members.new, found.kept), recovered, found.id.0, found.now)
            .with_observing(settings.observing)
    }

    fn beside(core: &zab::Zab, message: &Message) -> ReconfigInfo {
        core.beside(message)
    }

    fn hear_beside(core: &mut zab::Zab, beside: ReconfigInfo) {
        core.hear_beside(beside);
    }

    fn keep(core: &zab::Zab) -> Vec<Membership> {
        core.memberships().cloned().collect()
    }

    fn event(decision: &Self::Decision) -> journal::Event {
        decision.into()
    }

    fn name(message: &Message) -> &'static str {
        words::name(message)
    }

    fn tell((): &mut (), message: &Message) -> String {
        words::tell(message)
    }

    fn is_routine(_: &Settings, message: &Message) -> bool {
        matches!(message, Message::Packet(Packet::Ping { .. }))
    }

    /// `reconfig 3 1 2 4`: a client of member 3 sets the voters to 1, 2 and 4.
    fn command(world: &mut World<Zab>, name: &str, args: &mut Args<'_>) -> Result<bool, Box<dyn Error>> {
        if name != "reconfig" {
            return Ok(false);
        }
        let id = args.node()?;
        let voters = args.nodes()?;
        if voters.is_empty() {
            return Err(BadArgument::boxed("", "the ids of the new voters"));
        }
        world.write(id, vec![memberships::change(&voters)])?;
        Ok(true)
    }
}
