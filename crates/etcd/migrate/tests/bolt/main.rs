//! Files that are written, read, and damaged.

mod corruption;
mod originals;
mod written;
