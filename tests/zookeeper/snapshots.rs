//! `quorate zk snapshot`.

use crate::support::zookeeper::{Ensemble, Kind, Setup, peers};
use crate::support::{quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use tempfile::TempDir;
use zookeeper_wire::snapshot_nodes::SAVE;

pub struct ZooKeeper(Ensemble);

const RESTORE_ENABLED: &[&str] = &["admin.restore.enabled=true"];

impl ZooKeeper {
    fn with_restore_enabled(kinds: &[Kind]) -> ZooKeeper {
        ZooKeeper(Ensemble::start_with(
            kinds,
            &Setup { settings: RESTORE_ENABLED, ..Setup::default() },
        ))
    }

    fn run(&self, command: &str) -> Output {
        quorate(&format!("zk --servers {} {command}", self.0.hosts()))
    }

    fn read(&self) -> BTreeMap<String, String> {
        let text = |command: &str| String::from_utf8(self.run(command).stdout).unwrap();
        text("ls /test")
            .lines()
            .map(|key| (key.to_owned(), text(&format!("get /test/{key}")).trim()[1..].to_owned()))
            .collect()
    }

    /// Starts servers on directories that are restored from `file`.
    fn restored(kinds: &[Kind], file: &Path) -> ZooKeeper {
        let mut ensemble =
            Ensemble::prepare(kinds, &Setup { settings: RESTORE_ENABLED, ..Setup::default() });
        for server in &ensemble.servers {
            succeeded(quorate(&format!(
                "zk snapshot restore {} --data-dir {}",
                file.display(),
                server.dir.display()
            )));
        }
        ensemble.respawn_all();
        ZooKeeper(ensemble)
    }

    fn put(&self, key: &str, value: &str) {
        wait("a write", || {
            self.run(&format!("create --parents /test/{key}"));
            self.run(&format!("set /test/{key} ={value}")).status.success()
        });
    }

    fn delete(&self, key: &str) {
        wait("a deletion", || {
            stderr_text(&self.run(&format!("rm /test/{key}"))).contains("does not exist")
        });
    }
}

fn quorate(arguments: &str) -> Output {
    Command::new(quorate_binary()).args(arguments.split(' ')).output().unwrap()
}

fn succeeded(output: Output) -> Value {
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

#[test]
fn snapshot_is_saved_whole_or_not_at_all_and_restores_online_and_offline() {
    save_and_restore(Kind::Quorate);
}

#[test]
fn snapshot_restores_to_a_mixed_ensemble() {
    if peers() {
        save_and_restore(Kind::Java393);
    }
}

fn save_and_restore(third_server: Kind) {
    let mut source = ZooKeeper::with_restore_enabled(&[Kind::Quorate; 3]);
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("snapshot");
    let command = |verb: &str| format!("snapshot {verb} {} --json", file.display());
    // More than one piece.
    let large = "x".repeat(100_000);
    (0..8).for_each(|number| source.put(&format!("k{number}"), &large));
    let expected = source.read();
    let saved = [(); 2].map(|()| succeeded(source.run(&command("save"))));
    assert_eq!(succeeded(source.run(&command("status"))), saved[1]);

    source.delete("k1");
    source.put("k2", "later");
    succeeded(source.run(&command("restore")));
    source.0.wait_serving();
    assert!(source.read() == expected);
    let kinds = [Kind::Quorate, Kind::Quorate, third_server];
    let copy = ZooKeeper::restored(&kinds, &file);
    assert!(copy.read() == expected);
    copy.put("new", "");

    let bytes = fs::read(&file).unwrap();
    source.0.servers[1..].iter_mut().for_each(|server| server.kill());
    assert!(!source.run(&(command("save") + " --timeout 1")).status.success());
    assert!(fs::read(&file).unwrap() == bytes && fs::read_dir(dir.path()).unwrap().count() == 1);
    fs::write(&file, &bytes[..bytes.len() - 1000]).unwrap();
    for verb in ["status", "restore"] {
        assert!(stderr_text(&copy.run(&command(verb))).contains("is corrupt at byte"), "{verb}");
    }
}

#[test]
fn only_a_superuser_restores_through_the_client_port_by_default() {
    let server = ZooKeeper(Ensemble::start(&[Kind::Quorate]));
    let dir = TempDir::new().unwrap();
    let run = |verb: &str, user: &str| {
        server.run(&format!("snapshot {verb} {}/snapshot --digest {user}", dir.path().display()))
    };
    let assert_rejected = || {
        let output = run("restore", "anyone:pw");
        assert!(
            !output.status.success() && stderr_text(&output).contains("admin.restore.enabled=true"),
            "{output:?}"
        );
    };
    succeeded(run("save", "anyone:pw"));
    assert_rejected();

    // Any client can make itself the owner of an open root.
    succeeded(server.run("acl set / auth::cdrwa --digest anyone:pw"));
    assert_rejected();
    succeeded(run("restore", "super:super"));
}

#[test]
fn disabled_admin_server_leaves_its_functions_to_the_superuser_unless_they_are_enabled() {
    let dir = TempDir::new().unwrap();
    for (setting, granted) in [
        ("skipACL=yes", ""),
        ("admin.snapshot.enabled=true", "save"),
        ("admin.restore.enabled=true", "restore"),
        ("4lw.commands.whitelist=cons", "top"),
    ] {
        let settings = &["admin.enableServer=false", "4lw.commands.whitelist=srvr", setting];
        let mut server =
            ZooKeeper(Ensemble::prepare(&[Kind::Quorate], &Setup { settings, ..Setup::default() }));
        server.0.servers[0].spawn();
        server.0.wait_serving();
        succeeded(server.run("acl set / auth::cdrwa --digest anyone:pw"));

        for user in ["super:super", "anyone:pw"] {
            let is_allowed = |verb| user == "super:super" || verb == granted;
            let top = succeeded(server.run(&format!("top --load --json --digest {user}")));
            assert_eq!(
                top["members"][0]["load"]["clients"][0].is_object(),
                is_allowed("top"),
                "{setting}: {top}"
            );
            for verb in ["save", "restore"] {
                let output = server.run(&format!(
                    "snapshot {verb} {}/snapshot --digest {user}",
                    dir.path().display()
                ));
                assert_eq!(
                    output.status.success(),
                    is_allowed(verb),
                    "{setting}, {user}, {verb}: {output:?}"
                );
            }
        }
    }
}

#[test]
fn snapshot_commands_reveal_and_replace_only_what_the_acls_allow() {
    let server = ZooKeeper::with_restore_enabled(&[Kind::Quorate]);
    let dir = TempDir::new().unwrap();
    let run = |verb: &str, user: &str| {
        server.run(&format!("snapshot {verb} {}/snapshot --digest {user}:pw", dir.path().display()))
    };
    let is_allowed = |verb: &str, user: &str| {
        let output = run(verb, user);
        assert!(
            output.status.success() || stderr_text(&output).contains("not authorized"),
            "{output:?}"
        );
        output.status.success()
    };
    succeeded(server.run("create /secret --acl auth::cdrwa --digest owner:pw"));
    assert!(is_allowed("save", "owner") && !is_allowed("save", "other"));
    assert!(is_allowed("restore", "owner") && !is_allowed("restore", "other"));
    succeeded(server.run("acl set / auth::cdrwa --digest admin:pw"));
    assert!(!is_allowed("save", "admin") && !is_allowed("save", "owner"));
    assert!(!is_allowed("restore", "owner") && is_allowed("restore", "admin"));
}

#[test]
fn snapshot_waits_while_the_server_sends_others() {
    let server = ZooKeeper(Ensemble::start(&[Kind::Quorate]));
    let dir = TempDir::new().unwrap();
    let tokens =
        [(); 4].map(|()| String::from_utf8(server.run(&format!("get {SAVE}")).stdout).unwrap());
    let command = format!(
        "zk --servers {} snapshot save {}/snapshot --json",
        server.0.hosts(),
        dir.path().display()
    );
    let save = std::thread::spawn(move || quorate(&command));
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert!(!save.is_finished(), "{:?}", save.join());
    wait("the end of a download", || {
        !server.run(&format!("get {SAVE}/{}", tokens[0].trim())).status.success()
    });
    succeeded(save.join().unwrap());
}
