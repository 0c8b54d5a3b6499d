//! Loads for etcd.

mod bodies;
mod connection;
mod drive;
pub mod keys;
mod lists;
mod requests;

pub use bodies::AnswerBody;
pub use connection::Connection;
pub use drive::{LoadClient, drive};
pub use lists::BackgroundListLoad;
pub use requests::{Kind, RequestWorkload};
