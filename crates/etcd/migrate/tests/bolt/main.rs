//! Round-trip, corruption and Go compatibility tests of the bbolt reader and writer.

mod corruption;
mod originals;
mod round_trip;

#[allow(unreachable_pub, reason = "shared with other test crates")]
#[path = "../../../../../tests/support/originals.rs"]
mod peers;

#[allow(unreachable_pub, reason = "shared with other test crates")]
#[path = "../../../../../tests/support/skip.rs"]
mod skip;
