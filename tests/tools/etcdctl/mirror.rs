//! `make-mirror` converges, and deletes only its own keys.

use super::{Job, Shell};
use crate::support::{Cluster, Kind, copy_dir, signal, wait};
use rustix::process::Signal;
use std::fs;

/// Mirrors `a/` of the source to `b/` of the destination.
struct Mirror {
    clusters: [Cluster; 2],
    source: Shell,
    destination: Shell,
}

impl Mirror {
    fn new(destination_flags: &[&str]) -> Mirror {
        let clusters = [&[][..], destination_flags].map(|flags| {
            let flags = [flags, &["--bcrypt-cost=4"]].concat();
            Cluster::start_with(&[Kind::Quorate], &flags, &[])
        });
        let [source, destination] =
            clusters.each_ref().map(|cluster| Shell::new(&cluster.endpoints()));
        Mirror { clusters, source, destination }
    }

    /// The job's output includes its standard error.
    fn spawn(&self, flags: &str) -> Job {
        self.source.spawn(&format!(
            "etcdctl make-mirror --prefix a/ --dest-prefix b/ {flags} {} 2>&1",
            self.destination.endpoints
        ))
    }

    fn start(&self, flags: &str) -> Job {
        let job = self.spawn(flags);
        job.wait_for("following its changes");
        job
    }

    fn keys(&self) -> String {
        self.destination.run("etcdctl get '' --prefix").replace('\n', " ")
    }

    fn wait_for(&self, keys: &str) {
        wait(&format!("the destination to have {keys:?}"), || self.keys() == keys);
    }

    fn is_equal(&self) -> bool {
        self.keys()
            == self.source.run("etcdctl get a/ --prefix").replace('\n', " ").replace("a/", "b/")
    }
}

/// Returns the exit code and the output.
fn stop(job: Job) -> (Option<i32>, String) {
    let stdout = job.stdout.clone();
    (job.terminate(), fs::read_to_string(stdout).expect("read the output"))
}

#[test]
fn copies_every_page_and_stays_within_the_limits_of_the_destination() {
    let mirror = Mirror::new(&["--max-txn-ops=50", "--max-request-bytes=3000"]);
    mirror.source.run(
        "etcdctl put other 1; for i in {0..10}; do (echo; printf 'put a/%s v\n' $i-{1..92}; echo; \
         echo) | etcdctl txn; done; printf %2950s | etcdctl put a/$(printf %020d)",
    );
    let _job = mirror.start("");
    assert!(mirror.is_equal());
    mirror.source.run("etcdctl del a/ --prefix && etcdctl put a/new 2");
    mirror.wait_for("b/new 2 ");
}

#[test]
fn stopped_mirror_catches_up_first() {
    let mirror = Mirror::new(&[]);
    mirror.source.run("etcdctl put a/1 old; etcdctl put a/2 old");
    let job = mirror.start("");

    signal(job.child.id(), Signal::STOP);
    mirror.source.run("etcdctl put a/1 new; etcdctl del a/2");
    signal(job.child.id(), Signal::TERM);
    signal(job.child.id(), Signal::CONT);
    job.wait_for("Caught up with revision 5 of the source; mirrored keys: 1\n");
    assert_eq!(job.exit_code(), Some(0));
    assert_eq!(mirror.keys(), "b/1 new ");
}

#[test]
fn stopped_mirror_fails_if_the_destination_differs_or_is_down() {
    let mut mirror = Mirror::new(&[]);
    mirror.source.run("etcdctl put a/1 v");
    let job = mirror.start("");
    mirror.destination.run("etcdctl put b/1 newer");
    let (code, output) = stop(job);
    assert!(code == Some(1) && output.contains("at the destination: \"b/1\""), "{output}");
    assert_eq!(mirror.keys(), "b/1 newer ");

    let job = mirror.start("--command-timeout 1s");
    assert_eq!(mirror.keys(), "b/1 v ");
    mirror.clusters[1].kill_all();
    let (code, output) = stop(job);
    assert!(code == Some(1) && output.contains("has not caught up"), "{output}");
}

#[test]
fn deletes_only_the_keys_that_it_wrote_last() {
    let mirror = Mirror::new(&[]);
    mirror.destination.run("etcdctl put b/foreign v; etcdctl put b/taken foreign");
    mirror
        .source
        .run("for key in down down-same live live-same taken; do etcdctl put a/$key v; done");
    let job = mirror.start("");
    mirror.destination.run("etcdctl put b/live-same v; etcdctl put b/down-same v");
    mirror.source.run("etcdctl del a/live --prefix");
    mirror.wait_for("b/down v b/down-same v b/foreign v b/live-same v b/taken v ");

    drop(job);
    mirror.source.run("etcdctl del a/ --prefix; etcdctl put other 1; etcdctl compaction 9");
    let job = mirror.start("");
    assert_eq!(mirror.keys(), "b/down-same v b/foreign v b/live-same v ");
    assert!(job.printed().contains("\"b/down-same\" and 2 more"), "{}", job.printed());
}

#[test]
fn converges_after_either_cluster_is_restored() {
    let mut mirror = Mirror::new(&[]);
    let copies = tempfile::tempdir().expect("create temp dir");
    let copy = |side: usize| copies.path().join(side.to_string());
    mirror.source.run("etcdctl put a/1 old");
    for (side, cluster) in mirror.clusters.iter_mut().enumerate() {
        cluster.kill_all();
        copy_dir(&cluster.members[0].data_dir(), &copy(side));
        cluster.respawn_all();
    }
    let _job = mirror.start("");
    mirror.source.run("etcdctl put a/1 new; etcdctl put a/2 new");
    mirror.wait_for("b/1 new b/2 new ");

    for (side, expected) in [(1, "b/1 new b/2 new "), (0, "b/1 old ")] {
        let cluster = &mut mirror.clusters[side];
        cluster.kill_all();
        copy_dir(&copy(side), &cluster.members[0].data_dir());
        cluster.respawn_all();
        mirror.wait_for(expected);
    }
}

#[test]
fn new_and_empty_source_does_not_empty_the_destination() {
    let mirror = Mirror::new(&[]);
    mirror.source.run("etcdctl put a/1 v");
    drop(mirror.start("--state-file state"));

    let empty = Cluster::start(&[Kind::Quorate]);
    let job = mirror.spawn(&format!("--state-file state --endpoints {}", empty.endpoints()[0]));
    job.wait_for("the source is a new, empty cluster");
    assert_eq!(job.exit_code(), Some(1));
    assert_eq!(mirror.keys(), "b/1 v ");
}

#[test]
fn user_needs_only_to_write_the_prefix() {
    for permission in ["readwrite", "write"] {
        let mirror = Mirror::new(&[]);
        mirror.destination.run(&format!(
            "etcdctl put b/foreign v && etcdctl user add root:pw && etcdctl user add m:pw && \
             etcdctl role add m && etcdctl user grant-role m m && \
             etcdctl role grant-permission m {permission} b/ --prefix && etcdctl auth enable"
        ));
        mirror.source.run("etcdctl put a/1 v; etcdctl put a/2 v");
        drop(mirror.start("--dest-user m:pw"));
        mirror.source.run("etcdctl del a/1");
        let (code, output) = stop(mirror.start("--dest-user m:pw"));
        assert_eq!(code, Some(0), "{output}");
        assert_eq!(output.contains("cannot read the prefix"), permission == "write");
        mirror.destination.run("etcdctl --user root:pw auth disable");
        assert_eq!(mirror.keys(), "b/2 v b/foreign v ");
    }
}

#[test]
fn rev_continues_an_earlier_copy_and_keeps_the_prefix() {
    let mirror = Mirror::new(&[]);
    mirror.source.run("for key in copied foreign skipped; do etcdctl put a/$key v; done");
    mirror.destination.run("etcdctl put a/copied v; etcdctl put a/foreign other");
    mirror.source.run("etcdctl del a/c a/g; etcdctl put a/new v");
    let line = format!("etcdctl make-mirror --prefix a/ --rev 5 {}", mirror.destination.endpoints);
    let job = mirror.source.spawn(&line);
    mirror.wait_for("a/foreign other a/new v ");
    assert_eq!(job.terminate(), Some(0));
    assert_eq!(mirror.keys(), "a/foreign other a/new v ");
}
