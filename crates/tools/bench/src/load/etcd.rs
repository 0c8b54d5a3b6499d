//! etcd load generators.

mod bodies;
mod connection;
mod drive;
pub(crate) mod keys;
mod lists;
mod requests;
pub(crate) mod values;

pub(crate) use connection::{Connection, Target};
pub(crate) use drive::{LoadClient, Scheduled, drive};
pub(crate) use lists::BackgroundListLoad;
pub(crate) use requests::{Kind, RequestWorkload};
