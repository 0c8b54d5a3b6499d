//! The rule by which client connections share a limited resource, such as memory or request slots:
//!
//! **A connection may take more if at least as much then stays free as it then holds.**
//!
//! This is the dynamic threshold of shared-memory switches (Choudhury and Hahne), applied to the
//! state after the step.
//!
//! - Nothing waits while the resource is plentiful. As it fills, the connection that holds the most
//!   waits first.
//! - One connection gets at most half of the limit, and each of `n` greedy ones about
//!   `1 / (n + 1)`. The rest is for smaller ones.
//! - A connection that holds little never waits, even beyond the limit.
//! - Partial uploads cannot deadlock. Only received bytes count as held, but an upload asks for all
//!   the rest of its message before each read. Its own progress does not change the answer, so the
//!   upload that was admitted last can always finish (the banker's algorithm).
//!
//! The rule has no state. The caller counts what each connection holds, and asks again when the
//! counts have fallen.

use core::time::Duration;

/// Maximum bytes of a connection that never waits.
const SMALL_BYTES: usize = 64 << 10;
/// Maximum slots of a connection that never waits.
const SMALL_SLOTS: usize = 1;
/// Minimum ratio of the limit to one step.
const STEPS_MIN: usize = 4;

/// The limit of one resource that all connections of a server share.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FairShare {
    limit: usize,
    /// Maximum holding of a connection that never waits.
    small: usize,
}

impl FairShare {
    /// A connection is *prompt* if it collected its last large response within this time, or has
    /// had none.
    pub const PROMPT_TIME: Duration = Duration::from_secs(1);

    /// Shares `limit` bytes. The limit is raised if a request of `request_bytes_max` could not
    /// otherwise be received.
    pub fn bytes(limit: usize, request_bytes_max: usize) -> FairShare {
        FairShare {
            limit: limit.max(request_bytes_max.saturating_mul(STEPS_MIN)),
            small: SMALL_BYTES,
        }
    }

    /// Shares `limit` request slots. A request may take several. A connection without a request in
    /// flight never waits.
    pub fn slots(limit: usize) -> FairShare {
        FairShare { limit, small: SMALL_SLOTS }
    }

    /// The same resource, of which a connection can always get `small` bytes. Memory that clients
    /// keep for hours needs less of this exemption, because it adds up over all connections.
    #[must_use]
    pub fn with_small_holding(self, small: usize) -> FairShare {
        FairShare { small, ..self }
    }

    /// The same resource with a higher limit, for requests that take precedence.
    #[must_use]
    pub fn raised_by(self, headroom: usize) -> FairShare {
        FairShare { limit: self.limit.saturating_add(headroom), ..self }
    }

    /// The same resource for a prompt connection. Many slow ones that each hold one response would
    /// otherwise make it wait as they do.
    #[must_use]
    pub fn for_prompt_holder(self) -> FairShare {
        self.raised_by(self.limit / 2)
    }

    /// The total that the rule keeps, apart from connections that hold little.
    pub fn limit(self) -> usize {
        self.limit
    }

    /// Whether a connection that holds `held` may take `wanted` more. `total` is what all
    /// connections hold, including `held`.
    ///
    /// A step counts as at most a quarter of the limit, so that a response of any size can be sent.
    pub fn admits(self, total: usize, held: usize, wanted: usize) -> bool {
        let is_first_request = held == 0 && self.small == SMALL_SLOTS;
        is_first_request
            || self.is_small(held.saturating_add(wanted))
            || wanted.min(self.limit / STEPS_MIN).max(1) <= self.room(total, held)
    }

    /// The amount that a connection may take now, for a step whose size the server chooses.
    pub fn room(self, total: usize, held: usize) -> usize {
        let surplus = self.limit.saturating_sub(total).saturating_sub(held);
        (surplus / 2).max(self.small.saturating_sub(held))
    }

    /// Whether a connection with this holding never waits. The total need not be read for it.
    pub fn is_small(self, held: usize) -> bool {
        held <= self.small
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use alloc::vec::Vec;

    const MIB: usize = 1 << 20;

    /// Lets the connections take `step` in turn until all of them wait.
    fn fill(share: FairShare, held: &mut [usize], step: usize) -> usize {
        loop {
            let before: usize = held.iter().sum();
            for connection in 0..held.len() {
                if share.admits(held.iter().sum(), held[connection], step) {
                    held[connection] += step;
                }
            }
            if held.iter().sum::<usize>() == before {
                return before;
            }
        }
    }

    #[test]
    fn greedy_connections_leave_one_share_free() {
        for (connections, each) in [(1, 500), (3, 250), (9, 100)] {
            let mut held = vec![0; connections];
            fill(FairShare::slots(1000), &mut held, 1);
            assert_eq!(held, vec![each; connections]);
        }
    }

    #[test]
    fn largest_holder_waits_first() {
        let share = FairShare::bytes(100 * MIB, 0);
        let admitted = |total| [40, 10, 0].map(|held| share.admits(total * MIB, held * MIB, MIB));
        assert_eq!(admitted(50), [true, true, true]);
        assert_eq!(admitted(70), [false, true, true]);
        assert_eq!(admitted(95), [false, false, true]);
        assert_eq!(admitted(99), [false, false, false]);
    }

    #[test]
    fn small_holder_proceeds_beyond_the_limit() {
        let bytes = FairShare::bytes(MIB, 0);
        let slots = FairShare::slots(10);
        assert!(
            bytes.admits(usize::MAX, SMALL_BYTES - 1, 1)
                && !bytes.admits(usize::MAX, SMALL_BYTES, 1)
        );
        assert!(slots.admits(99, 0, 5) && !slots.admits(99, 1, 1));
    }

    #[test]
    fn oversized_response_waits_for_half_of_the_limit() {
        let share = FairShare::bytes(100 * MIB, 0);
        assert!(share.admits(50 * MIB, 0, usize::MAX) && !share.admits(51 * MIB, 0, usize::MAX));
    }

    #[test]
    fn partial_uploads_all_finish_within_the_limit() {
        const CHUNK: usize = 100_000;
        for limit in [0, 10 * MIB, 50 * MIB] {
            let share = FairShare::bytes(limit, 20 * CHUNK);
            // The bytes that each upload holds and still lacks.
            let mut uploads = Vec::from_iter((0..200).map(|number| (0, (1 + number % 20) * CHUNK)));
            while !uploads.is_empty() {
                let before: usize = uploads.iter().map(|(held, _)| held).sum();
                let mut total = before;
                for (held, missing) in &mut uploads {
                    if share.admits(total, *held, *missing) {
                        *held += CHUNK;
                        *missing -= CHUNK;
                        total += CHUNK;
                    }
                }
                assert!(before < total && total <= share.limit(), "{before} to {total} of {limit}");
                uploads.retain(|&(_, missing)| missing > 0);
            }
        }
    }
}
