//! The binary as `etcdctl` and `etcdutl`.

mod failover;
mod lock;
mod mirror;
mod offline;

use crate::support::{
    Addresses, Cluster, Kind, free_ports, quorate_binary, signal, stderr_text, wait,
};
use rustix::process::Signal;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use tempfile::TempDir;

/// A shell that has both tools on its path.
struct Shell {
    dir: TempDir,
    endpoints: String,
}

impl Shell {
    fn new(endpoints: &[String]) -> Shell {
        let dir = tempfile::tempdir().expect("create temp dir");
        for name in ["etcdctl", "etcdutl", "quorate"] {
            std::os::unix::fs::symlink(quorate_binary(), dir.path().join(name))
                .expect("create symlink");
        }
        Shell { dir, endpoints: endpoints.join(",") }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("bash");
        command.args(["-c", line]).current_dir(&self.dir).stdin(Stdio::null());
        command.env("PATH", format!("{}:/usr/bin:/bin", self.dir.path().display()));
        command.env("XDG_STATE_HOME", self.dir.path().join("state-home"));
        command.env("ETCDCTL_ENDPOINTS", &self.endpoints).env("ETCDCTL_COMMAND_TIMEOUT", "60s");
        command
    }

    fn output(&self, line: &str) -> Output {
        self.command(line).output().expect("run bash")
    }

    /// Returns the standard output of a line that must succeed.
    fn run(&self, line: &str) -> String {
        let output = self.output(line);
        assert!(output.status.success(), "{line}: {}", stderr_text(&output));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn assert_fails(&self, line: &str, message: &str) {
        let output = self.output(line);
        assert!(
            !output.status.success() && stderr_text(&output).contains(message),
            "{line}: {output:?}"
        );
    }

    fn spawn(&self, line: &str) -> Job {
        let (file, stdout): (File, _) = tempfile::NamedTempFile::new_in(&self.dir)
            .expect("create file")
            .keep()
            .expect("keep file");
        let child = self
            .command(&format!("exec {line}"))
            .stdin(Stdio::piped())
            .stdout(file)
            .spawn()
            .expect("run bash");
        Job { child, stdout }
    }
}

/// A command in the background, which is killed on drop.
struct Job {
    child: Child,
    stdout: PathBuf,
}

impl Job {
    fn printed(&self) -> String {
        fs::read_to_string(&self.stdout).expect("read the output")
    }

    fn wait_for(&self, text: &str) {
        wait(&format!("{text:?} in the output"), || self.printed().contains(text));
    }

    fn exit_code(mut self) -> Option<i32> {
        wait("the command to exit", || self.child.try_wait().expect("poll the command").is_some());
        self.child.wait().expect("wait for the command").code()
    }

    fn terminate(self) -> Option<i32> {
        signal(self.child.id(), Signal::TERM);
        self.exit_code()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

#[test]
fn script_lines_have_the_output_and_exit_codes_of_go() {
    let cluster = Cluster::start_with(&[Kind::Quorate], &["--bcrypt-cost=4"], &[]);
    let shell = Shell::new(&cluster.endpoints());
    for step in include_str!("etcdctl/session.txt").split("\n$ ").skip(1) {
        let (line, expected) = step.split_once('\n').expect("a command and its output");
        let output = shell.output(line);
        let stderr = stderr_text(&output);
        let errors: String =
            stderr.split_inclusive('\n').filter(|line| line.starts_with("Error: ")).collect();
        let code = output.status.code().expect("bash exits");
        assert_eq!(
            format!("{}{errors}[{code}]\n", String::from_utf8_lossy(&output.stdout)),
            expected,
            "{line}\n{stderr}"
        );
    }
}

#[test]
fn settings_without_effect_are_reported() {
    let shell = Shell::new(&[]);
    for (line, warning) in [
        ("ETCDCTL_CA_FILE=x etcdctl version", "unrecognized environment variable ETCDCTL_CA_FILE"),
        ("etcdctl version --command-timeout 1s", "ETCDCTL_COMMAND_TIMEOUT is shadowed"),
        ("etcdctl version --password x", "--password has no effect without --user"),
        ("ETCDCTL_DIAL_TIMEOUT=3 etcdctl version", "ignoring ETCDCTL_DIAL_TIMEOUT"),
        ("etcdctl version surplus", "ignoring 1 more"),
        ("etcdutl version --hex", "--hex has no effect"),
        ("etcdctl version --debug --user a:secret", "ETCDCTL_USER=(hidden)"),
    ] {
        assert!(shell.run(&format!("{line} 2>&1")).contains(warning), "{line}");
    }
}

#[test]
fn binary_value_reaches_a_pipe_unchanged() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    shell.run(r"printf 'k8s\0\xff\xc3' | etcdctl put k");

    let endpoints = format!("--endpoints {}", shell.endpoints);
    assert_eq!(
        shell.output(&format!("quorate get k --print-value-only {endpoints}")).stdout,
        b"k8s\0\xff\xc3\n"
    );
    let watch = shell.spawn(&format!("quorate watch k --rev 1 {endpoints}"));
    wait("the event", || {
        fs::read(&watch.stdout).expect("read the output").ends_with(b"k8s\0\xff\xc3\n")
    });
}

#[test]
fn lock_stops_its_command_and_descendants_when_the_lease_is_lost() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    let worker =
        "trap 'echo stopped; exit' TERM; echo ${ETCD_LOCK_KEY#l/}; while sleep 0.1; do :; done";
    fs::write(shell.dir.path().join("worker"), worker).expect("write the script");

    let holder = shell.spawn("etcdctl lock l -- sh -c 'sh worker; echo continued'");
    holder.wait_for("\n");
    shell.run(&format!("etcdctl lease revoke {}", holder.printed()));
    holder.wait_for("stopped");

    let stdout = holder.stdout.clone();
    assert_eq!(holder.exit_code(), Some(1));
    assert!(!fs::read_to_string(stdout).expect("read the output").contains("continued"));
}

#[test]
fn lock_excludes_concurrent_commands_and_fails_with_its_lease() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    let increment =
        "etcdctl lock --ttl 600 l -- sh -c 'etcdctl put n x$(etcdctl get n --print-value-only)'";
    shell.run(&format!("for _ in 1 2 3 4 5 6; do {increment} & done; wait"));
    assert_eq!(shell.run("etcdctl get '' --prefix --stream"), "n\nxxxxxx\n");

    let holder = shell.spawn("etcdctl lock l");
    holder.wait_for("\n\n");
    shell.run(&format!("etcdctl lease revoke {}", holder.printed().trim_start_matches("l/")));
    assert_eq!(holder.exit_code(), Some(1));
}

#[test]
fn leadership_passes_to_the_oldest_remaining_candidate() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    let observer = shell.spawn("etcdctl elect -l e");
    let [first, second, third] = ["first", "second", "third"].map(|name| {
        let job = shell.spawn(&format!("etcdctl elect e {name}"));
        wait("the candidate's key", || shell.run("etcdctl get e/ --prefix").contains(name));
        job
    });
    first.wait_for("first");
    observer.wait_for("first");
    assert_eq!(second.terminate(), Some(1));
    assert_eq!(third.printed(), "");
    assert_eq!(first.terminate(), Some(0));
    third.wait_for("third");
    observer.wait_for("third");
    assert_eq!(observer.terminate(), Some(0));
}

#[test]
fn interactive_watch_reports_events_and_progress() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    let mut watch = shell.spawn("etcdctl watch -i");
    let mut input = watch.child.stdin.take().expect("stdin is piped");
    let mut send = |text: &str| {
        std::io::Write::write_all(&mut input, text.as_bytes()).expect("write a request")
    };
    send("watch a\nwatch \"b \" --prefix --rev 1 -- echo ran\n");
    shell.run("etcdctl put 'b c' 1");
    watch.wait_for("PUT\nb c\n1\nran\n");
    send("progress\n");
    watch.wait_for("progress notify: 2\n");
    drop(input);
    assert_eq!(watch.exit_code(), Some(3));
}

#[test]
fn interrupted_check_deletes_its_keys() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    for kind in ["perf", "datascale"] {
        let check = shell.spawn(&format!("etcdctl check {kind}"));
        wait("a test key", || shell.run("etcdctl get / --prefix --limit 1").contains(kind));
        assert!(check.terminate().is_some());
        assert_eq!(shell.run("etcdctl get / --prefix"), "");
    }
}

#[test]
fn credentials_are_never_sent_in_plaintext_if_tls_was_requested() {
    let ports = free_ports(3);
    let plain = format!("http://127.0.0.1:{}", ports[0]);
    let secure = format!("127.0.0.1:{}", ports[1]);
    let addresses = Addresses::plain(
        format!("{plain},https://{secure}"),
        format!("http://127.0.0.1:{}", ports[2]),
    );
    let mut cluster = Cluster::assemble(&[Kind::Quorate], &[addresses], &["--auto-tls"], &[]);
    cluster.members[0].client.clone_from(&plain);
    cluster.members[0].spawn();
    cluster.wait_healthy();

    let etcdctl = "etcdctl --insecure-skip-tls-verify --user root:secret";
    let shell = Shell::new(&[secure]);
    assert_eq!(shell.run(&format!("{etcdctl} put a 1")), "OK\n");
    let printed = shell.run(&format!("{etcdctl} endpoint health --cluster 2>&1"));
    assert!(
        printed.contains(&format!("skipping {plain}"))
            && printed.matches("is healthy").count() == 1,
        "{printed}"
    );

    Shell::new(&[plain])
        .assert_fails(&format!("{etcdctl} get a"), "would get the credentials in plaintext");
}

#[test]
fn empty_number_or_duration_is_rejected() {
    let shell = Shell::new(&[]);
    for flag in ["--command-timeout", "--dial-timeout", "--limit"] {
        shell.assert_fails(
            &format!("etcdctl get a {flag}="),
            &format!("invalid argument \"\" for \"{flag}\""),
        );
    }
    shell.run("ETCDCTL_COMMAND_TIMEOUT= etcdctl version");
}
