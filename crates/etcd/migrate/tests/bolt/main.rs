//! Files that are written, read, and damaged.

mod damage;
mod originals;
mod written;
