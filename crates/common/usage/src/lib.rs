//! Which prefixes take the space, and which clients and prefixes make the load.
//!
//! ```text
//!   requests ──▶ sampling ──▶ load ──┐
//!                                    ├─ prefixes ──▶ cache ──▶ Usage ──▶ Response ──▶ command
//!   keys ─────────▶ scan ──▶ space ──┘
//! ```
//!
//! A server owns one [`Usage`]. It authorizes the caller and scans its own keys; everything else is
//! shared by both products. No request waits for a computation: the caller repeats its [`Query`]
//! until the result is ready.

#![forbid(unsafe_code)]

mod cache;
mod command;
pub mod connections;
mod dominant;
mod load;
mod member;
mod names;
mod prefixes;
mod query;
mod sampling;
mod space;
mod stored;

pub use cache::DataVersion;
pub use command::{ClusterReport, ReportError, TopArgs};
pub use dominant::{Dominant, name_dominants, needs_names};
pub use load::{ClientLoad, Load, LoadReport};
pub use member::Usage;
pub use prefixes::{KEY_BYTES_MAX, KeySyntax, Row, VisibleLength};
pub use query::{NOT_AUTHORIZED, Query, QueryError, ROUTE, Response, Subject, VIRTUAL_NODE};
pub use sampling::{Sampled, SampledRequest, sample};
pub use space::{Space, SpaceReport, SpaceScan};
pub use stored::measure;
