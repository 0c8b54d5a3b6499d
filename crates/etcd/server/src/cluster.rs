//! Cluster-wide operations and the background tasks of a running member.

pub(crate) mod announce;
pub(crate) mod availability;
pub(crate) mod backup;
pub(crate) mod compactor;
pub(crate) mod corruption;
pub(crate) mod data_repair;
pub(crate) mod diagnosis;
pub(crate) mod handles;
pub(crate) mod lessor;
pub(crate) mod managed;
pub(crate) mod membership;
pub(crate) mod promotion;
mod restored;
pub(crate) mod space;
pub(crate) mod version;
