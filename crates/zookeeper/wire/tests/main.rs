//! ZooKeeper's bytes from outside, and as Java servers and kazoo were heard to say them.

mod captured;
mod hostile;
mod records;
mod round_trips;
