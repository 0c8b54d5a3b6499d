//! `quorate check` reports what an existing etcd or ZooKeeper configuration would do.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

fn check(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut check = Command::new(env!("CARGO_BIN_EXE_quorate"));
    check.arg("check").args(arguments).envs(variables.iter().copied()).output().expect("run quorate")
}

fn told(output: &Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn saved(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    fs::write(&path, text).expect("write file");
    path.display().to_string()
}

#[test]
fn each_kind_of_file_says_what_would_start() {
    let root = tempfile::tempdir().expect("create temp dir");
    let data = root.path().join("data");
    let (shown, keep) = (data.display(), |name: &str, text: &str| saved(root.path(), name, text));
    let yaml = keep("etcd.yml", &format!("name: m1\r\ndata-dir: {shown}\r\n"));
    let variables = keep("etcd", &format!("# Debian's\nETCD_NAME=\"m2\"\nETCD_DATA_DIR=\"{shown}\"\n"));
    let zoo = keep("zoo.cfg", &format!("tickTime=2000\ndataDir={shown}\nclientPort=2181\n"));
    for (file, starts, listens) in [
        (yaml, "etcd member  m1", ":2379"),
        (variables, "etcd member  m2", ":2379"),
        (zoo, "ZooKeeper server  stands alone", ":2181"),
    ] {
        let told = told(&check(&[&file], &[]));
        assert!(told.starts_with(starts) && told.contains(listens) && told.contains(&format!("{shown}: nothing yet")), "{told}");
    }
    assert!(!data.exists(), "check must not create the data directory");
}

#[test]
fn variables_and_flags_are_checked_without_a_file() {
    assert!(told(&check(&[], &[("ETCD_NAME", "m3")])).starts_with("etcd member  m3"));
    assert!(told(&check(&["--", "--name=m4"], &[("ETCD_NAME", "m3")])).contains("warning: ETCD_NAME is ignored"));
}

#[test]
fn what_would_not_start_says_why_and_ends_as_the_server_would() {
    let root = tempfile::tempdir().expect("create temp dir");
    let zoo = saved(root.path(), "zoo.cfg", "tickTime=soon\ndataDir=/absent\n");
    for (arguments, code, why) in [
        (&[][..], 2, "nothing was given to check"),
        (&["/absent.yml"], 2, "cannot read /absent.yml"),
        (&["--", "--nam=m1"], 2, "is it meant to be --name?"),
        (&[&zoo], 2, "line 1"),
    ] {
        let output = check(arguments, &[]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && said.contains(why), "{:?}: {said}", output.status);
    }
}

#[test]
fn what_is_in_the_way_now_is_told_and_nothing_is_changed() {
    let root = tempfile::tempdir().expect("create temp dir");
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind listener");
    let address = taken.local_addr().expect("get local address");
    let folder = root.path().join("m2");
    fs::create_dir(&folder).expect("create directory");
    saved(&folder, "quorate", "");
    saved(
        &folder,
        "journal",
        "2026-12-22T05:58:32.567Z m2 (ac90 at http://127.0.0.1:2380) voted for m1 (ba48 at http://a:1)\n2026-1",
    );
    let data = format!("--data-dir={}", folder.display());
    let (listen, advertise) =
        (format!("--listen-client-urls=http://{address}"), format!("--advertise-client-urls=http://{address}"));
    let etcd = told(&check(&["--", "--name=m1", &data, &listen, &advertise], &[]));
    assert!(etcd.contains(&format!("warning: {address} is in use by processes")), "{etcd}");
    assert!(etcd.contains("is that of the member m2, and this one is called m1: is it the right folder?"), "{etcd}");
    let text = format!("dataDir=/dev/null\nclientPort={}\nclientPortAddress=127.0.0.1\n", address.port());
    let refused = check(&[&saved(root.path(), "zoo.cfg", &text)], &[]);
    assert_eq!(refused.status.code(), Some(3), "{}", String::from_utf8_lossy(&refused.stderr));
    let zoo = told(&check(&[&saved(root.path(), "zoo.cfg", &text.replace("/dev/null", "/proc/data"))], &[]));
    assert!(zoo.contains(&format!("warning: {address} is in use by processes")), "{zoo}");
    assert_eq!(fs::read_dir(&folder).expect("list directory").count(), 2);
}
