//! `quorate check` reports what an existing etcd or ZooKeeper configuration would do.

use crate::support::quorate_binary;
use std::fs;
use std::io::Read;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

fn check(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut check = Command::new(quorate_binary());
    check
        .arg("check")
        .args(arguments)
        .envs(variables.iter().copied())
        .output()
        .expect("run quorate")
}

fn stdout(output: &Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn write_file(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(name);
    fs::write(&path, text).expect("write file");
    path.display().to_string()
}

#[test]
fn check_describes_each_config_format() {
    let root = tempfile::tempdir().expect("create temp dir");
    let data = root.path().join("data");
    let data_path = data.display();
    let write = |name: &str, text: &str| write_file(root.path(), name, text);
    let yaml = write("etcd.yml", &format!("name: m1\r\ndata-dir: {data_path}\r\n"));
    let variables =
        write("etcd", &format!("# Debian's\nETCD_NAME=\"m2\"\nETCD_DATA_DIR=\"{data_path}\"\n"));
    let zoo = write("zoo.cfg", &format!("tickTime=2000\ndataDir={data_path}\nclientPort=2181\n"));
    for (file, heading, port) in [
        (yaml, "etcd member  m1", ":2379"),
        (variables, "etcd member  m2", ":2379"),
        (zoo, "ZooKeeper server  standalone", ":2181"),
    ] {
        let stdout = stdout(&check(&[&file], &[]));
        assert!(
            stdout.starts_with(heading)
                && stdout.contains(port)
                && stdout.contains(&format!("{data_path}: no data yet")),
            "{stdout}"
        );
    }
    assert!(!data.exists(), "check must not create the data directory");
}

#[test]
fn environment_file_syntax_is_explained_on_success_and_failure() {
    let root = tempfile::tempdir().expect("create temp dir");
    let check_text = |text: &str| check(&[&write_file(root.path(), "etcd", text)], &[]);
    let report = stdout(&check_text("# etcd\rETCD_NAME=m5\r"));
    assert!(report.starts_with("etcd member  m5") && report.contains("CR line ends"), "{report}");

    let output = check_text("ETCD_SNAPSHOT_COUNT=5000 # fewer\n");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("move the comment to its own line"),
        "{error}"
    );
}

#[test]
fn variables_and_flags_are_checked_without_a_file() {
    assert!(stdout(&check(&[], &[("ETCD_NAME", "m3")])).starts_with("etcd member  m3"));
    assert!(
        stdout(&check(&["--", "--name=m4"], &[("ETCD_NAME", "m3")]))
            .contains("warning: ETCD_NAME is ignored")
    );
}

#[test]
fn invalid_config_fails_with_server_exit_code() {
    let root = tempfile::tempdir().expect("create temp dir");
    let zoo = write_file(root.path(), "zoo.cfg", "tickTime=soon\ndataDir=/absent\n");
    for (arguments, code, expected) in [
        (&[][..], 2, "nothing to check"),
        (&["/absent.yml"], 2, "cannot read /absent.yml"),
        (&["--", "--nam=m1"], 2, "did you mean --name?"),
        (&[&zoo], 2, "line 1"),
    ] {
        let output = check(arguments, &[]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(code) && stderr.contains(expected),
            "{:?}: {stderr}",
            output.status
        );
    }
}

#[test]
fn check_warns_of_conflicts_without_side_effects() {
    let root = tempfile::tempdir().expect("create temp dir");
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind listener");
    let address = taken.local_addr().expect("get local address");
    let dir = root.path().join("m2");
    fs::create_dir(&dir).expect("create directory");
    write_file(&dir, "quorate", "");
    write_file(
        &dir,
        "journal",
        "2026-12-22T05:58:32.567Z m2 (ac90 at http://127.0.0.1:2380) voted for m1 (ba48 at \
         http://a:1)\n2026-1",
    );
    let data = format!("--data-dir={}", dir.display());
    let listen = format!("--listen-client-urls=http://{address}");
    let advertise = format!("--advertise-client-urls=http://{address}");
    let etcd = stdout(&check(&["--", "--name=m1", &data, &listen, &advertise], &[]));
    assert!(etcd.contains(&format!("warning: {address} is in use by processes")), "{etcd}");
    assert!(etcd.contains("belongs to member m2, but --name is m1; check --data-dir"), "{etcd}");
    let text =
        format!("dataDir=/dev/null\nclientPort={}\nclientPortAddress=127.0.0.1\n", address.port());
    let rejected = check(&[&write_file(root.path(), "zoo.cfg", &text)], &[]);
    assert_eq!(rejected.status.code(), Some(3), "{}", String::from_utf8_lossy(&rejected.stderr));
    let zoo = stdout(&check(
        &[&write_file(root.path(), "zoo.cfg", &text.replace("/dev/null", "/proc/data"))],
        &[],
    ));
    assert!(zoo.contains(&format!("warning: {address} is in use by processes")), "{zoo}");
    assert_eq!(fs::read_dir(&dir).expect("list directory").count(), 2);
}

#[test]
fn strict_check_fails_only_on_warnings() {
    let root = tempfile::tempdir().expect("create temp dir");
    let data = root.path().join("data").display().to_string();
    let urls = "listen-peer-urls: http://127.0.0.1:0\nlisten-client-urls: http://127.0.0.1:0\n\
         advertise-client-urls: http://127.0.0.1:1";
    for (name, text) in [
        ("zoo.cfg", format!("dataDir={data}\nclientPort=0\nadmin.enableServer=false\n")),
        ("etcd.yml", format!("name: m1\ndata-dir: {data}\n{urls}\n")),
    ] {
        let file = write_file(root.path(), name, &text);
        let output = check(&["--strict", &file], &[]);
        assert!(output.status.success(), "{output:?}");
        write_file(root.path(), name, &format!("{text}require-login: true\n"));
        let output = check(&[&file], &[]);
        let report = [output.stdout, output.stderr].concat();
        assert!(
            String::from_utf8_lossy(&report)
                .contains("has no effect, although it looks like a SECURITY setting")
        );
        assert_eq!(check(&["--strict", &file], &[]).status.code(), Some(1));
    }
}

#[test]
fn directory_that_is_not_writable_is_only_a_warning() {
    let root = tempfile::tempdir().expect("create temp dir");
    // Not even root can create a directory behind a dangling link.
    let link = root.path().join("volume");
    std::os::unix::fs::symlink("unmounted", &link).expect("create link");
    let data = link.join("data").display().to_string();

    for (name, text) in [
        ("zoo.cfg", format!("dataDir={data}\nclientPort=0\n")),
        ("etcd.yml", format!("name: m1\ndata-dir: {data}\n")),
    ] {
        let report = stdout(&check(&[&write_file(root.path(), name, &text)], &[]));
        assert!(report.contains(&format!("warning: {data} is not writable")), "{report}");
    }
}

#[test]
fn check_reports_the_flags_that_only_the_running_java_server_has() {
    let root = tempfile::tempdir().expect("create temp dir");
    let text = format!(
        "dataDir={}\nclientPort=0\nadmin.enableServer=false\nsnapCount=7\n",
        root.path().join("data").display()
    );
    let config = write_file(root.path(), "zoo.cfg", &text);
    write_file(
        root.path(),
        "options",
        "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest",
    );

    // A shell stands in for the JVM, until its input is closed.
    let mut java = Command::new("sh");
    java.arg0("java").args(["-c", "echo; read line", "-Djute.maxbuffer=2000000", "@options"]);
    java.args([
        "-Dzookeeper.snapCount=8",
        "-Dzookeeper.log.dir=logs",
        "-Dlog4j.debug=true",
        "Main",
        "zoo.cfg",
    ]);
    java.env("JAVA_TOOL_OPTIONS", "-Djute.maxbuffer=1 -Dzookeeper.ssl.keyStore.password=hidden")
        .current_dir(root.path());
    let mut java = java.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("start sh");
    java.stdout.take().expect("stdout is piped").read_exact(&mut [0]).expect("sh has started");

    let missing = |flags: &str| -> Vec<String> {
        let report = stdout(&check(&[&config], &[("JVMFLAGS", flags)]));
        report
            .lines()
            .filter_map(|line| Some(line.split_once(") has -D")?.1.split(',').next()?.to_owned()))
            .collect()
    };
    let expected = [
        "jute.maxbuffer=2000000 from its command line",
        "zookeeper.enforce.auth.enabled=true from options",
        "zookeeper.enforce.auth.schemes=… from options",
        "zookeeper.ssl.keyStore.password=… from JAVA_TOOL_OPTIONS",
    ];
    assert_eq!(missing(""), expected);
    let copied =
        format!("@{}/options -Dzookeeper.ssl.keyStore.password=hidden", root.path().display());
    assert_eq!(missing(&format!("{copied} -Djute.maxbuffer=3000000")), expected[..1]);
    java.wait().expect("sh exits");
}
