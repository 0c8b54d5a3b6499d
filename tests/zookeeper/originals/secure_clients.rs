//! TLS and SASL in Quorate's zkCli.sh, `quorate zk` and `zk copy`, against servers of both
//! implementations.

use super::kerberos::{client_realm, standalone};
use super::sasl::with_sasl;
use super::tls::{store_settings, stores};
use crate::support::certificates::{Pki, secure_client_port};
use crate::support::realm::section;
use crate::support::zookeeper::{Ensemble, Kind, peers};
use crate::support::{free_ports, quorate_binary, stderr_text, wait};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

const KINDS: [Kind; 2] = [Kind::Java393, Kind::Quorate];
const JAAS: &str = "java.security.auth.login.config";
const WRONG_PASSWORD: &str = "hunter2";

/// A ZooKeeper installation with `bin` and `conf`. Clients run in `conf`.
struct Installation(tempfile::TempDir);

impl Installation {
    fn new() -> Installation {
        let home = Installation(tempfile::tempdir().expect("create temp dir"));
        for name in ["bin", "conf"] {
            fs::create_dir(home.0.path().join(name)).expect("create directory");
        }
        let section = |name: &str, password: &str| {
            let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
            format!("{name} {{ {module} required username=\"boss\" password=\"{password}\"; }};\n")
        };
        home.write("jaas", &(section("Client", "all") + &section("Wrong", WRONG_PASSWORD)));
        home.write("kafka", &section("KafkaServer", WRONG_PASSWORD));
        home
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join("conf").join(name), text).expect("write file");
    }

    fn command(&self, name: &str, line: &str) -> Command {
        let mut command = Command::new(quorate_binary());
        command.arg0(Path::new("../bin").join(name)).args(line.split_whitespace());
        command.current_dir(self.0.path().join("conf")).env_clear();
        command
    }

    fn zk_cli(&self, server: &str, flags: &str, line: &str) -> Command {
        let mut command = self.command("zkCli.sh", &format!("-server {server} {line}"));
        command.env("CLIENT_JVMFLAGS", flags);
        command
    }

    fn zk(&self, line: &str) -> Command {
        self.command("quorate", &format!("zk {line} --timeout=60"))
    }
}

#[track_caller]
fn assert_output(command: &mut Command, code: i32, expected: &str) {
    let output = command.output().expect("run client");
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), stderr_text(&output));
    assert!(
        output.status.code() == Some(code) && text.contains(expected),
        "{command:?}: {}: {text}",
        output.status
    );
    assert!(!text.contains(WRONG_PASSWORD), "{text}");
}

#[test]
fn zkcli_reads_every_source_and_never_falls_back_silently() {
    with_sasl(&[Kind::Quorate], &["allowSaslFailedClients=true"], |ensemble, _| {
        let home = Installation::new();
        let server = ensemble.hosts();
        for variable in ["CLIENT_JVMFLAGS", "JVMFLAGS", "JAVA_TOOL_OPTIONS"] {
            assert_output(
                home.zk_cli(&server, "", "whoami").env(variable, format!("-D{JAAS}=jaas")),
                0,
                "sasl: boss",
            );
        }
        home.write("../bin/zkEnv.sh", &format!("CLIENT_JVMFLAGS=-D{JAAS}=$(echo jaas)"));
        assert_output(&mut home.zk_cli(&server, "", "whoami"), 0, "sasl: boss");
        home.write("../bin/zkEnv.sh", "");
        home.write(
            "java.env",
            &format!("CLIENT_JVMFLAGS=\"-D{JAAS}=$ZOOCFGDIR/jaas $CLIENT_JVMFLAGS\""),
        );
        for (flags, code, expected) in [
            ("", 0, "state:SaslAuthenticated"),
            ("-Dzookeeper.sasl.clientconfig=Wrong", 1, "rejected user boss"),
            ("-Dzookeeper.sasl.clientconfig=Wrong -Dzookeeper.sasl.client=false", 0, "ip: "),
            ("-Dzookeeper.sasl.clientconfig=Other", 2, "has no section Other"),
            ("-Dzookeeper.sasl.client=yes", 2, "must be true or false"),
            (&format!("-D{JAAS}=missing"), 2, "failed to load missing"),
            (&format!("-D{JAAS}=kafka"), 0, "warning: connecting without SASL"),
            (
                &format!("-Dzookeeper.ssl.keystore.password={WRONG_PASSWORD}"),
                0,
                "did you mean zookeeper.ssl.keyStore.password",
            ),
        ] {
            assert_output(&mut home.zk_cli(&server, flags, "whoami"), code, expected);
        }
        home.write("client", &format!("zookeeper.sasl.clientconfig=Client\n{WRONG_PASSWORD}"));
        let mut overridden = home.zk_cli(
            &server,
            "-Dzookeeper.sasl.clientconfig=Wrong",
            "-client-configuration client whoami",
        );
        assert_output(&mut overridden, 0, "sasl: boss");
        assert_output(
            &mut home.zk(&format!("whoami --servers {server} --jaas kafka")),
            1,
            "has no section Client",
        );
        assert_output(
            &mut home.zk(&format!("whoami --servers {server} --sasl {WRONG_PASSWORD}")),
            1,
            "USER:PASSWORD",
        );
        assert_output(
            &mut home.zk(&format!("status --servers {server} --tls")),
            1,
            "is this a secureClientPort?",
        );
        let without_sasl = Ensemble::start(&[Kind::Quorate]);
        assert_output(
            &mut home.zk_cli(&without_sasl.hosts(), "", "whoami"),
            1,
            "does not offer DIGEST-MD5",
        );
    });
}

#[test]
fn zkcli_authenticates_again_after_reconnect() {
    with_sasl(&[Kind::Quorate], &[], |mut ensemble, flag| {
        let home = Installation::new();
        let path = home.0.path().join("output");
        let mut command = home.zk_cli(&ensemble.hosts(), flag, "");
        let mut client = command
            .stdin(Stdio::piped())
            .stdout(File::create(&path).expect("create file"))
            .spawn()
            .expect("spawn zkCli");
        let mut input = client.stdin.take().expect("stdin is piped");
        let count = |text| fs::read_to_string(&path).expect("read output").matches(text).count();
        writeln!(input, "whoami").expect("write command");
        wait("the first identity", || count("sasl: bob") == 1);
        ensemble.kill_all();
        wait("the disconnect", || count("state:Disconnected") == 1);
        ensemble.respawn_all();
        writeln!(input, "whoami\nconnect\nwhoami").expect("write commands");
        drop(input);
        assert!(client.wait().expect("wait for zkCli").success());
        assert_eq!(count("sasl: bob"), 3);
    });
}

#[test]
fn clients_use_key_stores_and_digest() {
    if !peers() {
        return;
    }
    let pki = stores();
    let home = Installation::new();
    home.write(
        "tls",
        &format!(
            "zookeeper.client.secure=true\n{}",
            store_settings(&pki, "zookeeper.ssl.").join("\n")
        ),
    );
    for kind in KINDS {
        let port = free_ports(1)[0];
        // The certificate is not valid for this address.
        let server = format!("127.0.0.9:{port}");
        let settings = [
            &store_settings(&pki, "ssl.").join("\n"),
            &format!("secureClientPort={port}\nsecureClientPortAddress=127.0.0.9"),
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            "sessionRequireClientSASLAuth=true",
        ];
        with_sasl(&[kind], &settings, |ensemble, flag| {
            let any_host = "zookeeper.ssl.hostnameVerification=false";
            let stores = store_settings(&pki, "zookeeper.ssl.").join("\n");
            home.write(
                "side",
                &format!("zookeeper.client.secure=true\n{any_host}\n{stores}\n{JAAS}=jaas"),
            );
            let flags = format!("{flag} -D{any_host}");
            let mut from_file = home.zk_cli(&server, &flags, "-client-configuration tls whoami");
            assert_output(
                &mut home.zk(&format!("whoami --servers {server} --client-configuration side")),
                0,
                "boss",
            );
            assert_output(&mut from_file, 0, "x509: CN=server");
            assert_output(
                &mut home.zk_cli(&server, &format!("{flags} {}", pem_flags(&pki)), "whoami"),
                0,
                "x509: CN=alice",
            );
            assert_output(
                &mut home.zk(&format!("status --servers {server} --client-configuration tls")),
                1,
                "not 127.0.0.9",
            );

            let plain = ensemble.hosts();
            assert_output(
                &mut home.zk(&format!("ls --servers {plain} --sasl bob:{WRONG_PASSWORD}")),
                1,
                "rejected user bob",
            );
            // Only jürg can read the source, and only boss can write to the target.
            for node in ["/from data --acl sasl:jürg:ra", "/to --acl sasl:boss:cdrwa"] {
                assert_output(
                    &mut home.zk(&format!("create {node} --servers {plain} --jaas jaas")),
                    0,
                    "/",
                );
            }
            let copy = format!(
                "copy {plain}/from {server}/to --overwrite --dry-run --to-configuration side"
            );
            assert_output(
                &mut home.zk(&format!("{copy} --sasl bob:bob's")),
                1,
                "permission denied",
            );
            assert_output(
                &mut home.zk(&format!("{copy} --sasl bob:bob's --from-sasl jürg:gehäim")),
                0,
                "set    /to",
            );
        });
    }
}

#[test]
fn side_of_copy_inherits_shared_tls() {
    let home = Installation::new();
    let port = free_ports(1)[0];
    let (pki, settings) = secure_client_port(port);
    let [ca, identity] = ["ca.pem", "server.pem"].map(|name| pki.path(name).display().to_string());
    let stores = format!(
        "zookeeper.ssl.trustStore.location={ca}\nzookeeper.ssl.keyStore.location={identity}"
    );
    home.write("tls", &format!("zookeeper.client.secure=true\n{stores}"));
    with_sasl(&[Kind::Quorate], &[&settings], |ensemble, _| {
        let plain = ensemble.hosts();
        let secure = format!("127.0.0.1:{port}");
        assert_output(&mut home.zk(&format!("create /from --servers {plain}")), 0, "/from");
        let file = "--client-configuration tls";
        let options = format!("--cacert {ca} --cert {identity} --key {identity}");
        for (shared, own, target) in [
            (file, format!("{JAAS}=jaas").as_str(), &secure),
            (file, stores.as_str(), &secure),
            (file, "zookeeper.client.secure=true", &secure),
            (options.as_str(), "zookeeper.client.secure=true", &secure),
            (file, "zookeeper.client.secure=false", &plain),
        ] {
            home.write("side", own);
            let copy = format!(
                "copy {secure}/from {target}/to --dry-run {shared} --to-configuration side"
            );
            assert_output(&mut home.zk(&copy), 0, "/to");
        }
    });
}

fn pem_flags(pki: &Pki) -> String {
    let pair =
        ["client.key", "client.crt"].map(|name| fs::read(pki.path(name)).expect("read key pair"));
    fs::write(pki.path("client.pem"), pair.concat()).expect("write key store");
    format!(
        "-Dzookeeper.client.secure=true -Dzookeeper.ssl.keyStore.location={} \
         -Dzookeeper.ssl.trustStore.location={} -Dzookeeper.ssl.trustStore.type=PEM",
        pki.path("client.pem").display(),
        pki.path("ca.crt").display()
    )
}

#[test]
fn clients_use_keytab_and_ticket_cache() {
    let Some(realm) = client_realm() else { return };
    let home = Installation::new();
    let principal = "zookeeper.server.principal=zookeeper/localhost";
    let whoami = |ensemble: &Ensemble, jaas: &str| {
        let mut command = home.zk_cli(&ensemble.hosts(), &format!("-D{principal}"), "whoami");
        command.envs(realm.environment("client", jaas));
        command
    };
    let from_cache = |file| {
        section("Client", &format!("useTicketCache=true ticketCache=\"{}\"", realm.file(file)))
    };
    home.write("jaas", &realm.section("Client", "bob"));
    home.write("client", "zookeeper.sasl.client.canonicalize.hostname=false");
    for kind in KINDS {
        let ensemble = standalone(&realm, kind, &[]);
        let line = format!(
            "whoami --servers localhost:{} --jaas jaas --client-configuration client",
            ensemble.servers[0].client
        );
        assert_output(realm.configure(&mut home.zk(&line)), 0, "bob@HOME.TEST");
        assert_output(
            &mut whoami(&ensemble, &realm.section("Client", "app/host")),
            0,
            "sasl: app/host@HOME.TEST",
        );
        assert_output(&mut whoami(&ensemble, &from_cache("bob.tickets")), 0, "sasl: bob@HOME.TEST");
        assert_output(&mut whoami(&ensemble, &from_cache("no.tickets")), 1, "run kinit");
    }
}
