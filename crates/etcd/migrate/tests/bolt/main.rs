//! Round-trip, corruption and Go compatibility tests of the bbolt reader and writer.

mod corruption;
mod originals;
mod round_trip;
