//! Log files for both products: a [`RotatingFile`], and an [`AuditWriter`] that never blocks a server.

#![forbid(unsafe_code)]

mod audit;
mod rotation;

pub use audit::{AuditCounts, AuditOutput, AuditRecord, AuditWriter};
pub use rotation::{RotatingFile, Rotation};
