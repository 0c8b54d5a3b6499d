//! The command of `lock` never outlives the lock.

use super::{Job, Shell};
use crate::support::{Cluster, Kind, signal, wait};
use rustix::process::Signal;
use std::fs;

/// Ignores SIGTERM, and has a detached descendant that does, too. Both hold the file lock `busy`.
const STUBBORN: &str = "exec 9> busy; flock 9; trap '' TERM; (setsid sleep 600 &)
    echo $PPID $ETCD_LOCK_KEY; exec sleep 600";

fn start(kinds: &[Kind]) -> (Cluster, Shell) {
    let cluster = Cluster::start(kinds);
    let shell = Shell::new(&cluster.endpoints());
    (cluster, shell)
}

/// Runs a script under the lock `l`, and waits for its first line.
fn hold(shell: &Shell, flags: &str, script: &str) -> Job {
    fs::write(shell.dir.path().join("job"), script).expect("write the script");
    let holder = shell.spawn(&format!("etcdctl lock l {flags} -- bash job"));
    holder.wait_for("\n");
    holder
}

fn is_idle(shell: &Shell) -> bool {
    shell.output("flock -n busy true").status.success()
}

#[test]
fn command_is_gone_before_the_next_holder_starts() {
    let (_cluster, shell) = start(&[Kind::Quorate]);
    for failure in [Signal::STOP, Signal::KILL] {
        let holder = hold(&shell, "--ttl 4", STUBBORN);
        signal(holder.child.id(), failure);
        shell.run("etcdctl lock l -- flock -n busy true");
        if failure == Signal::STOP {
            signal(holder.child.id(), Signal::CONT);
            assert_eq!(holder.exit_code(), Some(1));
        }
    }
}

#[test]
fn holder_without_a_member_gives_up_before_the_next_one_starts() {
    let (mut cluster, _) = start(&[Kind::Quorate; 3]);
    let follower = (cluster.leader() + 1) % 3;
    let endpoints = cluster.endpoints();
    let shell = Shell::new(&endpoints[follower..=follower]);
    let holder = hold(&shell, "--ttl 4", STUBBORN);

    cluster.members[follower].kill();
    let other = &endpoints[(follower + 1) % 3];
    shell.run(&format!("etcdctl --endpoints {other} lock l -- flock -n busy true"));
    assert_eq!(holder.exit_code(), Some(1));
}

#[test]
fn command_is_stopped_if_its_key_is_deleted_or_its_guard_is_killed() {
    let (_cluster, shell) = start(&[Kind::Quorate]);
    for action in ["etcdctl del $2", "etcdctl lease revoke ${2#l/}", "kill -9 $1"] {
        let holder = hold(&shell, "--ttl 6000", STUBBORN);
        shell.run(&format!("set -- {}{action}", holder.printed()));
        assert_eq!(holder.exit_code(), Some(1), "{action}");
        assert!(is_idle(&shell), "{action}");
    }
}

#[test]
fn leader_exits_when_its_key_is_deleted() {
    let (_cluster, shell) = start(&[Kind::Quorate]);
    let leader = shell.spawn("etcdctl elect e first");
    leader.wait_for("first");
    shell.run("etcdctl del e/ --prefix");
    assert_eq!(leader.exit_code(), Some(1));
}

#[test]
fn signal_is_passed_on_and_the_lock_is_held_until_the_command_exits() {
    let (_cluster, shell) = start(&[Kind::Quorate]);
    let script = "trap 'etcdctl get l/ --prefix; exit 9' TERM; echo; while :; do sleep 0.1; done";
    let holder = hold(&shell, "--ttl 600", script);
    let stdout = holder.stdout.clone();
    assert_eq!(holder.terminate(), Some(9));
    assert!(fs::read_to_string(stdout).expect("read the output").contains("l/"));

    let holder = hold(&shell, "--ttl 600", "exec 9> busy; flock 9; sleep 600 & echo $$; wait");
    shell.run(&format!("kill -9 {}", holder.printed()));
    assert_eq!(holder.exit_code(), Some(255));
    assert!(is_idle(&shell));
    assert_eq!(shell.run("etcdctl get l/ --prefix"), "");
}

#[test]
fn signal_for_all_processes_is_not_repeated() {
    let (_cluster, shell) = start(&[Kind::Quorate]);
    // The guard passes on the later SIGINT in order, so a repeated SIGTERM would precede it.
    let script = "exec 2> /dev/null; trap 'echo term' TERM; trap 'exit 0' INT
        cut -d' ' -f5 /proc/$$/stat; while :; do sleep 0.01; done";
    fs::write(shell.dir.path().join("job"), script).expect("write the script");
    let holder = shell.spawn("setsid etcdctl lock l -- bash job");
    holder.wait_for("\n");
    let group = holder.printed().trim().to_owned();

    shell.run(&format!("kill -TERM -{group}"));
    holder.wait_for("term");
    shell.run(&format!("kill -INT {group}"));
    let stdout = holder.stdout.clone();
    assert_eq!(holder.exit_code(), Some(0));
    assert_eq!(fs::read_to_string(stdout).expect("read the output").matches("term").count(), 1);
}

#[test]
fn command_keeps_the_lock_through_a_hangup() {
    let (_cluster, shell) = start(&[Kind::Quorate]);
    // The shell cannot trap a signal that `nohup` ignores.
    let script = "exec 2> /dev/null; trap 'echo hangup' HUP; trap 'exit 7' INT
        cut -d' ' -f5 /proc/$$/stat; while :; do sleep 0.01; done";
    fs::write(shell.dir.path().join("job"), script).expect("write the script");

    for (launcher, hangups) in [("env --default-signal=HUP", 1), ("nohup", 0)] {
        let holder = shell.spawn(&format!("setsid {launcher} etcdctl lock l -- bash job"));
        holder.wait_for("\n");
        let group = holder.printed().trim().to_owned();

        shell.run(&format!("kill -HUP -{group}"));
        wait("the trap", || holder.printed().matches("hangup").count() >= hangups);
        shell.run(&format!("kill -INT {group}"));
        let stdout = holder.stdout.clone();
        assert_eq!(holder.exit_code(), Some(7), "{launcher}");
        let output = fs::read_to_string(stdout).expect("read the output");
        assert_eq!(output.matches("hangup").count(), hangups, "{launcher}");
    }
}

#[test]
fn exit_of_the_command_does_not_signal_a_stopped_process_of_the_caller() {
    let (_cluster, shell) = start(&[Kind::Quorate]);
    // The command exits once its guard has left the process group.
    let job = "until [ $(cut -d' ' -f5 /proc/$PPID/stat) = $PPID ]; do sleep 0.01; done";
    let service = "sleep 600 > /dev/null 2>&1 & kill -STOP $!
        state() { cut -d' ' -f3 /proc/$!/stat; }
        until [ $(state) = T ]; do sleep 0.01; done
        etcdctl lock l -- bash job; state; kill -9 $!; exit 0";
    for (name, script) in [("job", job), ("service", service)] {
        fs::write(shell.dir.path().join(name), script).expect("write the script");
    }

    assert_eq!(shell.run("setsid --wait bash service"), "T\n");
}

#[test]
fn command_survives_a_leader_change_and_may_leave_a_service_running() {
    let (mut cluster, shell) = start(&[Kind::Quorate; 3]);
    let script = "exec 9> busy; flock 9; mkfifo done quit; cat quit & echo; cat done";
    let holder = hold(&shell, "--ttl 20", script);

    let leader = cluster.leader();
    cluster.members[leader].kill();
    let key = shell.run("etcdctl get l/ --prefix --keys-only");
    let lease = key.trim().trim_start_matches("l/");
    let remaining = || {
        let output = shell.run(&format!("etcdctl lease timetolive {lease} -w json"));
        serde_json::from_str::<serde_json::Value>(&output).expect("JSON")["ttl"].as_i64()
    };
    let mut last = remaining();
    wait("a renewal by the new leader", || std::mem::replace(&mut last, remaining()) < last);

    shell.run("timeout 60 tee done");
    assert_eq!(holder.exit_code(), Some(0));
    assert!(!is_idle(&shell));
    shell.run("timeout 60 tee quit");
}
