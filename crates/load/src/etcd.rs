//! Loads for etcd.

mod connection;
mod drive;
pub mod keys;
mod lists;
mod requests;

pub use connection::Connection;
pub use drive::{LoadClient, drive};
pub use lists::BackgroundListLoad;
pub use requests::{Kind, RequestWorkload};
