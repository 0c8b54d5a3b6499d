//! Runs ZooKeeper's runbooks for backups, membership and disaster recovery on an ensemble that is
//! hardened as SECURITY.md advises.
//!
//! The commands change only as docs/zookeeper/recovery.md says in "Use TLS and ACLs". Addresses in
//! this file have the guide's ports.

use super::manual::is_skipped;
use crate::support::certificates::write_with_separate_cas;
use crate::support::pages::{Shell, commands, file, page, runbooks};
use crate::support::{has_curl, wait};
use regex::{Captures, Regex};

/// Additions to the guide's configuration files, in which `secureClientPort` replaces `clientPort`.
const HARDENING: &str = "\
ssl.keyStore.location=server.crt
ssl.keyStore.type=PEM
quorate.ssl.key.file=server.key
ssl.trustStore.location=ca.crt
ssl.trustStore.type=PEM
sslQuorum=true
ssl.quorum.keyStore.location=peer.crt
ssl.quorum.keyStore.type=PEM
quorate.ssl.quorum.key.file=peer.key
ssl.quorum.trustStore.location=peer-ca.crt
ssl.quorum.trustStore.type=PEM
X509AuthenticationProvider.superUser=CN=super
admin.serverAddress=127.0.0.1
4lw.commands.whitelist=srvr
maxCnxns=100
";

const SNAPSHOT_COMMANDS_OFF: &str = "admin.snapshot.enabled=false\nadmin.restore.enabled=false\n";

/// The ACL of `/`.
const ROOT_ACL: &str = "x509:CN=operator:cdrwa";

/// Prefixes of the commands to skip, with reasons.
const SKIPPED: [(&str, &str); 1] = [("observerMasterPort=", "is a setting")];

#[test]
fn backup_runbook_works_on_a_hardened_ensemble() {
    let mut operator =
        Operator::bootstrap("admin.snapshot.enabled=true\nadmin.restore.enabled=true\n");
    let lines = backup_commands();
    let mut restores = 0;
    for line in lines.iter().filter(|line| !uses_curl(line)) {
        match line.as_str() {
            line if line.contains("snapshot save") => {
                let denied = operator.shell.try_run(&as_user("app", line));
                assert!(denied.is_err(), "a client without permissions on / saved a snapshot");
                operator.shell.run(&as_user("operator", line));
            }
            line if line.contains("snapshot restore snapshot --servers") => {
                operator.change_data();
                operator.shell.run(&as_user("operator", line));
                operator.check(&[1, 2, 3], line);
                restores += 1;
            }
            line if line.contains("new/z1") => {
                for server in 1..=3 {
                    operator.shell.run(
                        &line
                            .replace("z1", &format!("z{server}"))
                            .replace("echo 1", &format!("echo {server}")),
                    );
                }
                if line.ends_with("myid") {
                    operator.change_data();
                    operator.stop(&[1, 2, 3]);
                    operator
                        .shell
                        .run("mkdir replaced && mv z1 z2 z3 replaced && mv new/z1 new/z2 new/z3 .");
                    operator.start(&[1, 2, 3]);
                    operator.check(&[1, 2, 3], line);
                    restores += 1;
                }
            }
            line if line.starts_with("cp -a z1 ") => {
                operator.stop(&[1]);
                operator.shell.run(line);
                operator.start(&[1]);
            }
            "mkdir old" => {
                operator.change_data();
                operator.stop(&[1, 2, 3]);
                operator.shell.run(line);
                restores += 1;
            }
            line => drop(operator.shell.run(line)),
        }
    }
    assert_eq!(restores, 3, "has the page's format changed? {lines:#?}");
    operator.start(&[1, 2, 3]);
    operator.check(&[1, 2, 3], "the restore of a directory copy");
}

#[test]
fn backup_with_curl_works_on_a_hardened_ensemble() {
    if !has_curl() {
        return;
    }
    let mut lines = backup_commands();
    lines.retain(|line| uses_curl(line));
    let [save, restore] = lines.as_slice() else {
        panic!("has the page's format changed? {lines:#?}")
    };

    // The client port requires a certificate, so the guide's `user:password` must be the
    // superuser's.
    let mut operator = Operator::bootstrap(
        "DigestAuthenticationProvider.superDigest=user:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=\n",
    );
    operator.shell.run(save);
    operator.change_data();
    operator.shell.run(restore);
    operator.check(&[1, 2, 3], restore);
}

/// These steps are prose, or link to the commands for directory copies.
#[test]
fn disaster_recovery_runbook_works_on_a_hardened_ensemble() {
    assert_eq!(
        commands(&recovery_page().0),
        ["quorate verify z1"],
        "run the new commands in this test"
    );
    let mut operator = Operator::bootstrap(SNAPSHOT_COMMANDS_OFF);

    operator.shell.kill("z3");
    operator.shell.run("mv z3 z3.failed && mkdir z3 && echo 3 > z3/myid");
    operator.check(&[1, 2], "the loss of a server");
    operator.start(&[3]);
    operator.shell.run(&as_user("operator", "quorate zk status --servers $servers"));
    operator.check(&[3, 1], "the replacement of a failed server");

    operator.stop(&[2]);
    wait("a write that server 2 misses", || operator.zk("app", 1, "set /greeting hello").is_ok());
    operator.shell.kill("z3");
    operator.stop(&[1]);
    assert!(
        operator.history_end(1) > operator.history_end(2),
        "`verify` does not identify the newer survivor"
    );
    for line in backup_commands().iter().skip_while(|line| *line != "mkdir -p backup") {
        operator.shell.run(line);
    }
    operator.start(&[1, 2, 3]);
    operator.check(&[1, 2, 3], "the recovery from a surviving server");

    ["z2", "z3"].into_iter().for_each(|name| operator.shell.kill(name));
    operator.stop(&[1]);
    operator.shell.run("rm z1/version-2/quorate.servers");
    [1, 4]
        .into_iter()
        .for_each(|server| operator.configure(server, &[1, 4], SNAPSHOT_COMMANDS_OFF));
    operator.start(&[1, 4]);
    operator.check(&[1, 4], "a forced membership change");
}

#[test]
fn membership_runbook_works_on_a_hardened_ensemble() {
    let mut operator = Operator::bootstrap(SNAPSHOT_COMMANDS_OFF);
    for server in [4, 5] {
        operator.configure(server, &[1, 2, 3, 4, 5], SNAPSHOT_COMMANDS_OFF);
        operator.spawn(server);
    }
    operator.rolling_restart(&[1, 2, 3, 4, 5], SNAPSHOT_COMMANDS_OFF);
    operator.check(&[4, 5], "adding servers by rolling restarts");
    operator.rolling_restart(&[1, 2, 3], SNAPSHOT_COMMANDS_OFF);
    operator.stop(&[4, 5]);
    operator.check(&[1, 2, 3], "removing servers by rolling restarts");

    let settings = format!("{SNAPSHOT_COMMANDS_OFF}reconfigEnabled=true\n");
    operator.rolling_restart(&[1, 2, 3], &settings);
    operator.shell.run("mv z4 z4.removed");
    operator.configure(4, &[1, 2, 3, 4], &settings);
    operator.start(&[4]);
    // The shell remaps only a port that directly follows a host.
    let election_port = format!(":{}", operator.shell.port(4188));
    operator.shell.replace(":4188", &election_port);
    let lines = commands(&page("zookeeper/membership.md"));
    for line in
        lines.iter().filter(|line| !is_skipped("docs/zookeeper/membership.md", line, &SKIPPED))
    {
        operator.shell.run(&as_user("super", line));
    }
    operator.stop(&[1]);
    operator.check(&[2, 3, 4], "reconfig");
    wait("server 4 to have the new membership", || {
        let config = operator.zk("operator", 4, "config").unwrap_or_default();
        config.contains("server.4=") && !config.contains("server.1=")
    });
}

/// Returns the guide's `z1.cfg` with this server's `dataDir` and first three ports.
pub fn config(shell: &Shell, server: u16) -> String {
    let ports = Regex::new(r"(Port=|:)(\d{4})").expect("valid regex");
    let template = file(&page("zookeeper/setup.md"), "z1.cfg");
    let text = ports.replace_all(&template, |captures: &Captures<'_>| {
        let server_offset = if &captures[1] == "Port=" { 100 * (server - 1) } else { 0 };
        format!(
            "{}{}",
            &captures[1],
            shell.port(captures[2].parse::<u16>().expect("numeric port") + server_offset)
        )
    });
    text.replace("dataDir=z1", &format!("dataDir=z{server}"))
}

/// Returns the recovery page's procedures for lost servers, and those for backups.
fn recovery_page() -> (String, String) {
    let page = page("zookeeper/recovery.md");
    let (servers, backups) = page.split_once("## Save a snapshot").expect("page has this heading");
    (servers.to_owned(), backups.to_owned())
}

fn backup_commands() -> Vec<String> {
    commands(&recovery_page().1)
}

fn uses_curl(line: &str) -> bool {
    line.starts_with("curl ")
}

/// Adds a client certificate to a `quorate zk` command.
fn as_user(user: &str, line: &str) -> String {
    format!("{line} --cacert ca.crt --cert {user}.crt --key {user}.key")
}

struct Operator {
    shell: Shell,
}

impl Operator {
    /// Starts the guide's ensemble with additional settings, restricts its nodes, and creates a
    /// node that only the application can read.
    fn bootstrap(settings: &str) -> Operator {
        let setup = page("zookeeper/setup.md");
        // The pages do not name the fifth server's client port.
        let shell = Shell::open(&format!("{setup}{} 127.0.0.1:2581", runbooks("zookeeper")));
        write_with_separate_cas(&shell.path(""), &["super", "operator", "app"]);
        let mut operator = Operator { shell };
        operator.shell.run(
            commands(&setup)
                .iter()
                .find(|line| line.starts_with("servers="))
                .expect("page sets $servers"),
        );
        for server in 1..=3 {
            operator.configure(server, &[1, 2, 3], settings);
        }
        operator.shell.run("quorate check --strict z1.cfg");
        operator.start(&[1, 2, 3]);
        for path in ["/", "/zookeeper", "/zookeeper/quota"] {
            operator.zk("operator", 1, &format!("acl set {path} {ROOT_ACL}")).expect("set the ACL");
        }
        operator
            .zk("operator", 1, "create /greeting hello --acl x509:CN=app:cdrwa")
            .expect("create the node");
        operator
    }

    /// Writes a server's zoo.cfg and `myid`.
    fn configure(&mut self, server: u16, members: &[u16], settings: &str) {
        let guide = config(&self.shell, server).replace("clientPort", "secureClientPort");
        let kept = guide
            .lines()
            .filter(|line| !line.starts_with("server.") && !line.starts_with("metricsProvider."));
        let server_line = |&id: &u16| {
            let [quorum, election] = [2788, 3788].map(|base: u16| self.shell.port(base + 100 * id));
            format!("server.{id}=127.0.0.1:{quorum}:{election}")
        };
        let lines: Vec<String> =
            kept.map(str::to_owned).chain(members.iter().map(server_line)).collect();
        self.shell.write(
            &format!("z{server}.cfg"),
            &format!("{}\n{HARDENING}{settings}", lines.join("\n")),
        );
        self.shell.run(&format!("mkdir -p -m 700 z{server} && echo {server} > z{server}/myid"));
    }

    /// Restarts the first three servers with a new configuration, the leader last.
    fn rolling_restart(&mut self, members: &[u16], settings: &str) {
        let is_leader =
            |status: String| status.lines().nth(1).is_some_and(|row| row.contains(" leader "));
        let mut servers = [1, 2, 3];
        servers.sort_by_cached_key(|&server| {
            self.zk("operator", server, "status").is_ok_and(is_leader)
        });
        for server in servers {
            self.stop(&[server]);
            self.configure(server, members, settings);
            self.start(&[server]);
        }
    }

    fn spawn(&mut self, server: u16) {
        self.shell.spawn(&format!("z{server}"), &format!("quorate zookeeper z{server}.cfg"));
    }

    /// Starts servers and waits until they serve.
    fn start(&mut self, servers: &[u16]) {
        servers.iter().for_each(|&server| self.spawn(server));
        for server in servers {
            self.shell.wait_for(&format!("z{server}"), "ready to serve client requests");
        }
    }

    fn stop(&mut self, servers: &[u16]) {
        servers.iter().for_each(|server| self.shell.stop(&format!("z{server}")));
    }

    /// Returns the current epoch and the last zxid of a stopped server.
    fn history_end(&mut self, server: u16) -> (u64, u64) {
        let report = self.shell.run(&format!("quorate verify z{server}"));
        let line = Regex::new(r"Current epoch (\d+), last zxid 0x(\w+)").expect("valid regex");
        let (_, [epoch, zxid]) =
            line.captures(&report).expect("the report has the end of the history").extract();
        (
            epoch.parse().expect("decimal epoch"),
            u64::from_str_radix(zxid, 16).expect("hexadecimal zxid"),
        )
    }

    /// Makes a change that the next restore must undo.
    fn change_data(&self) {
        wait("a write to succeed", || self.zk("app", 1, "set /greeting later").is_ok());
    }

    /// Checks that the servers have the original data, and that the first one enforces its ACLs.
    fn check(&self, servers: &[u16], after: &str) {
        for &server in servers {
            let has_data =
                || self.zk("app", server, "get /greeting").is_ok_and(|data| data == "hello\n");
            wait(&format!("z{server} to have the data after {after}"), has_data);
        }
        for (user, command) in [("operator", "get /greeting"), ("app", "ls /")] {
            let denied = self.zk(user, servers[0], command);
            assert!(
                denied.as_ref().is_err_and(|error| error.contains("permission denied")),
                "{user} after {after}: {denied:?}"
            );
        }
    }

    fn zk(&self, user: &str, server: u16, command: &str) -> Result<String, String> {
        self.shell.try_run(&as_user(
            user,
            &format!("quorate zk {command} --servers 127.0.0.1:{}", 2081 + 100 * server),
        ))
    }
}
