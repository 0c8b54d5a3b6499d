//! Finding and repairing the nodes that have lost their ACL, as docs/zookeeper/migration.md
//! describes.

use crate::support::zookeeper::client::{Client, PERSISTENT, acl, set};
use crate::support::zookeeper::{Ensemble, Kind};
use crate::support::{quorate_binary, stderr_text, wait};
use std::process::Command;
use znodes::{Permissions, WriteOp};

const REPORT: &str = "node /lost has no ACL";

#[test]
fn node_without_acl_is_reported_until_it_is_repaired() {
    let mut ensemble = Ensemble::start(&[Kind::Quorate]);
    let server = &mut ensemble.servers[0];
    // Release 0.3.0 has stored this in place of a missing ACL.
    let mut placeholder = acl("world", "anyone");
    placeholder[0].permissions = Permissions(0);
    Client::new(server).write(WriteOp::Create {
        path: "/lost".to_owned(),
        data: None,
        acl: placeholder,
        mode: PERSISTENT,
        op: 1,
    });

    server.restart_as(Kind::Quorate);
    server.wait_serving();
    wait("the server to log the node", || server.log().contains(REPORT));

    let dir = tempfile::tempdir().expect("create directory");
    let zk = |command: &str| {
        let mut zk = Command::new(quorate_binary());
        zk.args(["zk", "--servers", &server.address(), "--auth", "digest:super:super"])
            .args(command.split(' '));
        let output = zk.current_dir(dir.path()).output().expect("run quorate zk");
        assert!(output.status.success(), "{command}: {}", stderr_text(&output));
        stderr_text(&output)
    };
    assert!(zk("snapshot save check.snapshot").contains(REPORT));

    zk("acl set /lost world:anyone:cdrwa");
    assert!(!zk("snapshot save check.snapshot").contains(REPORT));
    assert_eq!(Client::new(server).try_write(set("/lost")), 0);
}
