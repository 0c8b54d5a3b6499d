//! Log files for both products: a [`FollowedFile`], a [`RotatingFile`], and an [`AuditWriter`] that
//! never blocks a server. The slow request logs share a [`RateLimit`] and a [`Timeline`].

#![forbid(unsafe_code)]

mod audit;
mod followed;
mod rate_limit;
mod rotation;
mod timeline;

pub use audit::{AuditCounts, AuditOutput, AuditRecord, AuditWriter};
pub use followed::FollowedFile;
pub use rate_limit::RateLimit;
pub use rotation::{RotatingFile, Rotation};
pub use timeline::{Phases, Stage, Timeline};
