//! Salvage of a ZooKeeper server.

use super::{assert_rejected_while_running, output_of, overwrite, run, salvage};
use crate::support::wait;
use crate::support::zookeeper::client::{Client, PERSISTENT, acl, get};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use serde_json::json;
use std::fs;
use znodes::{OpResponse, WriteOp};
use zookeeper_wire::client::ReplyBody;
use zookeeper_wire::opcode;

fn create(path: &str, data: &'static str) -> WriteOp {
    WriteOp::Create {
        path: path.into(),
        data: Some(data.into()),
        acl: acl("world", "anyone"),
        mode: PERSISTENT,
        op: opcode::CREATE,
    }
}

fn set(path: &str, data: &'static str) -> WriteOp {
    WriteOp::SetData { path: path.into(), data: Some(data.into()), version: -1 }
}

fn stopped_server(writes: impl IntoIterator<Item = WriteOp>) -> Ensemble {
    let mut ensemble = Ensemble::start(&[Kind::Quorate]);
    let mut client = Client::new(&ensemble.servers[0]);
    writes.into_iter().for_each(|write| client.write(write));
    assert_rejected_while_running(&ensemble.servers[0].dir);
    ensemble.kill_all();
    assert_eq!(run("verify", &ensemble.servers[0].dir, &[]).1["damage"], json!([]));
    ensemble
}

/// Replaces the server's directory with the salvaged one, and reads these nodes from it.
fn salvaged_values<const N: usize>(server: &mut Server, paths: [&str; N]) -> [String; N] {
    fs::remove_dir_all(&server.dir).unwrap();
    fs::rename(output_of(&server.dir), &server.dir).unwrap();
    server.spawn();
    server.wait_serving();
    let mut client = Client::new(server);
    let values = paths.map(|path| match client.request(get(1, path)).unwrap() {
        Ok(ReplyBody::Response(OpResponse::Data { data, .. })) => {
            String::from_utf8(data.unwrap().to_vec()).unwrap()
        }
        other => format!("{other:?}"),
    });
    server.kill();
    values
}

#[test]
fn transactions_after_a_gap_are_recovered() {
    let writes = [
        create("/a", "first"),
        set("/a", "second"),
        set("/a", "third"),
        create("/b", "parent"),
        create("/b/c", "child"),
    ];
    let mut ensemble = stopped_server(writes.into_iter().chain([create("/d", "last")]));
    let server = &mut ensemble.servers[0];
    overwrite(&server.dir, "second", "broken");
    assert_eq!(run("verify", &server.dir, &[]).0, 1);
    let losses = salvage(&server.dir, &[], 1);
    assert_eq!(
        [&losses["lost_writes"], &losses["uncertain_keys"]],
        [&json!([{"unit": "zxid", "first": 3, "last": 3}]), &json!([])]
    );

    overwrite(&server.dir, "parent", "broken");
    let losses = salvage(&server.dir, &[], 1);
    assert_eq!(losses["lost_keys"], json!(["/b", "/b/c"]));
    assert_eq!(
        ["/a", "/d"]
            .map(|path| losses["uncertain_keys"].as_array().unwrap().contains(&json!(path))),
        [true, false]
    );
    assert_eq!(salvaged_values(server, ["/a", "/b", "/d"]), ["third", "Err(-101)", "last"]);
}

#[test]
fn write_that_cannot_be_replayed_is_reported_although_the_digest_matches() {
    let limits = "/zookeeper/quota/a/zookeeper_limits";
    let ensemble = stopped_server([
        create("/zookeeper/quota/a", "parent"),
        create(limits, "count=1"),
        create("/a", "last"),
    ]);
    overwrite(&ensemble.servers[0].dir, "parent", "broken");
    assert_eq!(salvage(&ensemble.servers[0].dir, &[], 1)["lost_keys"], json!([limits]));
}

#[test]
fn separate_log_directory_must_be_named() {
    let mut ensemble = stopped_server([create("/a", "first")]);
    let server = &mut ensemble.servers[0];
    salvage(&server.dir, &[], 0);
    let log_dir = server.dir.with_extension("logs");
    fs::create_dir_all(log_dir.join("version-2")).unwrap();
    server.set_membership(&[format!("dataLogDir={}", log_dir.display())]);
    assert_eq!(salvaged_values(server, ["/a"]), ["first"]);
    assert!(salvage(&server.dir, &[], 2).to_string().contains("--data-log-dir"));
    salvage(&server.dir, &["--data-log-dir", log_dir.to_str().unwrap()], 0);
}

#[test]
fn log_that_a_repair_set_aside_is_used() {
    let mut ensemble = stopped_server([create("/a", "first"), create("/b", "second")]);
    let server = &mut ensemble.servers[0];
    overwrite(&server.dir, "first", "?????");
    storage::repair::set_aside(&storage::Disk::real(&server.dir), "version-2/log.1").unwrap();
    assert_eq!(
        salvage(&server.dir, &[], 1)["lost_writes"],
        json!([{"unit": "zxid", "first": 2, "last": 2}])
    );
    assert_eq!(salvaged_values(server, ["/b"]), ["second"]);
}

#[test]
fn lost_acl_change_needs_consent() {
    let restrict =
        WriteOp::SetAcl { path: "/a".into(), acl: acl("digest", "alice:hash"), version: -1 };
    let ensemble = stopped_server([create("/a", "secret"), restrict]);
    let dir = &ensemble.servers[0].dir;
    overwrite(dir, "alice", "?????");
    assert!(salvage(dir, &[], 2).to_string().contains("--allow-auth-loss"));
    assert_eq!(salvage(dir, &["--allow-auth-loss"], 1)["auth_uncertain"], true);
}

#[test]
fn corrupt_snapshot_is_used_only_on_request() {
    let mut ensemble = stopped_server([create("/a", "first"), create("/b", "second")]);
    let server = &mut ensemble.servers[0];
    salvage(&server.dir, &[], 0);
    assert_eq!(salvaged_values(server, ["/a", "/b"]), ["first", "second"]);
    overwrite(&server.dir, "second", "broken");
    assert_eq!(salvage(&server.dir, &["--allow-auth-loss"], 1)["lost_keys"], json!(["/a", "/b"]));
    let losses = salvage(&server.dir, &["--allow-auth-loss", "--include-unverified"], 1);
    assert!(losses["uncertain_keys"].as_array().unwrap().contains(&json!("/b")), "{losses}");
    assert_eq!(losses["lost_writes"][0]["first"], 1);
    assert_eq!(salvaged_values(server, ["/a"]), ["first"]);
}

#[test]
fn salvaged_directory_does_not_join_an_ensemble() {
    let source = stopped_server([create("/a", "first")]);
    salvage(&source.servers[0].dir, &[], 0);
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    let server = &mut ensemble.servers[0];
    let output = output_of(&source.servers[0].dir);
    fs::rename(server.dir.join("myid"), output.join("myid")).unwrap();
    fs::rename(output, &server.dir).unwrap();
    server.spawn();
    wait("the server to exit", || server.has_exited());
    assert!(server.log().contains("quorate.salvaged"), "{}", server.log());
}
