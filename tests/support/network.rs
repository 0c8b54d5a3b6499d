//! One network namespace per member: all members use the default ports and know each other by name, as pods do.
//!
//! ```text
//!   test process, 192.0.2.254 ── bridge ─┬─ first host,  192.0.2.1
//!                                        └─ second host, 192.0.2.2
//! ```
//!
//! [`run`] executes the calling test again, alone, in a process with new network and mount namespaces. So tests can run in parallel, and the
//! machine's network and `/etc` stay untouched. The namespaces have no names, and disappear with their processes.
//!
//! With [`run_ipv6`], or if `QUORATE_TEST_IPV6` is set, the hosts have only IPv6 addresses.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::{env, fs, thread};

/// Set in the isolated process: a directory for its files.
const DIRECTORY: &str = "QUORATE_TEST_NETWORK";

/// Whether the hosts have only IPv6 addresses.
static IS_IPV6: OnceLock<bool> = OnceLock::new();

/// The process that holds each host's namespace. It exits when its standard input closes, even if the test is killed.
static HOSTS: OnceLock<BTreeMap<String, Child>> = OnceLock::new();

/// Runs `test` on a network with these hosts. Call it as the only statement of a test.
///
/// Without root or iproute2 the test is skipped with a message, or fails if `CI` is set.
pub fn run(hosts: &[&str], test: impl FnOnce()) {
    run_on(env::var_os("QUORATE_TEST_IPV6").is_some(), hosts, test);
}

/// Like [`run`], on hosts without IPv4.
pub fn run_ipv6(hosts: &[&str], test: impl FnOnce()) {
    if Path::new("/proc/net/if_inet6").exists() {
        run_on(true, hosts, test);
    } else {
        let _ = writeln!(std::io::stderr(), "skipped: {}: this kernel has no IPv6", test_name());
    }
}

fn run_on(is_ipv6: bool, hosts: &[&str], test: impl FnOnce()) {
    let Some(directory) = env::var_os(DIRECTORY) else { return run_isolated() };
    let directory = Path::new(&directory);
    IS_IPV6.set(is_ipv6).expect("one network per test");
    configure_names(directory, hosts);
    // Without a fixed MAC address, a bridge changes its address when a port is added.
    shell(&format!(
        "ip link set lo up; ip link add bridge0 address 02:00:00:00:00:fe type bridge; \
         {}; ip link set bridge0 up",
        add_address(254, "bridge0")
    ));
    let hosts = hosts.iter().zip(1..).map(|(&name, number)| (name.to_owned(), add_host(number)));
    HOSTS.set(hosts.collect()).expect("one network per test");
    test();
    fs::write(directory.join("passed"), "").expect("write marker file");
}

/// Builds a command that runs in the member's network namespace, if the test is isolated. The process id is that of `program`.
pub fn command(member: &str, program: impl AsRef<OsStr>) -> Command {
    let Some(hosts) = HOSTS.get() else { return Command::new(program) };
    let holder = hosts.get(member).unwrap_or_else(|| panic!("the network has no host {member}"));
    let mut command = Command::new("nsenter");
    command.args(["--net", "--target", &holder.id().to_string(), "--"]).arg(program);
    command
}

/// Attaches the host with this index to the bridge, or detaches it. A detached host loses all packets, and nobody is notified.
pub fn set_attached(index: usize, is_attached: bool) {
    assert!(is_isolated(), "only for use inside `run`");
    shell(&format!("ip link set veth{} {}", index + 1, if is_attached { "master bridge0" } else { "nomaster" }));
}

/// Drops this share of the packets between two hosts, and no others. Needs nftables, because many kernels lack netem.
pub fn set_loss(indexes: [usize; 2], percent: u8) {
    assert!(is_isolated(), "only for use inside `run`");
    let hosts = indexes.map(|index| ip(index as u8 + 1)).join(", ");
    let family = if is_ipv6() { "ip6" } else { "ip" };
    shell(&format!(
        "nft 'add table bridge faults; add chain bridge faults loss {{ type filter hook forward priority 0; }}; \
         flush chain bridge faults loss; \
         add rule bridge faults loss {family} saddr {{ {hosts} }} {family} daddr {{ {hosts} }} numgen random mod 100 < {percent} drop'"
    ));
}

/// Makes a host drop all traffic of the connections that it accepted on `port`. Connections that it opened keep working.
pub fn block_port(host: &str, port: u16) {
    assert!(is_isolated(), "only for use inside `run`");
    let rule = format!("-{} rule add ipproto tcp sport {port} blackhole", if is_ipv6() { 6 } else { 4 });
    execute(command(host, "ip").args(rule.split(' '))).unwrap_or_else(|error| panic!("ip {rule}: {error}"));
}

/// Limits the traffic to a host to a rate such as "1mbit", or removes the limit.
pub fn set_rate_limit(index: usize, rate: Option<&str>) {
    assert!(is_isolated(), "only for use inside `run`");
    shell(&match rate {
        Some(rate) => format!("tc qdisc add dev veth{} root tbf rate {rate} burst 10k latency 100ms", index + 1),
        None => format!("tc qdisc delete dev veth{} root", index + 1),
    });
}

/// The address from which the test connects to the hosts.
pub fn client_ip() -> String {
    ip(254)
}

fn is_ipv6() -> bool {
    IS_IPV6.get() == Some(&true)
}

/// Both ranges are reserved for documentation (RFC 5737, RFC 3849).
fn ip(number: u8) -> String {
    format!("{}{number}", if is_ipv6() { "2001:db8::" } else { "192.0.2." })
}

fn add_address(number: u8, device: &str) -> String {
    let (length, options) = if is_ipv6() { (64, "nodad") } else { (24, "") };
    // Without duplicate address detection, the link-local address is usable at once too.
    let link_local = if is_ipv6() { format!("ip address add fe80::{number}/64 dev {device} nodad; ") } else { String::new() };
    format!("{link_local}ip address add {}/{length} dev {device} {options}", ip(number))
}

/// The host at which the test reaches a member.
pub fn host(member: &str) -> &str {
    if is_isolated() { member } else { "127.0.0.1" }
}

/// Whether the caller is inside [`run`].
pub fn is_isolated() -> bool {
    HOSTS.get().is_some()
}

/// Whether the test can create network namespaces. If not, reports it as skipped, or fails if `CI` is set.
pub fn is_supported() -> bool {
    if let Err(error) =
        execute(isolated().args(["sh", "-ec", "nsenter --version; ip link add type bridge; ip link add type veth"]))
    {
        let reason = format!("network namespaces need root, util-linux and iproute2: {error}");
        assert!(env::var_os("CI").is_none(), "{reason}");
        // The harness would hide the output of eprintln!.
        let _ = writeln!(std::io::stderr(), "skipped: {}: {reason}", test_name());
        return false;
    }
    true
}

fn test_name() -> String {
    thread::current().name().expect("the harness names the thread after the test").to_owned()
}

fn run_isolated() {
    if !is_supported() {
        return;
    }
    let test = test_name();
    let directory = tempfile::tempdir().expect("create temp dir");
    // A leaked child process would keep a pipe open.
    let path = directory.path().join("output");
    let output = fs::File::create(&path).expect("create output file");
    let status = isolated()
        .arg(env::current_exe().expect("path of the test binary"))
        .args([&test, "--exact", "--include-ignored", "--nocapture"])
        .env(DIRECTORY, directory.path())
        .stdout(output.try_clone().expect("clone output handle"))
        .stderr(output)
        .status()
        .expect("run unshare");
    // The prefix keeps the inner result lines out of xtask's count.
    for line in String::from_utf8_lossy(&fs::read(path).expect("read test output")).lines() {
        println!("| {line}");
    }
    assert!(status.success() && directory.path().join("passed").exists(), "{test} failed in its network namespace ({status})");
}

fn isolated() -> Command {
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--propagation", "private", "--"]).stdin(Stdio::null());
    command.env("PATH", format!("{}:/usr/sbin:/sbin", env::var("PATH").unwrap_or_default()));
    // No proxy is reachable from the new network.
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().to_lowercase().ends_with("_proxy")) {
        command.env_remove(name);
    }
    command
}

fn configure_names(directory: &Path, hosts: &[&str]) {
    let machine = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let mut lines: Vec<String> = hosts.iter().zip(1..).map(|(name, number)| format!("{} {name}\n", ip(number))).collect();
    lines.push(format!("127.0.0.1 localhost {}\n", machine.trim()));
    for (name, text) in [("hosts", lines.concat().as_str()), ("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files\n")] {
        let (source, target) = (directory.join(name), Path::new("/etc").join(name));
        if name == "hosts" || target.exists() {
            fs::write(&source, text).expect("write resolver file");
            execute(Command::new("mount").args(["--no-mtab", "--bind"]).args([source, target])).expect("bind mount");
        }
    }
    // nscd would resolve names from the host's files.
    shell("if [ -d /run/nscd ]; then mount --no-mtab -t tmpfs none /run/nscd; fi");
}

fn add_host(number: u8) -> Child {
    let mut holder = Command::new("unshare")
        .args(["--net", "sh", "-c", "echo; exec cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("spawn unshare");
    holder.stdout.as_mut().expect("stdout is piped").read_exact(&mut [0]).expect("wait for the namespace");
    let pid = holder.id();
    shell(&format!(
        "ip link add veth{number} type veth peer name eth0 netns {pid}; ip link set veth{number} master bridge0 up; \
         nsenter --net --target {pid} sh -ec 'ip link set lo up; {}; ip link set eth0 up'",
        add_address(number, "eth0")
    ));
    holder
}

fn shell(script: &str) {
    execute(Command::new("sh").args(["-ec", script])).unwrap_or_else(|error| panic!("{script}: {error}"));
}

fn execute(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    if output.status.success() { Ok(()) } else { Err(super::stderr_text(&output).trim().to_owned()) }
}
