//! The clients of a scenario.

mod balancer;
mod etcdctl;
pub mod locks;
mod recipes;
pub mod registers;
pub mod transactions;
pub mod writers;

use super::history::History;
use super::{Cluster, Product, Surge};
use locks::Locks;
use transactions::{Intensity, Transactions};

pub trait Workload {
    /// Connects the clients of a round, and waits until they hold their locks and watches. `focus`
    /// is a faulty member.
    fn start(&mut self, cluster: &Cluster, round: usize, surge: Surge, focus: usize);
    /// The round's first fault has begun.
    fn on_fault(&mut self) {}
    /// The faults are about to end, and have spared a majority.
    fn expect_service(&mut self) {}
    /// Waits until each client has recovered or given up, and disconnects it.
    fn finish(&mut self) -> History;
}

/// Writes, locks, watches, and leases or sessions, through etcdctl or through kazoo and Curator.
pub fn libraries(cluster: &Cluster) -> Box<dyn Workload> {
    match cluster.product {
        Product::Etcd => Box::new(etcdctl::Processes::default()),
        Product::ZooKeeper => Box::new(recipes::Recipes::new(cluster)),
    }
}

/// Light workloads that check etcd's linearizability, watches, leases, locks and elections.
/// ZooKeeper has none.
pub fn guarantees(product: Product) -> Vec<Box<dyn Workload>> {
    match product {
        Product::Etcd => {
            vec![Box::new(Transactions::new(Intensity::LIGHT)), Box::new(Locks::default())]
        }
        Product::ZooKeeper => Vec::new(),
    }
}
