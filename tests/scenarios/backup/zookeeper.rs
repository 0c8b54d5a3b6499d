//! The ZooKeeper side of the backup test, and `quorate zk snapshot`.

use super::{Environment, INTERVAL, Product, State, point, quorate, succeeded};
use crate::support::zookeeper::{Ensemble, Kind, Setup, peers};
use crate::support::{stderr_text, wait};
use std::fs;
use std::path::Path;
use std::process::Output;
use tempfile::TempDir;
use zookeeper_wire::snapshot_nodes::{RESTORE, SAVE};

pub struct ZooKeeper(Ensemble);

impl ZooKeeper {
    fn run(&self, command: &str) -> Output {
        quorate(&format!("zk --servers {} {command}", self.0.hosts()), &[])
    }

    fn read(&self) -> State {
        let text = |command: &str| String::from_utf8(self.run(command).stdout).unwrap();
        text("ls /test").lines().map(|key| (key.to_owned(), text(&format!("get /test/{key}")).trim()[1..].to_owned())).collect()
    }

    /// Starts servers on directories that are restored from `file`.
    fn restored(kinds: &[Kind], file: &Path) -> ZooKeeper {
        let mut ensemble = Ensemble::prepare(kinds, &Setup::default());
        for server in &ensemble.servers {
            succeeded(quorate(&format!("zk snapshot restore {} --data-dir {}", file.display(), server.dir.display()), &[]));
        }
        ensemble.respawn_all();
        ZooKeeper(ensemble)
    }
}

impl Product for ZooKeeper {
    const POINT_OPTION: &str = "--to-zxid";
    const POINT_FIELD: &str = "zxid";

    fn start(url: &str, environment: Environment<'_>) -> ZooKeeper {
        let settings = [&format!("quorate.backup.url={url}")[..], &format!("quorate.backup.interval={INTERVAL}")];
        let setup = Setup { settings: &settings, environment, ..Setup::default() };
        ZooKeeper(Ensemble::start_with(&[Kind::Quorate, Kind::Quorate, Kind::Java393], &setup))
    }

    fn restart_leader(&mut self) {
        let leader = self.0.leader();
        self.0.servers[leader].kill();
        wait("a new leader", || self.run("ls /").status.success());
        self.0.servers[leader].spawn();
        self.0.wait_serving();
    }

    fn load_and_status(&self) -> [String; 2] {
        let hosts = self.0.hosts();
        [format!("bench zookeeper set --total 100 --connections 2 --servers {hosts}"), format!("zk status --servers {hosts}")]
    }

    fn put(&self, key: &str, value: &str) -> u64 {
        let mut zxid = None;
        wait("a write", || {
            self.run(&format!("create --parents /test/{key}"));
            let output = self.run(&format!("set /test/{key} ={value} --json"));
            zxid = output.status.success().then(|| point(&succeeded(output)["stat"]["mzxid"]));
            zxid.is_some()
        });
        zxid.unwrap()
    }

    fn delete(&self, key: &str) {
        wait("a deletion", || stderr_text(&self.run(&format!("rm /test/{key}"))).contains("does not exist"));
    }

    fn read_snapshot(file: &Path, with_original: bool) -> State {
        if !with_original {
            return ZooKeeper::restored(&[Kind::Quorate], file).read();
        }
        // Java takes the file as it is.
        let mut ensemble = Ensemble::prepare(&[Kind::Java393], &Setup::default());
        let zxid = point(&succeeded(quorate(&format!("zk snapshot status {} --json", file.display()), &[]))["zxid"]);
        let version_dir = ensemble.servers[0].dir.join("version-2");
        fs::create_dir(&version_dir).unwrap();
        fs::copy(file, version_dir.join(format!("snapshot.{zxid:x}"))).unwrap();
        ensemble.respawn_all();
        ZooKeeper(ensemble).read()
    }
}

#[test]
fn snapshot_is_saved_whole_or_not_at_all_and_restores_online_and_offline() {
    let (mut source, dir) = (ZooKeeper(Ensemble::start(&[Kind::Quorate; 3])), TempDir::new().unwrap());
    let file = dir.path().join("snapshot");
    let command = |verb: &str| format!("snapshot {verb} {} --json", file.display());
    // More than one piece.
    let large = "x".repeat(100_000);
    (0..8).for_each(|number| _ = source.put(&format!("k{number}"), &large));
    let expected = source.read();
    let saved = [(); 2].map(|()| succeeded(source.run(&command("save"))));
    assert_eq!(succeeded(source.run(&command("status"))), saved[1]);

    source.delete("k1");
    source.put("k2", "later");
    succeeded(source.run(&command("restore")));
    source.0.wait_serving();
    assert!(source.read() == expected);
    let kinds = [Kind::Quorate, Kind::Quorate, if peers() { Kind::Java393 } else { Kind::Quorate }];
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
fn disabled_admin_server_leaves_its_functions_to_the_superuser_unless_they_are_enabled() {
    let dir = TempDir::new().unwrap();
    for (setting, granted) in [
        ("skipACL=yes", ""),
        ("admin.snapshot.enabled=true", "save"),
        ("admin.restore.enabled=true", "restore"),
        ("4lw.commands.whitelist=cons", "top"),
    ] {
        let settings = &["admin.enableServer=false", "4lw.commands.whitelist=srvr", setting];
        let mut server = ZooKeeper(Ensemble::prepare(&[Kind::Quorate], &Setup { settings, ..Setup::default() }));
        server.0.servers[0].spawn();
        server.0.wait_serving();
        succeeded(server.run("acl set / auth::cdrwa --digest anyone:pw"));

        for user in ["super:super", "anyone:pw"] {
            let is_allowed = |verb| user == "super:super" || verb == granted;
            let top = succeeded(server.run(&format!("top --load --json --digest {user}")));
            assert_eq!(top["members"][0]["load"]["clients"][0].is_object(), is_allowed("top"), "{setting}: {top}");
            for verb in ["save", "restore"] {
                let output = server.run(&format!("snapshot {verb} {}/snapshot --digest {user}", dir.path().display()));
                assert_eq!(output.status.success(), is_allowed(verb), "{setting}, {user}, {verb}: {output:?}");
            }
        }
    }
}

#[test]
fn snapshot_commands_reveal_and_replace_only_what_the_acls_allow() {
    let (server, dir) = (ZooKeeper(Ensemble::start(&[Kind::Quorate])), TempDir::new().unwrap());
    let run =
        |verb: &str, user: &str| server.run(&format!("snapshot {verb} {}/snapshot --digest {user}:pw", dir.path().display()));
    let is_allowed = |verb: &str, user: &str| {
        let output = run(verb, user);
        assert!(output.status.success() || stderr_text(&output).contains("not authorized"), "{output:?}");
        output.status.success()
    };
    let begun = String::from_utf8(server.run(&format!("get {RESTORE}")).stdout).unwrap();
    succeeded(server.run("create /secret --acl auth::cdrwa --digest owner:pw"));
    let upload = format!("{RESTORE}/{}", begun.split(' ').next().unwrap());
    assert!(!server.run(&format!("set {upload} ")).status.success());
    assert!(String::from_utf8(server.run(&format!("get {upload}")).stdout).unwrap().contains("an ACL has changed"));
    assert!(is_allowed("save", "owner") && !is_allowed("save", "other"));
    wait("the end of the rejected restore", || !stderr_text(&run("restore", "owner")).contains("in progress"));
    assert!(is_allowed("restore", "owner") && !is_allowed("restore", "other"));
    succeeded(server.run("acl set / auth::cdrwa --digest admin:pw"));
    assert!(is_allowed("save", "admin") && !is_allowed("save", "owner") && !is_allowed("restore", "owner"));
}

#[test]
fn snapshot_waits_while_the_server_sends_others() {
    let (server, dir) = (ZooKeeper(Ensemble::start(&[Kind::Quorate])), TempDir::new().unwrap());
    let tokens = [(); 4].map(|()| String::from_utf8(server.run(&format!("get {SAVE}")).stdout).unwrap());
    let command = format!("zk --servers {} snapshot save {}/snapshot --json", server.0.hosts(), dir.path().display());
    let save = std::thread::spawn(move || quorate(&command, &[]));
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert!(!save.is_finished(), "{:?}", save.join());
    wait("the end of a download", || !server.run(&format!("get {SAVE}/{}", tokens[0].trim())).status.success());
    succeeded(save.join().unwrap());
}
