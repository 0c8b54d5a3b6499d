//! A blocking client for either product. After a failure or a timeout, it reconnects to its next
//! address.

mod channels;
mod etcd;
mod line;
mod zookeeper;

use super::{Cluster, Product};
use std::collections::BTreeMap;
use std::time::Duration;

pub use channels::{Channels, MemberChannel};
pub use line::LineClient;

pub const ROOT_PASSWORD: &str = "secret";

/// The value of each key, and the number of writes to it since its creation.
pub type Contents = BTreeMap<String, (Vec<u8>, usize)>;

#[derive(Clone, Copy)]
pub struct Ack {
    /// The revision or zxid.
    pub version: u64,
    /// The Raft term or Zab epoch.
    pub term: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The write was not sent, or found no key to delete.
    NoEffect,
    /// The write may take effect at any time.
    Unknown,
}

/// Requests connect if necessary.
trait Connection: Send {
    /// Deletes the key if there is no value.
    fn write(&mut self, address: &str, key: &str, value: Option<Vec<u8>>) -> Result<Ack, Failure>;
    /// A linearizable read.
    fn contents(&mut self, address: &str) -> Option<Contents>;
    fn disconnect(&mut self);
}

pub struct Client {
    /// The first is in use.
    addresses: Vec<String>,
    connection: Box<dyn Connection>,
}

impl Client {
    pub fn new(cluster: &Cluster, addresses: Vec<String>, timeout: Duration) -> Client {
        let connection: Box<dyn Connection> = match cluster.product {
            Product::Etcd => Box::new(etcd::Etcd::new(timeout, cluster.certificates.is_some())),
            Product::ZooKeeper => Box::new(zookeeper::ZooKeeper::new(timeout)),
        };
        Client { addresses, connection }
    }

    pub fn put(&mut self, key: &str, value: Vec<u8>) -> bool {
        self.write(key, Some(value)).is_ok()
    }

    /// Deletes the key if there is no value. The deletion of a missing key fails.
    pub fn write(&mut self, key: &str, value: Option<Vec<u8>>) -> Result<Ack, Failure> {
        self.connection.write(&self.addresses[0], key, value).inspect_err(|_| self.fail_over())
    }

    pub fn contents(&mut self) -> Option<Contents> {
        let contents = self.connection.contents(&self.addresses[0]);
        if contents.is_none() {
            self.fail_over();
        }
        contents
    }

    fn fail_over(&mut self) {
        self.connection.disconnect();
        self.addresses.rotate_left(1);
    }
}
