//! Other projects' own tests, unmodified. Run with `cargo xtask prove suites`.
//!
//! Each suite has a network namespace, because several use fixed ports. With
//! `QUORATE_SUITES_ON_ORIGINALS` set, the suites run on Go etcd and Java ZooKeeper instead, which
//! shows whether a failure is Quorate's.
//!
//! go-zookeeper's `FLWSrvr` expects an older date format in the response to `srvr`, and fails on
//! Java 3.9.3 as on Quorate. Its tests wait for their servers with this function, so the stage
//! changes the format in the library.
//!
//! An unexpected failure, an unexpected pass or too few passes fail the stage.

mod runner;

use crate::support::certificates::{MEMBER, Pki, RSA, secure_client_port};
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{
    Addresses, Cluster, Kind, copy_dir, free_ports, network, peer, quorate_binary, wait,
};
use runner::Suite;
use std::ffi::OsString;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn zuul_passes_over_tls() {
    let suite = Suite { parse: runner::pytest, passes: 144, expected_failures: &[] };
    isolated(|_| {
        let (pki, tls) = secure_client_port(2281);
        let netty = "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory";
        let _ensemble = start_zookeeper(&[&tls, netty]);

        let mut command = pytest("zuul-14.3.0");
        command.args(
            ["test_zk", "test_event_queues", "test_treecache"]
                .map(|name| format!("tests/unit/{name}.py")),
        );
        command.envs([
            ("ZUUL_ZK_HOST", "127.0.0.1:2281"),
            ("OS_LOG_CAPTURE", "1"),
            ("OS_TEST_TIMEOUT", "120"),
        ]);
        let files = [
            ("ZUUL_ZK_CA", "ca.crt"),
            ("ZUUL_ZK_CERT", "client.crt"),
            ("ZUUL_ZK_KEY", "client.key"),
        ];
        command.envs(files.map(|(variable, file)| (variable, pki.path(file))));
        suite.run(
            command.env("PATH", search_path(&[fetched("zuul-tests/usr/bin")])),
            &fetched("zuul-tests"),
        );
    });
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn tooz_passes_on_zookeeper() {
    let suite = Suite { parse: runner::pytest, passes: 78, expected_failures: &[] };
    isolated(|_| {
        let ensemble = start_zookeeper(&[]);
        run_tooz(&suite, &format!("kazoo://{}", ensemble.hosts()));
    });
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn tooz_passes_on_etcd() {
    let suite = Suite { parse: runner::pytest, passes: 68, expected_failures: &[] };
    isolated(|_| {
        let cluster = Cluster::start(&[etcd_kind()]);
        run_tooz(&suite, &format!("etcd3+{}", cluster.members[0].client));
    });
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn npm_etcd3_passes() {
    let suite = Suite { parse: runner::tap, passes: 143, expected_failures: &[] };
    isolated(|dir| {
        // The package has its tests one level deeper than they expect, and lacks their
        // certificates.
        let modules = fetched("node-etcd3-tests/node_modules");
        copy_dir(&modules.join("etcd3/lib/src"), &dir.join("lib"));
        copy_dir(&modules.join("etcd3/proto"), &dir.join("proto"));
        let pki = Pki::new("authority", RSA);
        pki.issue("server", "etcd0.localhost", MEMBER, "30");
        let files = [
            ("ca.crt", "certs/ca.crt"),
            ("server.crt", "certs/etcd0.localhost.crt"),
            ("server.key", "private/etcd0.localhost.key"),
        ];
        for (from, to) in files {
            install(&pki.path(from), &dir.join("src/test/certs").join(to));
        }

        let ports = free_ports(2);
        let address = format!("127.0.0.1:{}", ports[0]);
        let addresses = Addresses::plain(
            format!("https://{address}"),
            format!("http://127.0.0.1:{}", ports[1]),
        );
        let mut cluster = Cluster::assemble(&[etcd_kind()], &[addresses], &[], &[]);
        let member = &mut cluster.members[0];
        member.set_flag("--cert-file", Some(&pki.path("server.crt")));
        member.set_flag("--key-file", Some(&pki.path("server.key")));
        member.spawn();
        wait("etcd to be healthy", || {
            pki.get(&address, "/health", "", None)
                .is_ok_and(|response| response.contains(r#""true""#))
        });

        let mut mocha = Command::new(modules.join(".bin/mocha"));
        mocha.args([
            "--reporter=tap",
            "--timeout=20s",
            "--exit",
            "--require=lib/test/_setup.js",
            "lib/test/*.test.js",
        ]);
        suite.run(
            mocha
                .env("NODE_PATH", &modules)
                .env("ETCD_ADDR", &address)
                .env("ETCD_VERSION", "3.5.16"),
            dir,
        );
    });
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn go_zookeeper_passes() {
    let suite = Suite { parse: runner::go_test, passes: 47, expected_failures: &[] };
    isolated(|dir| {
        // The other tests use no server.
        let mut command = Command::new(fetched("go-zookeeper-tests/zk.test"));
        command.args(["-test.v", "-test.run=^TestIntegration_"]).env("ZK_VERSION", "3.9.3");
        // With parallel goroutines, the client can discard a request of `SlowServer` together with
        // the previous one.
        command.env("GOMAXPROCS", "1");

        install_scripts(dir, &mut command);
        suite.run(command.env("ZOOKEEPER_BIN_PATH", dir.join("bin")).env("ZOO_LOG_DIR", dir), dir);
    });
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn zookeeper_c_client_passes() {
    let suite = Suite { parse: runner::cppunit, passes: 52, expected_failures: &[] };
    isolated(|dir| {
        // The tests overwrite fixed paths in /tmp, so `dir` takes its place.
        copy_dir(&fetched("zookeeper-c-tests"), dir);
        let mut command = Command::new("sh");
        command.args([
            "-c",
            "mount --no-mtab --bind . /tmp && cd /tmp && { ./zktest >&2; cat tests.xml; }",
        ]);
        command.envs([("ZKROOT", "/tmp"), ("TMPDIR", "/tmp")]);
        command.env("SASL_PATH", format!("/tmp/usr/lib/{}-linux-gnu/sasl2", env::consts::ARCH));

        install_scripts(dir, &mut command);
        suite.run(command.env("PATH", search_path(&["/tmp/bin".into(), fetched("java/bin")])), dir);
    });
}

/// Runs `test` in a network namespace, with an empty directory.
fn isolated(test: impl FnOnce(&Path)) {
    network::run(&[], || {
        network::on_loopback(|| test(tempfile::tempdir().expect("create temp dir").path()))
    });
}

fn run_tooz(suite: &Suite, url: &str) {
    let mut command = pytest("tooz-9.2.0");
    command.args([
        "tooz/tests/test_coordination.py::TestAPI",
        "tooz/tests/test_partitioner.py::TestPartitioner",
    ]);
    suite.run(command.env("TOOZ_TEST_URL", url), &fetched("tooz-9.2.0"));
}

/// Builds a pytest command that sees only the packages of `library`.
fn pytest(library: &str) -> Command {
    let mut command = Command::new("python3");
    command.args(["-B", "-S", "-m", "pytest", "--verbose", "--color=no", "--disable-warnings"]);
    // Zuul's tests fail if the root logger has a handler.
    command.args(["-p", "no:logging", "-p", "no:cacheprovider"]);
    command.env("PYTHONPATH", fetched(library)).env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
    command
}

fn start_zookeeper(settings: &[&str]) -> Ensemble {
    let kind = if uses_originals() { zookeeper::Kind::Java393 } else { zookeeper::Kind::Quorate };
    Ensemble::start_with(&[kind], &Setup { settings, ..Setup::default() })
}

fn etcd_kind() -> Kind {
    if uses_originals() { Kind::Go } else { Kind::Quorate }
}

/// Fills `dir/bin` with the programs through which the suite of `command` starts its own servers.
fn install_scripts(dir: &Path, command: &mut Command) {
    let bin = dir.join("bin");
    if uses_originals() {
        copy_dir(&fetched("zookeeper-c-3.9.3/source/bin"), &bin);
        let classpath = launcher::zookeeper::classpath(&fetched("zookeeper-3.9.3"));
        command.env("CLASSPATH", classpath.expect("read classpath file"));
        command
            .env("JAVA_HOME", fetched("java"))
            .env("JVMFLAGS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC");
        return;
    }

    install(&quorate_binary(), &bin.join("quorate"));
    install(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/deployment/suites/java"),
        &bin.join("java"),
    );
    for name in ["zkServer.sh", "zkCli.sh"] {
        symlink("quorate", bin.join(name)).expect("create link");
    }
}

fn install(from: &Path, to: &Path) {
    fs::create_dir_all(to.parent().expect("path has a parent")).expect("create directory");
    fs::copy(from, to).expect("copy file");
}

/// Returns `PATH` with `dirs` in front.
fn search_path(dirs: &[PathBuf]) -> OsString {
    let path = env::var_os("PATH").expect("PATH is set");
    env::join_paths(dirs.iter().cloned().chain(env::split_paths(&path))).expect("valid PATH")
}

fn fetched(name: &str) -> PathBuf {
    peer(name).expect("`cargo xtask prove suites` fetches the suites")
}

fn uses_originals() -> bool {
    env::var_os("QUORATE_SUITES_ON_ORIGINALS").is_some()
}
