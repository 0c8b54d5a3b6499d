//! The faults, and their seeded order.

use crate::support::random::RequestRng;
use Kind::*;
use Load::{Herd, Light, Pipelines};
use Target::{All, Follower, Leader};
use std::fmt;

/// Leases and sessions last 10 s. Durations stay well below or above that, so that chance does not decide the outcome.
pub const FAULTS: [Fault; 28] = [
    fault(Kill, Leader, 3, Light),
    fault(Kill, Leader, 20, Light),
    fault(Kill, Follower, 3, Light),
    fault(Kill, All, 1, Light),
    fault(Kill, Leader, 1, Herd),
    fault(Restart, Leader, 0, Light),
    fault(Restart, Follower, 0, Light),
    fault(Restart, Follower, 0, Herd),
    fault(Pause, Leader, 3, Light),
    fault(Pause, Leader, 20, Light),
    fault(Pause, Follower, 3, Light),
    fault(SlowDisk { sync_ms: 500 }, Leader, 20, Light),
    fault(SlowDisk { sync_ms: 30 }, All, 25, Pipelines),
    fault(FullDisk, Leader, 20, Light),
    fault(FullDisk, Follower, 20, Light),
    fault(DroppedPeerPort, Leader, 20, Light),
    fault(DroppedPeerPort, Follower, 20, Light),
    fault(DroppedClientPort, Follower, 3, Light),
    fault(InboundLoss, Leader, 20, Light),
    fault(InboundLoss, Follower, 20, Light),
    fault(OutboundLoss, Leader, 20, Light),
    fault(Partition, Leader, 3, Light),
    fault(Partition, Leader, 20, Light),
    fault(Partition, Follower, 3, Light),
    fault(Partition, Follower, 20, Light),
    fault(SlowLink, Follower, 25, Pipelines),
    fault(SlowLink, Leader, 25, Pipelines),
    fault(CertificateRotation, Follower, 3, Light),
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Fault {
    pub kind: Kind,
    pub target: Target,
    pub seconds: u64,
    pub load: Load,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    Kill,
    /// SIGTERM, and a start as soon as the process has exited.
    Restart,
    Pause,
    SlowDisk {
        sync_ms: u64,
    },
    /// Another program takes all free space.
    FullDisk,
    /// Connections to the member's replication port lose all packets. Those that it opened keep working.
    DroppedPeerPort,
    DroppedClientPort,
    /// The member receives nothing from its peers.
    InboundLoss,
    /// The peers receive nothing from the member.
    OutboundLoss,
    /// The member reaches its clients, but no peer.
    Partition,
    /// The member sends 2 MB/s.
    SlowLink,
    /// All members get a new key and certificate. Then the target restarts, so that its peers have to use them.
    CertificateRotation,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Target {
    Leader,
    Follower,
    All,
}

/// Clients in addition to those of every round.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Load {
    Light,
    /// 250 idle clients with a watch each.
    Herd,
    /// Clients that send hundreds of requests at once to the faulty member.
    Pipelines,
}

const fn fault(kind: Kind, target: Target, seconds: u64, load: Load) -> Fault {
    Fault { kind, target, seconds, load }
}

/// Yields indexes into [`FAULTS`] forever, one shuffled pass after the other. `only` has comma-separated parts of their names.
pub fn generate(seed: u32, only: &str) -> impl Iterator<Item = usize> + use<> {
    let is_selected = |index: &usize| only.split(',').any(|part| FAULTS[*index].to_string().contains(part));
    let mut indexes: Vec<usize> = (0..FAULTS.len()).filter(is_selected).collect();
    assert!(!indexes.is_empty(), "no fault matches {only:?}: expected a part of {:?}", FAULTS.map(|fault| fault.to_string()));
    let mut rng = RequestRng(0x9e37_79b9 * (u64::from(seed) + 1));
    let shuffle = move || {
        (1..indexes.len()).rev().for_each(|last| indexes.swap(last, rng.below(last as u64 + 1) as usize));
        indexes.clone()
    };
    std::iter::repeat_with(shuffle).flatten()
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fault { kind, target, seconds, load } = self;
        let kind = if let SlowDisk { sync_ms } = kind { format!("SlowDisk{sync_ms}ms") } else { format!("{kind:?}") };
        write!(formatter, "{kind}/{target:?}/{seconds}s/{load:?}")
    }
}

#[test]
fn seed_determines_the_order_of_a_pass_over_all_faults() {
    let pass = |seed| generate(seed, "").take(FAULTS.len()).collect::<Vec<_>>();
    assert_eq!(pass(1), pass(1));
    assert_ne!(pass(1), pass(2));
    assert!((0..FAULTS.len()).all(|index| pass(1).contains(&index)));
}
