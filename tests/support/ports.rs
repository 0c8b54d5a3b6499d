//! Loopback ports for test servers. All are below the ephemeral range, so an outgoing connection
//! cannot take the port of a stopped member.
//!
//! ```text
//!    7,100   unit tests of `quorate dev`
//!   10,000   tests, in blocks of 500 per process
//!   20,000   tests that need ports at fixed offsets
//!   24,000   `quorate bench`
//! ```

use std::collections::BTreeSet;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::net::TcpListener;
use std::sync::{Mutex, PoisonError};

const FIRST_PORT: u16 = 10_000;
const BLOCK_COUNT: u16 = 20;
const BLOCK_SIZE: u16 = 500;

/// Port blocks owned by this process. It claims a block by listening on the block's first port
/// until it exits.
struct PortBlocks {
    guards: Vec<TcpListener>,
    available: Vec<u16>,
}

/// Returns ports that are currently free and unique across all concurrently running tests.
pub fn free_ports(count: usize) -> Vec<u16> {
    static BLOCKS: Mutex<PortBlocks> =
        Mutex::new(PortBlocks { guards: Vec::new(), available: Vec::new() });
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    std::iter::repeat_with(|| blocks.next())
        .filter(|&port| reserve_ports(&[port]))
        .take(count)
        .collect()
}

impl PortBlocks {
    fn next(&mut self) -> u16 {
        if self.available.is_empty() {
            let begin = random_below(BLOCK_COUNT);
            let mut block_starts = (0..BLOCK_COUNT)
                .map(|block| FIRST_PORT + (begin + block) % BLOCK_COUNT * BLOCK_SIZE);
            let guard = block_starts
                .find_map(|first| Some((first, TcpListener::bind(("127.0.0.1", first)).ok()?)));
            let (first, guard) = guard.expect("unclaimed port block");
            self.guards.push(guard);
            self.available = (first + 1..first + BLOCK_SIZE).rev().collect();
        }
        self.available.pop().expect("block has ports left")
    }
}

/// Returns a random number below `bound`. Every `RandomState` has a different seed.
pub(super) fn random_below(bound: u16) -> u16 {
    (RandomState::new().hash_one(()) % u64::from(bound)) as u16
}

/// Reserves `ports` if all are free and none was already handed out in this process, where its
/// member may be temporarily down.
pub fn reserve_ports(ports: &[u16]) -> bool {
    static TAKEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    let mut taken = TAKEN.lock().unwrap_or_else(PoisonError::into_inner);
    let free = ports
        .iter()
        .all(|port| !taken.contains(port) && TcpListener::bind(("127.0.0.1", *port)).is_ok());
    if free {
        taken.extend(ports);
    }
    free
}
