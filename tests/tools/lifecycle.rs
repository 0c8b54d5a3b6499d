//! The signals, file names and startup messages that the manual gives for both servers.

use crate::support::{free_ports, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, Output};

struct Product {
    /// Returns the arguments of a server on these client and peer ports.
    server: fn(&Path, u16, u16) -> String,
    /// The prefix of the client's commands.
    client: &'static str,
    read: &'static str,
    /// A text in the output of `status`.
    status: &'static str,
    /// The file that receives the dump on SIGQUIT.
    dump: &'static str,
    journal: &'static str,
    /// The exit code if another server has the data directory.
    locked: i32,
    /// A name that ends with a slash is a directory.
    files: &'static str,
    always_on: &'static [&'static str],
}

#[test]
fn etcd_member_behaves_as_the_manual_says() {
    check(&Product {
        server: |_, client, peer| {
            let url = format!("http://127.0.0.1:{client}");
            format!(
                "etcd --name=m1 --listen-client-urls={url} --advertise-client-urls={url} \
                 --listen-peer-urls=http://127.0.0.1:{peer} --scrub-interval=100ms \
                 --socket-reuse-address=false --experimental-compact-hash-check-enabled=false \
                 --experimental-enable-lease-checkpoint-persist=false"
            )
        },
        client: "",
        read: "get /",
        status: "m1",
        dump: "stderr",
        journal: "m1.etcd/member/journal",
        locked: 1,
        files: "m1.etcd/member/snap/db/ m1.etcd/member/wal/ m1.etcd/member/quorate.reserve/ \
                m1.etcd/member/quorate m1.etcd/member/births m1.etcd/member/origin \
                m1.etcd/member/membership",
        always_on: &[
            "--socket-reuse-address",
            "--experimental-compact-hash-check-enabled",
            "--experimental-enable-lease-checkpoint-persist",
        ],
    });
}

#[test]
fn zookeeper_server_behaves_as_the_manual_says() {
    check(&Product {
        server: |dir, client, _| {
            let config = format!(
                "dataDir=data\nclientPort={client}\nclientPortAddress=127.0.0.1\n\
                 admin.enableServer=false\nquorate.scrub.intervalMs=100\n\
                 client.certReload=false\nsslQuorumReloadCertFiles=false\n"
            );
            fs::write(dir.join(format!("{client}.cfg")), config).unwrap();
            format!("zookeeper {client}.cfg")
        },
        client: "zk",
        read: "ls /",
        status: ".0-quorate",
        dump: "stdout",
        journal: "data/quorate.journal",
        locked: 3,
        files: "data/quorate.lock data/quorate.reserve/ data/version-2/currentEpoch \
                data/version-2/acceptedEpoch data/version-2/quorate.servers \
                data/version-2/quorate.synced data/version-2/quorate.origin",
        always_on: &["client.certReload", "sslQuorumReloadCertFiles"],
    });
}

fn check(product: &Product) {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let ports = free_ports(4);
    let text = |name: &str| fs::read_to_string(dir.join(name)).unwrap_or_default();
    let client = |line: &str| {
        run(dir, &format!("{} {line} --endpoints 127.0.0.1:{}", product.client, ports[0]))
    };
    let start = || {
        let child = command(dir, &(product.server)(dir, ports[0], ports[1]))
            .stdout(File::create(dir.join("stdout")).unwrap())
            .stderr(File::create(dir.join("stderr")).unwrap())
            .spawn();
        let server = Server(child.unwrap());
        wait("the server to serve", || client(product.read).status.success());
        server
    };

    let server = start();
    for setting in product.always_on {
        let warning = format!("{setting}=false has no effect");
        wait(&warning, || text("stderr").contains(&warning));
    }
    // Only the journal has the names of events. The log has their sentences.
    wait("a scrub", || text(product.journal).contains("scrub_finished"));
    for name in product.files.split_whitespace() {
        let path = dir.join(name);
        assert!(if name.ends_with('/') { path.is_dir() } else { path.is_file() }, "{name}");
    }
    let second = run(dir, &(product.server)(dir, ports[2], ports[3]));
    assert!(stderr_text(&second).contains("in use by another process"), "{second:?}");
    assert_eq!(second.status.code(), Some(product.locked));

    for survived in [Signal::USR1, Signal::USR2, Signal::QUIT] {
        signal(server.0.id(), survived);
    }
    wait("the dump", || text(product.dump).contains("SIGQUIT: thread dump"));
    let status = client("status");
    assert!(String::from_utf8_lossy(&status.stdout).contains(product.status), "{status:?}");

    assert_eq!(server.stop(Signal::TERM), Ok(0));
    assert_eq!(start().stop(Signal::INT), Ok(0));
    assert_eq!(start().stop(Signal::HUP), Err(Some(Signal::HUP.as_raw())));
}

struct Server(Child);

impl Server {
    /// Returns the exit code, or else the signal that killed the process.
    fn stop(mut self, sent: Signal) -> Result<i32, Option<i32>> {
        signal(self.0.id(), sent);
        wait("the server to exit", || self.0.try_wait().unwrap().is_some());
        let status = self.0.wait().unwrap();
        status.code().ok_or(status.signal())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn run(dir: &Path, line: &str) -> Output {
    command(dir, line).output().unwrap()
}

fn command(dir: &Path, line: &str) -> Command {
    // A background job or `nohup` would pass on ignored signals.
    let mut command = Command::new("env");
    command.arg("--default-signal").arg(quorate_binary());
    command.args(line.split_whitespace()).current_dir(dir);
    command
}
