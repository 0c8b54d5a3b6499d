//! The paths through which `quorate zk snapshot` uses the client port, and so every authentication
//! scheme. They are not in the tree, and nothing that is written to them is replicated. Java
//! replies that they do not exist.
//!
//! | request | effect | data of the reply |
//! |---|---|---|
//! | getData [`SAVE`] | begins a snapshot | `TOKEN`, or an error; `ThrottledOp` asks to repeat it |
//! | getData [`SAVE`]`/TOKEN` | | the next piece of the state machine's snapshot; empty at the end |
//! | getData [`RESTORE`] | begins a restore | `TOKEN PIECE_BYTES_MAX`, or an error |
//! | setData [`RESTORE`]`/TOKEN` | uploads the next piece of the file; an empty one ends it | `ThrottledOp` asks to repeat it |
//! | getData [`RESTORE`]`/TOKEN` | | empty while it runs, then the new zxid, or an error |
//!
//! An error starts with [`ERROR`]. A restore ends all sessions, so the token alone gives access to
//! its result.

pub const SAVE: &str = "/zookeeper/quorate/snapshot";
pub const RESTORE: &str = "/zookeeper/quorate/restore";
pub const ERROR: &str = "error: ";
