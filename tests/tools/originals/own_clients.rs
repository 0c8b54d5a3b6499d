//! When symlinked as `etcdctl` or `zkCli.sh`, the binary must match the upstream client's output.

use crate::etcd::originals::etcdctl::side::{
    Differences, Side, Step, compare_clusters_with, grant, step, with_stdin,
};
use crate::etcd::originals::etcdctl::{leases, maintenance};
use crate::support::compare::CommandOutput;
use crate::support::quorate_binary;
use crate::support::zookeeper::{Ensemble, Kind, java, peers};
use regex::Regex;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

fn symlink_as(dir: &Path, name: &str) -> std::path::PathBuf {
    let link = dir.join(name);
    std::os::unix::fs::symlink(quorate_binary(), &link).expect("create symlink");
    link
}

/// Keeps only the exit code, stdout and server errors, because Quorate's client adds error details
/// and etcdctl prints its log.
fn normalize(output: &CommandOutput) -> CommandOutput {
    let is_server_error = |line: &&str| {
        !line.starts_with('{')
            && (line.contains("etcdserver: ")
                || line.contains("unhealthy")
                || line.starts_with("Failed to"))
    };
    // Client-side error details and error prefixes differ between the clients.
    let reason =
        Regex::new(r"(failed to commit proposal: |endpoint \S+ \()(context deadline exceeded).*")
            .expect("valid regex");
    let strip = |line: &str| {
        reason
            .replace(line.trim_start_matches("Error: ").trim_start_matches("quorate: "), "$1$2")
            .into_owned()
    };
    let stderr: Vec<String> = output.stderr.lines().filter(is_server_error).map(strip).collect();
    // etcdctl prints its usage after an invalid flag.
    let stdout =
        if output.stdout.contains("GLOBAL OPTIONS:") { "" } else { output.stdout.trim_end() };
    CommandOutput { code: output.code, stdout: stdout.to_owned(), stderr: stderr.join("\n") }
}

/// Commands commonly used by operators, probes and backup scripts.
fn common_commands() -> Vec<Step> {
    let mut steps = vec![
        step("get nothing"),
        step("put foo bar"),
        step("put foo bar2 --prev-kv"),
        step("put fresh value --prev-kv -w json"),
        step("put fresh value2 --prev-kv -w fields"),
        with_stdin("put typed", "from standard input\n"),
        with_stdin("put nothing", ""),
        step("put foo x --ignore-value"),
        step("put foo --ignore-value"),
        step("put missing --ignore-value"),
        step("put foo x --lease=1234"),
        step("put foo x --lease=zz"),
        step("put a"),
        step("get"),
        step("get foo -w table"),
        step("get foo -w yaml"),
        step("get foo --hex"),
        step("get foo --rev=2"),
        step("get foo --rev=99"),
        step("get foo --rev=-1"),
        step("get foo --consistency=s"),
        step("get foo --consistency=x"),
        step("get foo --print-value-only"),
        step("get foo --print-value-only -w json"),
        step("get foo --count-only"),
        step("--user=a:b get foo"),
    ];
    steps.extend((1..=5).map(|i| step(&format!("put k{i} v{}", 9 - i))));
    let flags = [
        "",
        "-w json",
        "-w fields",
        "--keys-only",
        "--keys-only --count-only",
        "--count-only -w fields",
        "--limit=3",
        "--limit 2 -w json",
        "--order=DESCEND",
        "--order=descend --limit=2",
        "--sort-by=VALUE",
        "--sort-by=MODIFY --order=DESCEND",
        "--order=SIDEWAYS",
        "--sort-by=COLOUR",
        "--print-value-only",
        "--from-key",
    ];
    steps.extend(flags.iter().map(|flags| step(&format!("get k --prefix {flags}"))));
    steps.extend([
        step("get k3 k5"),
        step("get k3 k5 --prefix"),
        step("get k4 --from-key"),
        step("get '' --prefix --keys-only"),
        step("get '' --from-key --keys-only --limit=2"),
        with_stdin(
            "txn",
            "value(\"foo\") = \"x\"\n\nput foo success\n\nput foo failure\nget foo\n\n",
        ),
        with_stdin("txn", "version(\"foo\") > \"1\"\n\nget foo\nput other 1\n\nget other\n\n"),
        step("del nothing"),
        step("del k1 --prev-kv"),
        step("del k2 k4 --prev-kv -w json"),
        step("del k --prefix -w fields"),
        step("del"),
        step("del ''"),
        step("del a b c"),
        step("compaction 5"),
        step("compaction 5"),
        step("get foo --rev=3"),
        step("compaction 99999"),
        step("compaction"),
        step("member list"),
        step("member list -w table"),
        step("member list -w json"),
        step("member list -w json --hex"),
        step("member list -w fields"),
        step("member add"),
        step("member add new"),
        step("member add new http://127.0.0.1:1"),
        step("member remove"),
        step("member remove zz"),
        step("member remove 1234"),
        step("member update 1234 --peer-urls=http://127.0.0.1:5"),
        step("member promote 1234 -w json"),
        step("move-leader"),
        step("move-leader zz"),
        step("move-leader 1234"),
        step("--endpoints={2} move-leader 1234"),
        step("endpoint health"),
        step("--endpoints={all} endpoint health"),
        step("endpoint health -w fields"),
        step("endpoint status"),
        step("endpoint status -w table"),
        step("endpoint status --cluster -w json"),
        step("--endpoints={1},127.0.0.1:1 --command-timeout=1s endpoint status"),
        step("user list"),
        step("user add root:secret"),
        step("user add root:secret"),
        step("user add alice --new-user-password=pw -w json"),
        with_stdin("user add bob --interactive=false", "pw"),
        step("user add :x"),
        step("user add"),
        step("role add reader"),
        step("role add reader"),
        step("role grant-permission reader read foo"),
        step("role grant-permission reader write a/ --prefix"),
        step("role grant-permission reader readwrite '' --prefix"),
        step("role grant-permission reader readwrite c f"),
        step("role grant-permission reader own c"),
        step("role grant-permission reader"),
        step("role get reader"),
        step("role get reader -w json"),
        step("role get reader -w fields"),
        step("role revoke-permission reader a/ --prefix"),
        step("role revoke-permission reader nothing"),
        step("role list"),
        step("role list -w fields"),
        step("user grant-role alice reader"),
        step("user grant-role alice none"),
        step("user get alice"),
        step("user get alice --detail"),
        step("user get nobody"),
        step("user list -w json"),
        step("auth status"),
        step("auth enable"),
        step("get foo"),
        step("--user=alice:wrong get foo"),
        step("--user=alice:pw get foo"),
        step("--user=alice --password=pw get nothing"),
        step("--user=root:secret endpoint health"),
        step("--user=root:secret auth status"),
        step("--user=root:secret user revoke-role alice reader"),
        step("--user=root:secret user delete alice"),
        step("--user=root:secret role delete reader"),
        step("--user=root:secret auth disable"),
    ]);
    steps
}

/// Whether etcd 3.6 changed the output. `tools::etcdctl` compares these commands with a capture of
/// that version.
fn has_new_format(step: &Step) -> bool {
    let has = |word: &str| step.arguments.iter().any(|argument| argument == word);
    (has("endpoint") && !has("health"))
        || has("defrag")
        || has("save")
        || (has("member") && (has("fields") || has("--hex")))
}

fn compare(
    quorate_client: &Path,
    steps: &[Step],
    theirs: (&Path, &Side),
    ours: &Side,
    diffs: &mut Differences,
) {
    for step in steps {
        let mut outputs = [theirs.1.run(theirs.0, step), ours.run(quorate_client, step)]
            .map(|output| normalize(&output));
        if has_new_format(step) {
            outputs.iter_mut().for_each(|output| output.stdout.clear());
        }
        diffs.compare(&step.to_string(), &outputs[0], &outputs[1]);
    }
}

#[test]
fn etcdctl_symlink_matches_upstream() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let quorate_client = symlink_as(dir.path(), "etcdctl");
    compare_clusters_with(&["3.5.16"], &[], |program, go, ours, diffs| {
        // etcdctl crashes on a transaction that compares leases.
        let is_skipped = |step: &Step| step.arguments.iter().any(|arg| arg == "txn");
        compare(&quorate_client, &common_commands(), (program, go), ours, diffs);
        for steps in [maintenance::hashes(), leases::leases(), maintenance::steps()] {
            let steps: Vec<Step> = steps.into_iter().filter(|step| !is_skipped(step)).collect();
            compare(&quorate_client, &steps, (program, go), ours, diffs);
        }
        let saved = dir.path().join("saved.db").display().to_string();
        let backup = [
            grant("unused", "lease grant 600"),
            step(&format!("snapshot save {saved}")),
            step("snapshot save"),
        ];
        compare(&quorate_client, &backup, (program, go), ours, diffs);
        // Quorate's `etcdutl` accepts the saved snapshot.
        let status = Command::new(symlink_as(dir.path(), "etcdutl"))
            .args(["snapshot", "status", &saved, "-w", "json"])
            .output();
        assert!(status.expect("run etcdutl").status.success());
    });
}

/// zkCli commands, each run in a separate invocation.
const COMMANDS: &str = "\
ls /
create /cli data
create /cli data
create /cli/none/x
create -s /cli/s- one
create -c /cli/c
create /cli/guarded x world:anyone:r
get /cli
get /cli/c
get -s /cli
get /none
set /cli more
set -s /cli most
set -v 9 /cli wrong
stat /cli
ls -s /cli
ls -R /cli
ls cli
ls /cli/
ls
getAcl /cli/guarded
getAcl -s /cli
setAcl /cli/c world:anyone:cdrwa
getAllChildrenNumber /cli
sync /
whoami
get -x /cli
get -b /cli/c
setquota -n 1 /cli
setquota -n 0 /cli
setquota -n 5 /cli/c
setquota -n 5 /none
listquota /cli
listquota /none
delquota /cli
delquota /cli
removewatches /cli
addWatch -m NEVER /cli
getEphemerals
history
redo 0
printwatches
reconfig
reconfig -members a -add b
config
delete /cli
delete /cli/c
deleteall /cli
deleteall /cli
";

/// zkCli commands that run in one session, so that watches fire.
const SESSION: &str = "\
create /s data
create /s/a x
create -e /s/mine y
get -w /s
set -b /s aGVsbG8=
get /s
get -x /s
ls -w /s
create /s/b
stat -w /s/b
delete /s/b
addWatch /s
addWatch -m PERSISTENT /s
set /s/a z
set /s more
removewatches /s
removewatches /s
get -w /s
removewatches /s -c
removewatches /s -d
stat /r
addWatch /r
removewatches /r
create /r
create /r/a
create /r/a/x
create /r/b
ls -R -w /r
set /r data
create /r/a/y
setquota -n 5 /s
setquota -B 100 /s
listquota /s
setquota -b 1 /s
setquota -N 1 /s/a
delquota -n /s
listquota /s
delquota /s
listquota /s
setAcl -R /s world:anyone:cdra
getAcl /s/a
getAcl -s /s
getEphemerals
getEphemerals /s
getAllChildrenNumber /s
whoami
sync /s
config
config -c
config -s
reconfig -add server.9=127.0.0.1:1:2;3
printwatches
printwatches off
get -w /s/a
set /s/a unseen
redo 1
history
deleteall /s
ls /
";

/// Runs a client with `input`, and masks times and ids.
fn run_zk_cli(
    mut command: Command,
    server: &str,
    arguments: &[&str],
    input: &str,
) -> CommandOutput {
    command
        .args(["-server", server])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut client = command.spawn().expect("spawn client");
    client
        .stdin
        .take()
        .expect("stdin is piped")
        .write_all(input.as_bytes())
        .expect("write to stdin");
    let output = client.wait_with_output().expect("wait for client");
    let masks =
        [(r"(?m)time = .*$", "time = T"), (r"0x[0-9a-f]+", "ID"), (r"127\.0\.0\.1:\d+", "SERVER")];
    let masked = |bytes: Vec<u8>| {
        let text = String::from_utf8(bytes).expect("UTF-8 output");
        // The client prints its connection event from another thread, even in the middle of a line.
        // Each part starts and ends with a line break.
        let event = Regex::new(r"\n(WATCHER::|WatchedEvent state:SyncConnected type:None.*)\n")
            .expect("valid regex");
        let text = event.replace_all(&text, "");
        // The JVM echoes `JAVA_TOOL_OPTIONS`.
        let is_noise = |line: &&str| line.is_empty() || line.starts_with("Picked up");
        let text: String = text
            .lines()
            .filter(|line| !is_noise(line))
            .map(|line| line.to_owned() + "\n")
            .collect();
        masks.iter().fold(text, |text, (mask, name)| {
            Regex::new(mask).expect("valid regex").replace_all(&text, *name).into_owned()
        })
    };
    CommandOutput {
        code: output.status.code(),
        stdout: masked(output.stdout),
        stderr: masked(output.stderr),
    }
}

fn java_zk_cli() -> Command {
    let mut command = java("zookeeper-3.9.3", &[], "org.apache.zookeeper.ZooKeeperMain");
    command.env("JAVA_TOOL_OPTIONS", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off");
    command
}

#[test]
fn zkcli_symlink_matches_upstream() {
    if !peers() {
        return;
    }
    let dir = tempfile::tempdir().expect("create temp dir");
    let quorate_client = symlink_as(dir.path(), "zkCli.sh");
    let [theirs, ours] = [Kind::Quorate; 2].map(|kind| Ensemble::start(&[kind]));
    let mut diffs = String::new();
    for line in COMMANDS.lines() {
        let args: Vec<&str> = line.split(' ').collect();
        let expected = run_zk_cli(java_zk_cli(), &theirs.hosts(), &args, "");
        let got = run_zk_cli(Command::new(&quorate_client), &ours.hosts(), &args, "");
        if expected != got {
            diffs += &format!("=== {line}\n=== Java: {expected}\n=== Quorate: {got}\n");
        }
    }
    assert!(diffs.is_empty(), "{diffs}");
}

/// Separates watch events from command output. Java prints events from another thread, so their
/// position varies.
fn split_events(output: &CommandOutput) -> (Vec<String>, Vec<String>, String) {
    let (mut events, replies): (Vec<String>, Vec<String>) =
        output.stdout.lines().map(str::to_owned).partition(|line| line.starts_with("WatchedEvent"));
    events.sort();
    // The clients' banners differ.
    let replies = replies.into_iter().filter(|line| !line.starts_with("JLine"));
    (replies.collect(), events, output.stderr.clone())
}

#[test]
fn zkcli_session_matches_upstream_on_both_servers() {
    if !peers() {
        return;
    }
    let dir = tempfile::tempdir().expect("create temp dir");
    let quorate_client = symlink_as(dir.path(), "zkCli.sh");
    for kind in [Kind::Quorate, Kind::Java393] {
        let [theirs, ours] = [kind; 2].map(|kind| Ensemble::start(&[kind]));
        let expected = run_zk_cli(java_zk_cli(), &theirs.hosts(), &[], SESSION);
        let got = run_zk_cli(Command::new(&quorate_client), &ours.hosts(), &[], SESSION);
        assert_eq!(split_events(&expected), split_events(&got), "{kind:?}:\n{expected}\n{got}");
    }
}
