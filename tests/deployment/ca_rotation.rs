//! The procedure "Rotate a CA" of docs/etcd/security.md, on the client and peer ports of both
//! products.

use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki};
use crate::support::socket::TolerantSocket;
use crate::support::zookeeper::client::{CLIENT_TIMEOUT, Client, set};
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{
    Addresses, Cluster, Kind, free_ports, http_get, quorate_binary, signal, stderr_text, wait,
};
use openssl::ssl::{SslConnector, SslFiletype, SslMethod};
use rustix::process::Signal;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Output};
use tls::{CertificateAndKeyPaths, Connector, Settings};

const OLD: usize = 0;
const NEW: usize = 1;
const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];
/// The CA files of the members and of the clients.
const BUNDLES: [&str; 2] = ["members-ca", "clients-ca"];

#[test]
fn etcd_rotates_a_ca_without_a_failed_request() {
    rotate(Deployment::etcd());
}

#[test]
fn zookeeper_rotates_a_ca_without_a_failed_request() {
    rotate(Deployment::zookeeper());
}

#[test]
fn etcd_notices_skipped_steps() {
    skip_steps(Deployment::etcd());
}

#[test]
fn zookeeper_notices_skipped_steps() {
    skip_steps(Deployment::zookeeper());
}

fn rotate(mut deployment: Deployment) {
    let files = &deployment.files;
    let mut connection = deployment.connect();
    let mut check = || {
        connection();
        deployment.write_to_each_member();
    };
    for bundle in BUNDLES {
        files.trust(bundle, &[OLD, NEW]);
        check();
    }
    for name in [&MEMBERS[..], &["app", "admin"]].concat() {
        files.issue(name, NEW);
        check();
    }

    connection = deployment.connect();
    for bundle in BUNDLES {
        files.trust(bundle, &[NEW]);
        connection();
        deployment.write_to_each_member();
    }
    deployment.wait_healthy();
    connection();

    for index in 0..MEMBERS.len() {
        deployment.restart(index);
        deployment.wait_healthy();
        deployment.write_to_each_member();
    }
}

fn skip_steps(deployment: Deployment) {
    let files = &deployment.files;
    let mut connection = deployment.connect();
    BUNDLES.iter().for_each(|bundle| files.trust(bundle, &[OLD, NEW]));

    // The application and the last member keep their old certificates.
    ["m1", "m2", "admin"].iter().for_each(|name| files.issue(name, NEW));
    files.trust("members-ca", &[NEW]);
    let last = if matches!(deployment.servers, Servers::Etcd(_)) { "m3" } else { "server 3" };
    deployment.wait_for_status("so 1 open connection (CN=app at 127.0.0.1) could not reconnect");
    deployment.wait_for_status(&format!("{last} could not reconnect to"));
    deployment.wait_for_metric("ca_untrusted", 2);
    connection();

    // The members' own connections still use the old certificates, but will not again.
    files.issue("m3", NEW);
    drop(connection);
    deployment.wait_for_metric("ca_untrusted", 0);
    deployment.wait_healthy();

    // The application retries on one member, while a health check probes another.
    let mut status = String::new();
    wait("the verdict to name the failing handshakes", || {
        assert!(!deployment.write("app", 0).status.success());
        drop(TcpStream::connect(("127.0.0.1", deployment.ports[1])).unwrap());
        status = deployment.status();
        status.contains("#handshakes_failing")
    });
    let first = last.replace('3', "1");
    let expected = format!(
        "from 1 host (127.0.0.1) keep failing at the client port of {first}: the CA of the clients' \
         certificate is not trusted"
    );
    assert!(status.contains(&expected), "{status}");
    deployment.wait_for_metric("handshakes_failing", 2);

    let page = http_get(&deployment.metrics_url, "/quorate/events").unwrap();
    assert!(page.contains("from 1 host (named in the log)"), "the page is public: {page}");
}

/// Two CAs with the same name, and the files that the members and clients use.
struct Files {
    cas: [Pki; 2],
    dir: tempfile::TempDir,
}

impl Files {
    fn new() -> Files {
        let files = Files {
            cas: [(); 2].map(|()| Pki::new("ca", ECDSA)),
            dir: tempfile::tempdir().unwrap(),
        };
        BUNDLES.iter().for_each(|bundle| files.trust(bundle, &[OLD]));
        MEMBERS.iter().chain(&["app", "admin"]).for_each(|name| files.issue(name, OLD));
        files
    }

    fn trust(&self, bundle: &str, cas: &[usize]) {
        self.replace(bundle, cas.iter().map(|ca| self.cas[*ca].path("ca.crt")));
    }

    fn issue(&self, name: &str, ca: usize) {
        let pki = &self.cas[ca];
        pki.issue(name, name, if MEMBERS.contains(&name) { MEMBER } else { CLIENT }, "90");
        self.replace(name, ["key", "crt"].map(|part| pki.path(&format!("{name}.{part}"))));
    }

    fn replace(&self, name: &str, parts: impl IntoIterator<Item = PathBuf>) {
        let bytes: Vec<u8> = parts.into_iter().flat_map(|path| fs::read(path).unwrap()).collect();
        fs::write(self.path("next"), bytes).unwrap();
        fs::rename(self.path("next"), self.path(name)).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{name}.pem"))
    }
}

enum Servers {
    Etcd(Cluster),
    ZooKeeper(Ensemble),
}

/// Three members that require certificates from clients and peers.
struct Deployment {
    servers: Servers,
    files: Files,
    /// The client port of each member.
    ports: Vec<u16>,
    /// The second member's plaintext port for metrics and the status page.
    metrics_url: String,
}

impl Deployment {
    fn etcd() -> Deployment {
        let files = Files::new();
        let ports = free_ports(7);
        let url = |index: usize| format!("https://127.0.0.1:{}", ports[index]);
        let addresses = [0, 1, 2].map(|index| Addresses::plain(url(index), url(3 + index)));
        let flags = ["--client-cert-auth", "--peer-client-cert-auth"];
        let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &addresses, &flags, &[]);

        let metrics_url = format!("http://127.0.0.1:{}", ports[6]);
        cluster.members[1].set_flag("--listen-metrics-urls", Some(metrics_url.as_ref()));
        for (member, name) in cluster.members.iter_mut().zip(MEMBERS) {
            for (flag, file) in [("cert", name), ("key", name), ("trusted-ca", "members-ca")] {
                member.set_flag(&format!("--{flag}-file"), Some(&files.path(file)));
                member.set_flag(&format!("--peer-{flag}-file"), Some(&files.path(file)));
            }
            member.spawn();
        }
        let ports = ports[..3].to_vec();
        let deployment = Deployment { servers: Servers::Etcd(cluster), files, ports, metrics_url };
        deployment.wait_healthy();
        deployment
    }

    fn zookeeper() -> Deployment {
        let files = Files::new();
        let mut ports = free_ports(4);
        let metrics_port = ports.remove(3);
        let settings = ["sslQuorum=true", "secureClientPortAddress=127.0.0.1"];
        let setup = Setup { settings: &settings, ..Setup::default() };
        let mut ensemble = Ensemble::prepare(&[zookeeper::Kind::Quorate; 3], &setup);

        for ((server, name), port) in ensemble.servers.iter().zip(MEMBERS).zip(&ports) {
            let mut config = fs::read_to_string(&server.config).unwrap();
            config += &format!("secureClientPort={port}\n");
            for (store, file) in [("key", name), ("trust", "members-ca")] {
                let line = format!("{store}Store.location={}\n", files.path(file).display());
                config += &format!("ssl.{line}ssl.quorum.{line}");
            }
            if name == "m2" {
                config += &zookeeper::prometheus_settings(metrics_port);
            }
            fs::write(&server.config, config).unwrap();
        }
        ensemble.respawn_all();
        let metrics_url = format!("http://127.0.0.1:{metrics_port}");
        Deployment { servers: Servers::ZooKeeper(ensemble), files, ports, metrics_url }
    }

    fn restart(&mut self, index: usize) {
        match &mut self.servers {
            Servers::Etcd(cluster) => {
                let member = &mut cluster.members[index];
                signal(member.pid(), Signal::TERM);
                wait("the member to stop", || member.has_exited());
                member.spawn();
            }
            Servers::ZooKeeper(ensemble) => {
                ensemble.servers[index].terminate();
                ensemble.respawn_all();
            }
        }
    }

    /// Opens the application's connection to the first member. The result writes through it, and
    /// never reconnects.
    fn connect(&self) -> Box<dyn FnMut()> {
        let [identity, bundle] = ["app", "clients-ca"].map(|name| self.files.path(name));
        if let Servers::ZooKeeper(_) = self.servers {
            let identity =
                Some(CertificateAndKeyPaths { certificate: identity.clone(), key: identity });
            let settings = Settings { identity, ca_file: Some(bundle), ..Settings::default() };
            let connector = Connector::new(settings, None).unwrap();
            let mut client = Client::connect(self.ports[0], Some(&connector), CLIENT_TIMEOUT);
            return Box::new(move || client.write(set("/")));
        }

        let mut connector = SslConnector::builder(SslMethod::tls_client()).unwrap();
        connector.set_ca_file(bundle).unwrap();
        connector.set_certificate_file(&identity, SslFiletype::PEM).unwrap();
        connector.set_private_key_file(&identity, SslFiletype::PEM).unwrap();
        let socket = TcpStream::connect(("127.0.0.1", self.ports[0])).unwrap();
        socket.set_read_timeout(Some(CLIENT_TIMEOUT)).unwrap();
        let mut stream =
            BufReader::new(connector.build().connect("127.0.0.1", TolerantSocket(socket)).unwrap());
        let mut put = move || {
            let request = "POST /v3/kv/put HTTP/1.1\r\nHost: etcd\r\nContent-Length: 14\r\n\r\n\
                 {\"key\":\"YQ==\"}";
            stream.get_mut().write_all(request.as_bytes()).unwrap();
            // The status line follows the body of the previous response.
            let mut lines = (&mut stream).lines().map(Result::unwrap);
            let status = lines.find(|line| line.contains("HTTP/1.1")).expect("a response");
            assert!(status.ends_with("200 OK"), "{status}");
        };
        put();
        Box::new(put)
    }

    /// Writes through new connections.
    fn write_to_each_member(&self) {
        for index in 0..MEMBERS.len() {
            let output = self.write("app", index);
            assert!(output.status.success(), "{}", stderr_text(&output));
        }
    }

    fn write(&self, client: &str, index: usize) -> Output {
        let verb = if matches!(self.servers, Servers::Etcd(_)) { "put" } else { "set" };
        self.run(client, &self.ports[index..=index], &[verb, "/", "value"])
    }

    fn status(&self) -> String {
        let text = String::from_utf8(self.run("admin", &self.ports, &["status"]).stdout).unwrap();
        println!("{text}");
        text
    }

    fn wait_for_status(&self, text: &str) {
        wait(text, || self.status().contains(text));
    }

    /// Tolerates the warnings that a busy machine causes.
    fn wait_healthy(&self) {
        wait("a full quorum without TLS problems", || {
            let status = self.status();
            let problems = ["#ca_untrusted", "#handshakes_failing", "#peer_rejected"];
            status.contains("Tolerates 1 more failure")
                && problems.iter().all(|problem| !status.contains(problem))
        });
    }

    fn wait_for_metric(&self, kind: &str, value: u8) {
        let line = format!("\nquorate_problem{{kind=\"{kind}\"}} {value}\n");
        wait(&line, || http_get(&self.metrics_url, "/metrics").unwrap().contains(&line));
    }

    fn run(&self, client: &str, ports: &[u16], arguments: &[&str]) -> Output {
        let mut command = Command::new(quorate_binary());
        let scheme = match self.servers {
            Servers::Etcd(_) => "https://",
            Servers::ZooKeeper(_) => {
                command.arg("zk");
                ""
            }
        };
        let endpoints: Vec<_> =
            ports.iter().map(|port| format!("{scheme}127.0.0.1:{port}")).collect();
        command.args(arguments).args(["--endpoints", &endpoints.join(",")]);
        for (flag, file) in [("--cacert", "clients-ca"), ("--cert", client), ("--key", client)] {
            command.arg(flag).arg(self.files.path(file));
        }
        command.output().unwrap()
    }
}
