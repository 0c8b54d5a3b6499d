//! Runs etcd's runbooks for backups, membership and disaster recovery on a cluster that is hardened
//! as SECURITY.md advises.
//!
//! The commands change only as docs/etcd/recovery.md says in "Use TLS and authentication". URLs in
//! this file have the guide's ports.

use super::manual::{Store, assert_store_eq, edge_case_data, etcd_config};
use crate::support::certificates::write_with_separate_cas;
use crate::support::pages::{Shell, commands, page, runbooks};
use crate::support::{peer, wait};
use openssl::base64;
use serde_json::Value;
use std::fs;
use std::path::Path;

/// Additions to the guide's configuration files. The low bcrypt cost only saves time.
const HARDENING: &str = "\
client-transport-security: {cert-file: server.crt, key-file: server.key, trusted-ca-file: ca.crt, client-cert-auth: true}
peer-transport-security: {cert-file: peer.crt, key-file: peer.key, trusted-ca-file: peer-ca.crt, client-cert-auth: true, allowed-cn: [peer]}
cors: https://console.example
quota-backend-bytes: 1073741824
bcrypt-cost: 4
";

/// The same TLS settings for members without a configuration file.
const TLS_FLAGS: &str = "--cert-file server.crt --key-file server.key --trusted-ca-file ca.crt --client-cert-auth \
     --peer-cert-file peer.crt --peer-key-file peer.key --peer-trusted-ca-file peer-ca.crt \
     --peer-client-cert-auth --peer-cert-allowed-cn peer";

const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];

/// Client ports of the guide's cluster, and of the cluster that is restored from it.
const PORTS: [u16; 3] = [2379, 2479, 2579];
const RESTORED_PORTS: [u16; 3] = [3379, 3479, 3579];

#[test]
fn runbooks_work_on_a_hardened_cluster() {
    let Some(etcdctl) = peer("etcdctl-3.5.16/etcdctl") else { return };
    let mut operator = Operator::bootstrap(&etcdctl);
    operator.back_up_and_restore();
    operator.change_membership();
    operator.recover_from_quorum_loss();
}

struct Operator {
    shell: Shell,
    /// The keys and values that every member must have.
    data: Store,
}

impl Operator {
    /// Starts the guide's cluster, enables authentication and imports the data.
    fn bootstrap(etcdctl: &Path) -> Operator {
        let setup = page("etcd/setup.md");
        let recovery = page("etcd/recovery.md");
        let mut shell = Shell::open(&format!("{setup}{}", runbooks("etcd")));
        shell.program("etcdctl", etcdctl);
        shell.replace("http://", "https://");
        write_with_separate_cas(&shell.path(""), &["root", "alice"]);
        for member in 1..=3 {
            shell.write(
                &format!("m{member}.yml"),
                &(shell.substituted(&etcd_config(member)) + HARDENING),
            );
            shell.run(&format!("quorate check --strict m{member}.yml"));
        }
        for line in [commands(&setup), commands(&recovery)]
            .concat()
            .iter()
            .filter(|line| line.starts_with("export "))
        {
            shell.run(line);
        }
        shell.run("export ETCDCTL_DIAL_TIMEOUT=30s ETCDCTL_COMMAND_TIMEOUT=30s");
        // The import starts a process for each key.
        let data =
            edge_case_data().into_iter().filter(|(key, _)| !key.starts_with(b"many/")).collect();
        let mut operator = Operator { shell, data };
        operator.start_members();
        for line in commands(&page("etcd/security.md"))
            .iter()
            .take_while(|line| !line.ends_with("auth disable"))
        {
            operator.shell.run(line);
        }
        operator.shell.run("etcdctl del '' --prefix");
        operator.import();
        operator.check(PORTS[0], "the import");
        operator
    }

    fn import(&mut self) {
        let quoted = |part: &[u8]| -> String {
            part.iter().flat_map(|byte| [String::from("\\x"), format!("{byte:02x}")]).collect()
        };
        for (key, value) in &self.data {
            // Arguments cannot contain NUL, and `put` cannot read an empty value from stdin.
            let (command, input) = if value.len() < 1_000_000 {
                let input = format!("\nput -- \"{}\" \"{}\"\n\n\n", quoted(key), quoted(value));
                ("txn".to_owned(), input.into_bytes())
            } else {
                (format!("put -- $'{}'", quoted(key)), value.clone())
            };
            fs::write(self.shell.path("input"), input).expect("write input");
            self.shell.run(&format!("etcdctl {command} < input"));
        }
    }

    fn back_up_and_restore(&mut self) {
        let lines = commands(&recovery_sections().1);
        let mut checks = 0;
        for line in &lines {
            match line.as_str() {
                line if line.starts_with("quorate snapshot restore") => {
                    self.shell.run(line);
                    let start = lines
                        .iter()
                        .find(|line| line.starts_with("quorate etcd --name m1"))
                        .expect("page starts m1");
                    self.shell.spawn(
                        "saved",
                        &format!("{} {TLS_FLAGS}", start.replace("new/m1", "saved/m1")),
                    );
                    self.check(RESTORED_PORTS[0], line);
                    self.shell.stop("saved");
                }
                line if line.starts_with("cp -a m1 ") => {
                    MEMBERS.into_iter().for_each(|name| self.shell.stop(name));
                    for name in MEMBERS {
                        self.shell.run(&line.replace("m1", name));
                    }
                    self.start_members();
                }
                line if line.starts_with("quorate restore") => {
                    for member in 1..=3 {
                        self.shell.run(&for_restored_member(line, member));
                    }
                }
                line if line.starts_with("quorate etcd --name") => {
                    for member in 1..=3 {
                        let start = format!("{} {TLS_FLAGS}", for_restored_member(line, member));
                        self.shell.spawn(&format!("restored-{member}"), &start);
                    }
                    self.check_restored_cluster();
                    checks += 1;
                }
                line if line.starts_with("etcdctl make-mirror") => {
                    self.mirror(line);
                    checks += 1;
                }
                line => drop(self.shell.run(line)),
            }
        }
        assert_eq!(checks, 2, "has the page's format changed? {lines:#?}");
        (1..=3).for_each(|member| self.shell.kill(&format!("restored-{member}")));
    }

    /// Checks that the restored cluster has the source cluster's history and is independent of it.
    fn check_restored_cluster(&mut self) {
        RESTORED_PORTS.into_iter().for_each(|port| self.wait_voter(port));
        let revision = self.read(PORTS[0]).1;
        assert!(self.check(RESTORED_PORTS[1], "quorate restore") > revision);
        let command = format!("etcdctl endpoint hashkv --rev {revision}");
        let hash = |port| {
            self.json(port, &command)[0]["HashKV"]["hash"].as_u64().expect("response has a hash")
        };
        let hashes: Vec<u64> = RESTORED_PORTS.into_iter().chain(PORTS).map(hash).collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
        self.shell.run(&at(RESTORED_PORTS[2], "etcdctl del '' --prefix"));
        self.check(PORTS[0], "a write to the restored cluster");
    }

    /// Mirrors the guide's cluster to the emptied restored one.
    fn mirror(&mut self, line: &str) {
        let port = RESTORED_PORTS[0];
        let command = line.replace("backup.example:2379", &format!("127.0.0.1:{port}"));
        // The page's other commands run with Go's etcdctl.
        let command = command.replace("etcdctl", "exec -a etcdctl quorate");
        self.shell.spawn(
            "mirror",
            &format!("{command} --dest-cacert ca.crt --dest-cert root.crt --dest-key root.key"),
        );
        wait("the mirror to catch up", || {
            self.json(port, "etcdctl get '' --prefix --keys-only")["count"] == self.data.len()
        });
        self.check(port, line);
        self.shell.kill("mirror");
    }

    fn change_membership(&mut self) {
        let lines = commands(&page("etcd/membership.md"));
        for line in &lines {
            match line.as_str() {
                line if line.starts_with("quorate member add m4") => {
                    self.add_member(line, "m4", 2679)
                }
                "quorate member remove m4" => {
                    self.shell.run(line);
                    self.shell.stop("m4");
                }
                "quorate member remove m3" => {
                    self.shell.kill("m3");
                    self.shell.run("mv m3 m3.failed");
                    self.shell.run(line);
                }
                line if line.starts_with("quorate member add m3") => {
                    self.add_member(line, "m3", PORTS[2])
                }
                line if line.starts_with("quorate member update m3") => {
                    self.shell.stop("m3");
                    self.shell.run(line);
                    let listen = |port: u16| {
                        format!("--listen-peer-urls https://127.0.0.1:{}", self.shell.port(port))
                    };
                    let start =
                        fs::read_to_string(self.shell.path("join.sh")).expect("read script");
                    assert!(start.contains(&listen(2580)), "{start}");
                    self.shell.write("join.sh", &start.replace(&listen(2580), &listen(2680)));
                    self.shell.spawn("m3", "bash join.sh");
                    self.check(PORTS[2], line);
                }
                line => drop(self.shell.run(line)),
            }
        }
        assert!(lines.len() >= 5, "has the page's format changed? {lines:#?}");
    }

    /// Runs `quorate member add`, and the command that it prints.
    fn add_member(&mut self, line: &str, name: &str, client_port: u16) {
        let output = self.shell.run(line);
        let command = output.split("\n\n").nth(1).expect("output includes a start command");
        // The printed ports are already remapped, so run the command from a script.
        self.shell.write("join.sh", &format!("exec {} {TLS_FLAGS}", command.trim()));
        self.shell.spawn(name, "bash join.sh");
        self.check(client_port, line);
    }

    fn recover_from_quorum_loss(&mut self) {
        let revision = self.check(PORTS[0], "the membership changes");
        ["m2", "m3"].into_iter().for_each(|name| self.shell.kill(name));
        wait("m1 to lose its leader", || {
            self.json(PORTS[0], "etcdctl endpoint status")[0]["Status"]["leader"].is_null()
        });
        let lines = commands(&recovery_sections().0);
        for line in &lines {
            match line.as_str() {
                line if line.starts_with("quorate snapshot save") => {
                    let with_password =
                        self.shell.try_run(&format!("{line} --user root:secret --timeout 1"));
                    assert!(
                        with_password.is_err(),
                        "the page says that a password login needs a quorum"
                    );
                    self.shell.run(line);
                    assert_eq!(
                        self.json(PORTS[0], "quorate snapshot status survivor.db")["revision"],
                        revision
                    );
                    self.shell.stop("m1");
                }
                line if line.starts_with("quorate etcd ") => {
                    self.shell.spawn("m1", line);
                    assert!(self.check(PORTS[0], "the recovery") > revision);
                }
                line => drop(self.shell.run(line)),
            }
        }
        assert!(lines.len() >= 4, "has the page's format changed? {lines:#?}");
        self.shell.run("mv m2 m2.failed");
        self.add_member("quorate member add m2 --peer-urls http://127.0.0.1:2480", "m2", PORTS[1]);
    }

    fn start_members(&mut self) {
        MEMBERS.into_iter().for_each(|name| {
            self.shell.spawn(name, &format!("quorate etcd --config-file {name}.yml"))
        });
        PORTS.into_iter().for_each(|port| self.wait_voter(port));
    }

    /// Waits until a member serves linearizable reads, which a learner does not.
    fn wait_voter(&self, port: u16) {
        let read = at(port, "quorate get x --timeout 1");
        wait(&format!("the member at the guide's port {port} to serve"), || {
            self.shell.try_run(&read).is_ok()
        });
    }

    /// Checks that a member becomes a voter, has the data and enforces the roles. Returns its
    /// revision.
    fn check(&self, port: u16, after: &str) -> i64 {
        self.wait_voter(port);
        let as_alice = |key: &str| {
            self.shell.try_run(&at(
                port,
                &format!("ETCDCTL_CERT=alice.crt ETCDCTL_KEY=alice.key etcdctl get {key}"),
            ))
        };
        let permitted = as_alice("shop/apples");
        let forbidden = as_alice("empty");
        assert!(permitted.is_ok(), "after {after}: {permitted:?}");
        assert!(
            forbidden.as_ref().is_err_and(|error| error.contains("permission denied")),
            "after {after}: {forbidden:?}"
        );
        let (actual, revision) = self.read(port);
        assert_store_eq(&actual, &self.data, after);
        revision
    }

    /// Returns a member's key-value pairs and revision.
    fn read(&self, port: u16) -> (Store, i64) {
        let response = self.json(port, "etcdctl get '' --prefix");
        // etcdctl omits empty values.
        let decode = |part: &Value| {
            part.as_str()
                .map_or_else(Vec::new, |text| base64::decode_block(text).expect("valid base64"))
        };
        let store = response["kvs"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|kv| (decode(&kv["key"]), decode(&kv["value"])))
            .collect();
        (store, response["header"]["revision"].as_i64().expect("response has a revision"))
    }

    fn json(&self, port: u16, line: &str) -> Value {
        let output = self.shell.try_run(&at(port, &format!("{line} -w json")));
        serde_json::from_str(&output.unwrap_or_else(|error| panic!("{line}: {error}")))
            .expect("valid JSON")
    }
}

/// Returns the sections of recovery.md on quorum loss, and those on backups.
fn recovery_sections() -> (String, String) {
    let text = page("etcd/recovery.md");
    let (_, rest) = text.split_once("\n## Quorum loss\n").expect("page has this section");
    let (quorum_loss, backups) =
        rest.split_once("\n## Save a snapshot\n").expect("page has this section");
    (quorum_loss.to_owned(), backups.to_owned())
}

/// Adapts the page's command for the restored m1 to this member.
fn for_restored_member(line: &str, member: u16) -> String {
    let port = |first: u16| format!(":{}", first + 100 * (member - 1));
    line.replace("--name m1", &format!("--name m{member}"))
        .replace("new/m1", &format!("new/m{member}"))
        .replace(":3379", &port(3379))
        .replace(":3380", &port(3380))
}

/// Directs a command to one member.
fn at(port: u16, line: &str) -> String {
    format!("ETCDCTL_ENDPOINTS=http://127.0.0.1:{port} {line}")
}
