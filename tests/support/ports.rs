//! Ports of loopback for members that tests start. None is one that an outgoing connection takes while a member is down: those are above.
//!
//! ```text
//!    7,100   unit tests of `quorate dev`
//!   10,000   tests: 500 at a time for one process
//!   20,000   tests that need ports at given distances
//!   24,000   `quorate bench`
//! ```

use std::collections::BTreeSet;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::net::TcpListener;
use std::sync::{Mutex, PoisonError};

const FIRST: u16 = 10_000;
const SLICES: u16 = 20;
const SLICE: u16 = 500;

/// The ports of this process: those behind a port on which it listens until it ends.
struct Slices {
    guards: Vec<TcpListener>,
    left: Vec<u16>,
}

/// Ports that were free a moment ago, no two of all tests that run now the same.
pub fn free_ports(count: usize) -> Vec<u16> {
    static SLICES: Mutex<Slices> = Mutex::new(Slices { guards: Vec::new(), left: Vec::new() });
    let mut slices = SLICES.lock().unwrap_or_else(PoisonError::into_inner);
    std::iter::repeat_with(|| slices.next()).filter(|&port| take_ports(&[port])).take(count).collect()
}

impl Slices {
    fn next(&mut self) -> u16 {
        if self.left.is_empty() {
            let begin = by_chance(SLICES);
            let mut firsts = (0..SLICES).map(|slice| FIRST + (begin + slice) % SLICES * SLICE);
            let guard = firsts.find_map(|first| Some((first, TcpListener::bind(("127.0.0.1", first)).ok()?)));
            let (first, guard) = guard.expect("some ports that no other test has");
            self.guards.push(guard);
            self.left = (first + 1..first + SLICE).rev().collect();
        }
        self.left.pop().expect("a new slice")
    }
}

/// A number below another. Every hasher has another seed.
pub(super) fn by_chance(below: u16) -> u16 {
    (RandomState::new().hash_one(()) % u64::from(below)) as u16
}

/// Takes these ports for whoever asks, if they are free and nobody else in this process was given one of them: its member may be down just now.
pub fn take_ports(ports: &[u16]) -> bool {
    static TAKEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    let mut taken = TAKEN.lock().unwrap_or_else(PoisonError::into_inner);
    let free = ports.iter().all(|port| !taken.contains(port) && TcpListener::bind(("127.0.0.1", *port)).is_ok());
    if free {
        taken.extend(ports);
    }
    free
}
