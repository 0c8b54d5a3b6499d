use super::*;
use crate::args::DevArgs;
use clap::Parser;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

fn options(line: &str) -> args::DevArgs {
    DevArgs::parse_from(["dev"].into_iter().chain(line.split_whitespace()))
}

/// Returns a temp dir, a nonexistent path inside it, and a base port with free ports for two
/// members of either kind.
fn temp_dir_and_port() -> (tempfile::TempDir, PathBuf, u16) {
    // Below the ephemeral ports and those of all other tests.
    static NEXT: AtomicU16 = AtomicU16::new(7100);
    let is_free = |base: &u16| {
        let members = ["", "--zookeeper"]
            .map(|kind| plan(&options(&format!("{kind} --members 2 --base-port {base}"))).unwrap());
        members
            .iter()
            .flatten()
            .flat_map(MemberPlan::ports)
            .all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok())
    };
    let root = tempfile::tempdir().expect("create temp dir");
    let dir = root.path().join("dev");
    (
        root,
        dir,
        std::iter::repeat_with(|| NEXT.fetch_add(2, Ordering::Relaxed))
            .find(is_free)
            .expect("find free ports"),
    )
}

#[test]
fn default_is_three_members_on_etcd_ports() {
    let members = plan(&options("")).expect("valid plan");
    let ports: Vec<_> =
        members.iter().map(|member| (member.name.as_str(), member.ports())).collect();
    assert_eq!(
        ports,
        [("m1", vec![2379, 2380]), ("m2", vec![2479, 2480]), ("m3", vec![2579, 2580])]
    );
}

#[test]
fn added_member_does_not_reuse_the_data_of_a_removed_one() {
    let (_root, dir, port) = temp_dir_and_port();
    let options = options(&format!("--members 2 --base-port {port} --dir {}", dir.display()));
    let members = plan(&options).expect("valid plan");
    prepare(&options, &members).expect("prepare directory");
    record_removed(&members[1]).expect("record removal");

    let added = next(&plan(&options).expect("valid plan")).expect("ports are in range");
    assert_eq!((added.name.as_str(), added.client_port), ("m3", port + 200));
}

#[test]
fn out_of_range_ports_are_rejected() {
    let error = plan(&options("--base-port 65500 --members 2"))
        .expect_err("port 65600 is out of range")
        .to_string();
    assert!(error.contains("expected 1 to 65434"), "{error}");
    assert!(plan(&options("--base-port 65434 --members 2")).is_ok());
}

#[test]
fn port_conflict_error_names_owning_process() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind listener");
    let port = listener.local_addr().expect("local address").port();
    let (_root, dir, _) = temp_dir_and_port();
    let options =
        options(&format!("--members 1 --base-port {} --dir {}", port.min(65_434), dir.display()));
    let error = prepare(&options, &plan(&options).expect("valid plan"))
        .expect_err("port is in use")
        .to_string();
    assert!(
        error.contains(&format!("port {port} is in use by"))
            && error.contains(&std::process::id().to_string()),
        "{error}"
    );
    assert!(!dir.exists(), "directory should not be created");
}

#[test]
fn foreign_dir_is_rejected_and_left_intact() {
    let (_root, dir, port) = temp_dir_and_port();
    fs::create_dir_all(dir.join("member/wal")).expect("create WAL dir");
    fs::create_dir(dir.join("member/snap"))
        .and_then(|()| fs::write(dir.join("member/snap/db"), ""))
        .unwrap();
    for fresh in ["", "--fresh"] {
        let options =
            options(&format!("--members 1 --base-port {port} --dir {} {fresh}", dir.display()));
        let error = prepare(&options, &plan(&options).expect("valid plan"))
            .expect_err("directory belongs to Go etcd")
            .to_string();
        assert!(error.contains("contains Go etcd data (member)"), "{error}");
        assert!(dir.join("member/wal").exists());
    }
}

#[test]
fn layout_change_requires_fresh() {
    let (_root, dir, port) = temp_dir_and_port();
    let line =
        |members: u16| format!("--members {members} --base-port {port} --dir {}", dir.display());
    let prepare = |line: &str| {
        let options = options(line);
        prepare(&options, &plan(&options).expect("valid plan"))
    };
    prepare(&line(1)).expect("prepare new directory");
    fs::create_dir_all(dir.join("m1/log")).expect("create log dir");
    prepare(&line(1)).expect("prepare with unchanged layout");
    let error = prepare(&line(2)).expect_err("member count differs").to_string();
    assert!(error.contains("contains a cluster of 1"), "{error}");
    prepare(&format!("{} --fresh", line(2))).expect("prepare with --fresh");
    assert!(!dir.join("m1").exists() && dir.join("m2.yml").exists());
}

#[test]
fn config_file_supports_manual_start() {
    let members = plan(&options("--members 2")).expect("valid plan");
    let text = ClusterKind::Etcd.configuration(&members[1], &members);
    assert!(
        text.contains("initial-cluster: m1=http://127.0.0.1:2380,m2=http://127.0.0.1:2480\n"),
        "{text}"
    );
    assert!(text.contains("data-dir: \"quorate-dev/m2\"\n"), "{text}");
}

#[test]
fn tls_cluster_generates_certificates() {
    let (_root, dir, port) = temp_dir_and_port();
    let options = options(&format!(
        "--tls --members 1 --base-port {} --dir {}",
        port.min(65_434),
        dir.display()
    ));
    let members = plan(&options).expect("valid plan");
    prepare(&options, &members).expect("prepare new directory");
    let text = fs::read_to_string(dir.join("m1.yml")).expect("read m1.yml");
    assert!(
        text.contains("client-cert-auth: true")
            && text.contains("listen-peer-urls: https://127.0.0.1:"),
        "{text}"
    );
    CertificateDir::connector(members[0].tls.as_ref()).expect("load generated certificates");
}

#[test]
fn ensemble_uses_zookeeper_ports_and_lists_observers_last() {
    let members = plan(&options("--zookeeper --observers 1")).expect("valid plan");
    let ports: Vec<_> = members.iter().map(|member| (member.ports(), member.observer)).collect();
    assert_eq!(ports[0], (vec![2181, 2888, 3888, 2182], false));
    assert_eq!(ports[2], (vec![2381, 3088, 4088, 2382], false));
    assert_eq!(ports[3], (vec![2481, 3188, 4188, 2482], true));
    let text = ClusterKind::Zookeeper.configuration(&members[3], &members);
    assert!(
        text.contains("server.4=127.0.0.1:3188:4188:observer\n")
            && text.contains("peerType=observer\n"),
        "{text}"
    );
    let text = ClusterKind::Zookeeper.configuration(&members[0], &members);
    assert!(
        text.contains("dataDir=quorate-dev-zookeeper/m1\n") && !text.contains("peerType"),
        "{text}"
    );
}

#[test]
fn dir_of_other_cluster_kind_is_rejected() {
    let (_root, dir, port) = temp_dir_and_port();
    let line = format!("--members 1 --base-port {port} --dir {}", dir.display());
    let etcd = options(&line);
    prepare(&etcd, &plan(&etcd).expect("valid plan")).expect("prepare new directory");
    let zookeeper = options(&format!("--zookeeper {line}"));
    let error = prepare(&zookeeper, &plan(&zookeeper).expect("valid plan"))
        .expect_err("directory belongs to an etcd cluster")
        .to_string();
    assert!(error.contains("contains a cluster of 1"), "{error}");
}
