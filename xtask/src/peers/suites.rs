//! Fetches and builds other projects' test suites for `prove`. `tests/deployment/suites` pins their
//! dependencies.

use super::apt::Apt;
use super::python::Library;
use super::{commit_staging, go, node, peer_dir, staging_dir, zookeeper_c};
use crate::shell::run_quiet;
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;
use std::process::Command;

const ZUUL: Library = Library {
    name: "zuul-14.3.0",
    marker: "zuul/version.py",
    packages: &[
        "zuul==14.3.0",
        concat!(
            "--requirement=",
            env!("CARGO_MANIFEST_DIR"),
            "/../tests/deployment/suites/zuul.txt"
        ),
    ],
};

const TOOZ: Library = Library {
    name: "tooz-9.2.0",
    marker: "tooz/tests/test_coordination.py",
    packages: &[
        "tooz==9.2.0",
        concat!(
            "--requirement=",
            env!("CARGO_MANIFEST_DIR"),
            "/../tests/deployment/suites/tooz.txt"
        ),
    ],
};

const GO_ZOOKEEPER: &str = "go-1.24/usr/share/gocode/src/github.com/go-zookeeper/zk";
const C_CLIENT: &str = "zookeeper-c-3.9.3/source/zookeeper-client/zookeeper-client-c";

/// The C client's tests that use a server, and their helpers. The other tests replace the sockets
/// with mocks.
const C_TESTS: [&str; 11] = [
    "TestClient",
    "TestClientRetry",
    "TestMulti",
    "TestReadOnlyClient",
    "TestReconfigServer",
    "TestSASLAuth",
    "LibCSymTable",
    "TestDriver",
    "ThreadingUtil",
    "Util",
    "ZooKeeperQuorumServer",
];

/// The C client's sources that depend on SASL. Their objects take precedence over the library,
/// which is built without it.
const SASL_SOURCES: [&str; 4] = ["zookeeper", "mt_adaptor", "zk_hashtable", "zk_sasl"];

/// Requires the results of [`super::fetch`].
pub(crate) fn fetch() -> Result<()> {
    ZUUL.fetch()?;
    prepare("zuul-tests", extract_zuul_tests)?;
    TOOZ.fetch()?;
    node::fetch_one("node-etcd3-tests", "tests/deployment/suites/etcd3", "etcd3")?;
    prepare("go-zookeeper-tests", build_go_tests)?;
    prepare("zookeeper-c-tests", build_c_tests)
}

/// Makes `fill` populate the directory `name`, unless it exists.
fn prepare(name: &str, fill: fn(&Path) -> Result<()>) -> Result<()> {
    if !peer_dir(name).is_dir() {
        println!("peers: preparing {name}");
        fill(&staging_dir(name)?)?;
        commit_staging(name)?;
    }
    println!("peers: {name} is ready at {}", peer_dir(name).display());
    Ok(())
}

/// Only Zuul's source distribution contains the tests. They query the version of bubblewrap, and
/// accept any 0.x.
fn extract_zuul_tests(dir: &Path) -> Result<()> {
    Apt::open("bookworm")?.unpack("0", &["bubblewrap"], dir)?;

    let mut pip = Command::new("python3");
    pip.args([
        "-m",
        "pip",
        "download",
        "--quiet",
        "--disable-pip-version-check",
        "--no-deps",
        "--no-binary=zuul",
    ]);
    run_quiet(pip.arg(ZUUL.packages[0]).current_dir(dir))?;

    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "--no-same-owner", "-xf", &format!("{}.tar.gz", ZUUL.name)]);
    run_quiet(tar.arg(format!("{}/tests", ZUUL.name)).current_dir(dir))
}

/// The tests wait for their servers with `FLWSrvr`, which cannot parse the version line of Java
/// ZooKeeper 3.9.3 or of Quorate. The library is changed to accept that line; the tests are not
/// changed.
fn build_go_tests(dir: &Path) -> Result<()> {
    run_quiet(Command::new("cp").arg("-rT").arg(peer_dir(GO_ZOOKEEPER)).arg(dir))?;

    let path = dir.join("flw.go");
    let source =
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let source = source
        .replace(
            r"([A-Za-z0-9\.\-]+), built on (\d\d/\d\d/\d\d\d\d",
            r"([^,]+), built on (\d\d\d\d-\d\d-\d\d",
        )
        .replace("01/02/2006", "2006-01-02");
    fs::write(&path, source).with_context(|| format!("cannot write {}", path.display()))?;

    run_quiet(
        go::command().args(["test", "-c", "-p=1", "-vet=off", "-o", "zk.test"]).current_dir(dir),
    )
}

/// Builds `zktest` in a directory that can be moved, with the scripts that it calls.
fn build_c_tests(dir: &Path) -> Result<()> {
    let client = peer_dir(C_CLIENT);
    let packages = ["libcppunit-dev", "libsasl2-dev", "libsasl2-2", "libsasl2-modules"];
    Apt::open("bookworm")?.unpack("1.15.1", &packages, dir)?;
    run_quiet(
        Command::new("cp").arg("-r").args([client.join("tests"), client.join("ssl")]).arg(dir),
    )?;

    let compiler = |program: &str| {
        let mut command = Command::new(program);
        command
            .args(["-w", "-Iusr/include", "-DHAVE_CYRUS_SASL_H"])
            .args(zookeeper_c::compiler_flags());
        command.arg("-I").arg(&client).current_dir(dir);
        command
    };
    run_quiet(
        compiler("cc")
            .arg("-c")
            .args(SASL_SOURCES.map(|name| client.join(format!("src/{name}.c")))),
    )?;

    let libraries = format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let mut link = compiler("c++");
    link.args([
        "-DENABLE_XML_OUTPUT",
        "-DZOO_IPV6_ENABLED",
        r#"-DZKSERVER_CMD="./tests/zkServer.sh""#,
        "-o",
        "zktest",
    ]);
    link.args(C_TESTS.map(|name| format!("tests/{name}.cc")));
    link.args(SASL_SOURCES.map(|name| format!("{name}.o"))).args(zookeeper_c::libraries());
    link.args([format!("-L{libraries}"), format!("-Wl,-rpath,$ORIGIN/{libraries}")]);
    run_quiet(link.args(["-l:libcppunit.a", "-lsasl2"]))
}
