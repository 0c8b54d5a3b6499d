//! Java 17 in the POSIX locale hashes non-ASCII passwords and paths differently.

use crate::support::quorate_binary;
use crate::support::zookeeper::client::{Client, PERSISTENT, acl, set};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use std::os::unix::process::CommandExt;
use std::process::Command;
use znodes::{Acl, ErrorCode, WriteOp};

const PASSWORD: &str = "app:pässword";
/// Differs only in a non-ASCII character.
const SIMILAR_PASSWORD: &str = "app:pössword";
/// The identity of both passwords in the POSIX locale.
const ASCII_IDENTITY: &str = "app:n/3uggFA5Bwl0uK8vPvmn9DUaro=";

const POSIX: (&str, &str) = ("LC_ALL", "C");

#[test]
fn ascii_identity_matches_old_acls_but_enters_no_new_one() {
    let ensemble = Ensemble::start_with(
        &[Kind::Quorate],
        &Setup { environment: &[POSIX], ..Setup::default() },
    );
    let server = &ensemble.servers[0];
    Client::new(server).write(create_with("/old", acl("digest", ASCII_IDENTITY)));

    let mut owner = client(server, PASSWORD);
    assert_eq!(owner.try_write(set("/old")), 0);
    owner.write(create_with("/old/new", acl("auth", "")));
    owner.write(WriteOp::Multi(vec![create_with("/old/multi", acl("auth", ""))]));

    for path in ["/old/new", "/old/multi"] {
        assert_eq!(owner.try_write(set(path)), 0);
        assert_eq!(
            client(server, SIMILAR_PASSWORD).try_write(set(path)),
            ErrorCode::NoAuth.number()
        );
    }
    for wrong in ["app:password", "app:p??ssword", "app:päsword"] {
        assert_eq!(
            client(server, wrong).try_write(set("/old")),
            ErrorCode::NoAuth.number(),
            "{wrong}"
        );
    }
}

#[test]
fn ascii_encoding_adds_the_ascii_identity_to_new_acls() {
    let environment = &[("JVMFLAGS", "-Dfile.encoding=US-ASCII")];
    let ensemble =
        Ensemble::start_with(&[Kind::Quorate], &Setup { environment, ..Setup::default() });
    let server = &ensemble.servers[0];
    client(server, PASSWORD).write(create_with("/new", acl("auth", "")));
    assert_eq!(client(server, "app:p\u{fffd}\u{fffd}ssword").try_write(set("/new")), 0);
}

#[test]
fn binary_data_reaches_a_pipe_unchanged() {
    let ensemble = Ensemble::start(&[Kind::Quorate]);
    let server = &ensemble.servers[0];
    Client::new(server).write(create_with("/binary", acl("world", "anyone")));
    Client::new(server).write(WriteOp::SetData {
        path: "/binary".into(),
        data: Some(b"\0\xff\xc3"[..].into()),
        version: -1,
    });

    for (name, connect) in [("quorate", &["zk", "--servers"][..]), ("zkCli.sh", &["-server"])] {
        let mut command = Command::new(quorate_binary());
        let output = command
            .arg0(name)
            .args(connect)
            .arg(server.address())
            .args(["get", "/binary"])
            .output()
            .expect("run quorate");
        assert!(output.stdout.ends_with(b"\0\xff\xc3\n"), "{name}: {output:?}");
    }
}

/// Replaces `java` and rolls back. Each server reads the nodes of the earlier ones.
pub fn check_migration_and_rollback(java: Kind) {
    // Java 18 and later ignore the locale.
    let environment = &[POSIX, ("JAVA_TOOL_OPTIONS", "-Dfile.encoding=US-ASCII")];
    let mut ensemble = Ensemble::start_with(&[java], &Setup { environment, ..Setup::default() });
    let server = &mut ensemble.servers[0];
    let paths = ["/größe", "/größe/ä", "/größe/ä/ö"];

    for (index, kind) in [java, Kind::Quorate, java].into_iter().enumerate() {
        if index > 0 {
            server.restart_as(kind);
            server.wait_serving();
        }
        let mut owner = client(server, PASSWORD);
        owner.write(create_with(paths[index], acl("auth", "")));
        paths[..=index].iter().for_each(|path| owner.write(set(path)));
        assert_eq!(
            server.metric("zk_digest_mismatches_count").as_deref(),
            Some("0"),
            "after {index} restarts"
        );
    }
}

fn client(server: &Server, credentials: &str) -> Client {
    let mut client = Client::new(server);
    assert_eq!(client.authenticate("digest", credentials), Some(Ok(())));
    client
}

fn create_with(path: &str, acl: Vec<Acl>) -> WriteOp {
    WriteOp::Create {
        path: path.to_owned(),
        data: None,
        acl,
        mode: PERSISTENT,
        op: zookeeper_wire::opcode::CREATE,
    }
}
