//! Runs the metrics workload on Java, which confirms its expected values.

use crate::support::zookeeper::{Ensemble, Kind, peers};
use crate::zookeeper::metrics::check_namespaces;

#[test]
fn java_counts_the_same_by_namespace() {
    if peers() {
        check_namespaces(&Ensemble::start(&[Kind::Java393]));
    }
}
