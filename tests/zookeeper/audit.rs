//! The audit log.

use crate::support::wait;
use crate::support::zookeeper::client::{Client, PERSISTENT, acl, create, set};
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use std::fs;
use znodes::{CreateMode, Reconfig, WriteOp};

const EPHEMERAL_DELETION: &str = "ephemeralZNodeDeletionOnSessionCloseOrExpire";

#[test]
fn writes_are_audited_by_the_server_that_received_them() {
    check_events(Kind::Quorate);
}

/// Checks the log of a server of this kind, in an ensemble with a Quorate server.
pub fn check_events(kind: Kind) {
    let setup =
        Setup { settings: &["audit.enable=true", "reconfigEnabled=true"], ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[kind, Kind::Quorate], &setup);
    let mut client = Client::new(&ensemble.servers[0]);
    for credentials in ["super:super", "ann:secret"] {
        assert_eq!(client.authenticate("digest", credentials), Some(Ok(())));
    }
    let delete = |path: &str| WriteOp::Delete { path: path.to_owned(), version: -1 };
    let reconfig = |from_version| {
        WriteOp::Reconfig(Reconfig {
            joining: None,
            leaving: Some("9".to_owned()),
            members: None,
            from_version,
        })
    };
    for write in [
        create("/a", 1, PERSISTENT),
        create("/a", 1, PERSISTENT),
        create("/a/e", 1, CreateMode::Ephemeral { sequential: true }),
        set("/a"),
        set("/missing"),
        WriteOp::SetAcl {
            path: "/a".to_owned(),
            acl: [acl("world", "anyone"), acl("auth", "")].concat(),
            version: -1,
        },
        delete("/a"),
        WriteOp::Multi(vec![
            WriteOp::Check { path: "/a".to_owned(), version: -1 },
            create("/b", 1, PERSISTENT),
            delete("/b"),
        ]),
        WriteOp::Multi(vec![set("/a"), delete("/missing")]),
        reconfig(7),
        reconfig(-1),
        WriteOp::CloseSession,
    ] {
        client.try_write(write);
    }
    wait("the deletion on both servers", || {
        ensemble.servers.iter().all(|server| server.log().contains(EPHEMERAL_DELETION))
    });
    ensemble.servers.iter_mut().for_each(|server| server.terminate());
    let deletion = format!("{EPHEMERAL_DELETION} znode=/a/e0000000000 result=success");
    let start = "serverStart result=success";
    let stop = "serverStop result=invoked";
    let log = ensemble.servers[0].log();
    let expected = [
        start,
        "create znode=/a znode_type=persistent result=success",
        "create znode=/a znode_type=persistent result=failure",
        "create znode=/a/e0000000000 znode_type=ephemeral_sequential result=success",
        "setData znode=/a result=success",
        "setData znode=/missing result=failure",
        "setAcl znode=/a acl=world:anyone:cdrwaauth::cdrwa result=success",
        "delete znode=/a result=failure",
        "create znode=/b znode_type=persistent result=success",
        "delete znode=/b result=success",
        "multiOperation result=failure",
        "reconfig result=failure",
        "reconfig znode=/zookeeper/config result=success",
        &deletion,
        stop,
    ];
    assert_eq!(operations(&log), expected);
    assert_eq!(operations(&ensemble.servers[1].log()), [start, &deletion, stop]);
    let line = log
        .lines()
        .find(|line| line.contains("znode=/missing"))
        .expect("the failed write is audited");
    assert!(
        ["ERROR", " session=0x1", "\tuser=ann,127.0.0.1,super\tip=127.0.0.1\toperation="]
            .iter()
            .all(|part| line.contains(part)),
        "{line}"
    );
}

#[test]
fn audit_file_is_rotated_and_has_no_forged_or_replayed_lines() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = format!("quorate.audit.file={}/audit.log", dir.path().display());
    let setup = Setup {
        settings: &["audit.enable=true", &file, "quorate.audit.maxFileBytes=1"],
        ..Setup::default()
    };
    let mut ensemble = Ensemble::start_with(&[Kind::Quorate], &setup);
    let server = &mut ensemble.servers[0];
    let mut client = Client::new(server);
    client.authenticate("digest", "eve\toperation=delete\n:secret");
    client.try_write(set("/a\tresult=success\n"));
    client.write(create("/e", 0, CreateMode::Ephemeral { sequential: false }));
    client.write(WriteOp::CloseSession);
    wait("the counter", || {
        server.metric("zk_quorate_audit_records_written").as_deref() == Some("4")
    });
    server.restart_as(Kind::Quorate);
    server.wait_serving();
    server.terminate();

    let mut files: Vec<_> = fs::read_dir(dir.path())
        .expect("list the logs")
        .flatten()
        .map(|entry| entry.path())
        .collect();
    files.sort();
    let log: String =
        files.iter().map(|path| fs::read_to_string(path).expect("read a log")).collect();
    assert!(files.len() > 2 && log.lines().count() == 7, "{files:?}: {log}");
    assert_eq!(operations(&log)[1], r"setData znode=/a\tresult=success\n result=failure");
    assert!(operations(&server.log()).is_empty());
}

/// Each event from its operation on, with spaces between the fields.
fn operations(log: &str) -> Vec<String> {
    log.lines()
        .filter_map(|line| Some(line.split_once("\toperation=")?.1.replace('\t', " ")))
        .collect()
}
