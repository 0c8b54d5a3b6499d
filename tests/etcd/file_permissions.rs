//! The data directory contains every key, so other local users must not be able to read it.

use crate::support::permissions::{accessible_to_others, mode};
use crate::support::{Cluster, Kind};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

#[test]
fn data_is_private_unless_an_operator_shares_it_with_a_group() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let dir = cluster.members[0].data_dir();
    assert_eq!(accessible_to_others(&dir), [""; 0]);

    // The modes after `cp -r`, after Kubernetes has applied `fsGroup`, and for a backup agent.
    let paths = [dir.clone(), dir.join("member")];
    for (before, member_after) in [(0o755, 0o700), (0o2775, 0o2770), (0o750, 0o750)] {
        cluster.kill_all();
        for path in &paths {
            fs::set_permissions(path, Permissions::from_mode(before)).expect("set permissions");
        }

        cluster.respawn_all();
        assert_eq!(paths.each_ref().map(|path| mode(path)), [before, member_after], "{before:o}");
    }
}
