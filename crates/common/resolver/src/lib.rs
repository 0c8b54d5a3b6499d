//! Resolves host names, connects to their addresses, and selects those to bind. All of Quorate uses
//! [`Resolver::system`].
//!
//! The system's resolver blocks, for 10 s per silent name server by default, and cannot be
//! cancelled. So each name has at most one lookup in flight, on a thread of its own. Callers share
//! that lookup, and its answer is kept even if they have all given up.
//!
//! Nothing else is cached: each call waits for a lookup, so a name that moves is followed at once.
//! The last good answer only replaces a lookup that is slow or fails, and proves nothing about the
//! host.
//!
//! | Purpose | Function | Uses the last good answer |
//! |---|---|---|
//! | Connect (RFC 8305) | [`Resolver::connect`], [`Resolver::connect_any`] | Yes, but never reports its refusal |
//! | Reach or recognize a host | [`Resolver::resolve`], [`Resolver::resolves_to`], [`Resolver::name_of`] | Unless DNS denies the name |
//! | Draw a conclusion, or bind | [`Resolver::lookup`], [`local_addresses`] | No |

#![forbid(unsafe_code)]

mod dial;
mod listen;
mod lookups;
mod names;
#[cfg(test)]
mod tests;

pub use dial::{connect_from, split_host_port};
pub use listen::{accept_any, local_addresses};
pub use lookups::LookupError;
pub use names::Resolver;
