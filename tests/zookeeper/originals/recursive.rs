//! The recursive commands against Java servers.

use crate::support::zookeeper::{Kind, peers};
use crate::zookeeper::recursive::{
    check_denied_nodes, check_interference, check_leader_death, check_shapes,
};

#[test]
fn recursive_commands_work_with_java() {
    if peers() {
        check_shapes(Kind::Java393);
        check_denied_nodes(Kind::Java393);
        check_interference(Kind::Java393);
        check_leader_death(Kind::Java393);
    }
}
