//! Integration tests of the wire formats, including traffic captured from Java servers and kazoo.

mod captured;
mod hostile;
mod records;
mod round_trips;
