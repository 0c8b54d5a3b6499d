//! A Java leader repairs Quorate servers.

use crate::support::zookeeper::{Kind, peers};
use crate::zookeeper::repair::recover_from;

#[test]
fn two_corrupt_servers_recover_from_java() {
    if peers() {
        recover_from(Kind::Java393);
    }
}
