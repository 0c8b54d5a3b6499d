//! Members that are all far apart, with the timers that the originals need for that distance.

use super::layout;
use crate::harness::{
    Cluster, Fault, Load, Network, Product, ROOT_PASSWORD, SAMPLE_TIMEOUTS, Spec, Writer, checkers,
    for_both_products,
};
use crate::support::{stderr_text, wait};
use serde_json::Value;
use std::fs;
use std::io::{self, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const ROUND_TRIP: Duration = Duration::from_millis(600);
const FLAGS: &[&str] = &["--heartbeat-interval=600", "--election-timeout=6000"];
const LOAD: Load = Load { timeout: Duration::from_secs(15), ..Load::LIGHT };
/// The member that starts last, and is replaced.
const LATE: usize = 2;

for_both_products! {
    #[ignore = "run by `cargo xtask prove sites`"]
    members_bootstrap_join_and_restart,
    #[ignore = "run by `cargo xtask prove sites`"]
    members_bootstrap_join_and_restart_with_tls,
    #[ignore = "run by `cargo xtask prove sites`"]
    original_joins_and_restarts,
}

#[test]
fn etcd_member_starts_although_reads_at_its_peers_are_slow() {
    let flags = &["--heartbeat-interval=300", "--election-timeout=3000"];
    let mut cluster =
        Cluster::prepare(Spec { flags, network: Network::Proxy, ..Spec::new(Product::Etcd) });
    cluster.spawn(&[0, 1]);
    cluster.wait_until_serving();

    let all = cluster.all();
    let _delay = Fault::Delay(250).inject(&mut cluster, &all);
    cluster.spawn(&[LATE]);
    wait("the late member to bootstrap", || {
        assert!(
            !cluster.log(LATE).contains("quorate recover"),
            "a slow peer was taken for a lost quorum"
        );
        cluster.log(LATE).contains("bootstrapping a cluster")
    });
}

fn members_bootstrap_join_and_restart(product: Product) {
    run(Spec::on_hosts(product));
}

fn members_bootstrap_join_and_restart_with_tls(product: Product) {
    run(Spec { is_secure: true, ..Spec::on_hosts(product) });
}

fn original_joins_and_restarts(product: Product) {
    run(Spec { originals: &[LATE], ..Spec::on_hosts(product) });
}

fn run(spec: Spec<'_>) {
    let spec = Spec { flags: FLAGS, settings: SAMPLE_TIMEOUTS, ..spec };
    spec.enter(|| {
        layout::separate(
            &(0..spec.size).map(|member| spec.host(member)).collect::<Vec<_>>(),
            ROUND_TRIP,
        );
        let cluster = &mut Cluster::prepare(spec);
        step(cluster, "bootstrap", |cluster| {
            cluster.spawn(&[0, 1]);
            cluster.wait_until_serving();
            cluster.finish_setup();
        });
        step(cluster, "late start", |cluster| cluster.spawn(&[LATE]));
        step(cluster, "replacement", |cluster| replace(cluster, spec));

        for (name, fault) in
            [("restart of the leader", Fault::Restart), ("crash of the leader", Fault::Kill)]
        {
            step(cluster, name, |cluster| {
                let leader = cluster.leader();
                fault.endure(cluster, &[leader], Duration::ZERO);
            });
        }
        step(cluster, "restart of all members", |cluster| {
            Fault::Restart.endure(cluster, &[0, 1, 2], Duration::ZERO)
        });

        // The verdict warns of the slow links, but must have the facts of every peer.
        if !spec.is_secure {
            wait("the verdict", || members_with_facts(cluster) == spec.size - spec.originals.len());
        }
    });
}

/// After `action`, every running member must serve, and have all acknowledged writes.
fn step(cluster: &mut Cluster, name: &str, action: impl FnOnce(&mut Cluster)) {
    let started = Instant::now();
    action(cluster);
    cluster.wait_until_serving();
    println!("{:?}, {name}: {:.1?}", cluster.product, started.elapsed());

    Writer::new(cluster, 0, LOAD).write(2);
    checkers::writes(cluster).unwrap();
}

/// Follows the runbooks for a member that has lost its disk.
fn replace(cluster: &mut Cluster, spec: Spec<'_>) {
    let dir = cluster.members.dir(LATE);
    if spec.product == Product::ZooKeeper {
        cluster.kill(&[LATE]);
        fs::remove_dir_all(dir.join("version-2")).unwrap();
        return cluster.spawn(&[LATE]);
    }

    let url =
        format!("{}://{}:2380", if spec.is_secure { "https" } else { "http" }, spec.host(LATE));
    let user = if spec.is_secure { format!(" --user=root:{ROOT_PASSWORD}") } else { String::new() };
    let list = cluster.run(0, &format!("member list{user}"));
    let id = list
        .lines()
        .find(|line| line.contains(&url))
        .and_then(|line| line.split_whitespace().nth(1))
        .expect("the member is listed");

    cluster.kill(&[LATE]);
    fs::remove_dir_all(dir).unwrap();
    for command in
        [format!("member remove {id}"), format!("member add {} --peer-urls={url}", spec.host(LATE))]
    {
        wait(&command, || {
            // A command that timed out may have taken effect.
            let output = cluster.try_run(&[0], &format!("{command}{user}"));
            output.status.success()
                || ["not found", "already exists"]
                    .iter()
                    .any(|text| stderr_text(&output).contains(text))
        });
    }
    cluster.members.configure(LATE, "--initial-cluster-state", "existing");
    cluster.spawn(&[LATE]);
}

fn members_with_facts(cluster: &Cluster) -> usize {
    let status: Value =
        serde_json::from_slice(&cluster.try_run(&[0], "status -w json").stdout).unwrap_or_default();
    let members = status[0][cluster.product.select("Verdict", "verdict")]["members"].as_array();
    members.into_iter().flatten().filter(|member| member["disk_free_bytes"].is_u64()).count()
}

#[test]
fn etcd_member_without_a_quorum_gives_only_other_programs_its_local_member_list() {
    let mut cluster = Cluster::start(Spec::new(Product::Etcd));
    cluster.kill(&[1, 2]);
    let get = |headers: &str| {
        let mut socket = TcpStream::connect(
            cluster.members.etcd().members[0].peer.trim_start_matches("http://"),
        )
        .unwrap();
        socket.write_all(format!("GET /members HTTP/1.0\r\n{headers}\r\n").as_bytes()).unwrap();
        io::read_to_string(socket).unwrap()
    };
    wait("an error", || get("").contains("503 Service Unavailable"));
    assert!(get("User-Agent: Go-http-client/1.1\r\n").contains(r#""name":"m3""#));
}
