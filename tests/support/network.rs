//! One network namespace per member: all members use the default ports and know each other by name,
//! as pods do.
//!
//! ```text
//!   test process, 192.0.2.254 ── bridge ─┬─ first host,  192.0.2.1
//!                                        └─ second host, 192.0.2.2
//! ```
//!
//! [`run`] executes the calling test again, alone, in a process with new network and mount
//! namespaces. So tests can run in parallel, and the machine's network and `/etc` stay untouched.
//! The namespaces disappear with their processes.
//!
//! With [`run_ipv6`], or if `QUORATE_TEST_IPV6` is set, the hosts have only IPv6 addresses.

use super::skip;
use cli::processes::namespaces::{self, execute, isolate};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::{env, fs, thread};

/// Set in the isolated process: a directory for its files.
const DIRECTORY: &str = "QUORATE_TEST_NETWORK";

/// Whether the hosts have only IPv6 addresses.
static IS_IPV6: OnceLock<bool> = OnceLock::new();

/// The file of each host's namespace.
static HOSTS: OnceLock<BTreeMap<String, PathBuf>> = OnceLock::new();

thread_local! {
    static USES_HOSTS: Cell<bool> = const { Cell::new(true) };
}

/// Runs `test` on a network with these hosts. Call it as the only statement of a test.
///
/// Without root or iproute2 the test is skipped.
pub fn run(hosts: &[&str], test: impl FnOnce()) {
    run_on(env::var_os("QUORATE_TEST_IPV6").is_some(), hosts, test);
}

/// Like [`run`], on hosts without IPv4.
pub fn run_ipv6(hosts: &[&str], test: impl FnOnce()) {
    if Path::new("/proc/net/if_inet6").exists() {
        run_on(true, hosts, test);
    } else {
        skip("this kernel has no IPv6");
    }
}

fn run_on(is_ipv6: bool, hosts: &[&str], test: impl FnOnce()) {
    let Some(directory) = env::var_os(DIRECTORY) else { return run_isolated() };
    let directory = Path::new(&directory);
    IS_IPV6.set(is_ipv6).expect("one network per test");
    let names: String =
        hosts.iter().zip(1..).map(|(name, number)| format!("{} {name}\n", ip(number))).collect();
    namespaces::mount_names(directory, &names).expect("mount the host names");
    // Without a fixed MAC address, a bridge changes its address when a port is added.
    let bridge = "link set lo up\nlink add bridge0 address 02:00:00:00:00:fe type bridge";
    namespaces::ip(&format!("{bridge}\n{}link set bridge0 up\n", add_address(254, "bridge0")))
        .expect("create the bridge");
    for (name, number) in hosts.iter().zip(1..) {
        namespaces::add_host(
            directory,
            name,
            &format!("veth{number}"),
            "",
            &add_address(number, "eth0"),
        )
        .expect("add a host");
        namespaces::ip(&format!("link set veth{number} master bridge0\n")).expect("attach a host");
    }
    HOSTS
        .set(
            hosts
                .iter()
                .map(|&name| (name.to_owned(), namespaces::path(directory, name)))
                .collect(),
        )
        .expect("one network per test");
    test();
    fs::write(directory.join("passed"), "").expect("write marker file");
}

/// Builds a command that runs in the member's network namespace, if the test is isolated. The
/// process id is that of `program`.
pub fn command(member: &str, program: impl AsRef<OsStr>) -> Command {
    let Some(hosts) = HOSTS.get().filter(|_| is_isolated()) else { return Command::new(program) };
    let namespace = hosts.get(member).unwrap_or_else(|| panic!("the network has no host {member}"));
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", namespace.display())).arg("--").arg(program);
    command
}

/// The bridge's end of the link to the host with this index.
pub fn link(index: usize) -> String {
    format!("veth{}", index + 1)
}

/// Runs `action` as if there were no hosts, so that it can start other servers on loopback.
pub fn on_loopback<T>(action: impl FnOnce() -> T) -> T {
    USES_HOSTS.set(false);
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(action));
    USES_HOSTS.set(true);
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Makes a host drop all traffic of the connections that it accepted on `port`. Connections that it
/// opened keep working.
pub fn block_port(host: &str, port: u16) {
    assert!(is_isolated(), "only for use inside `run`");
    let rule =
        format!("-{} rule add ipproto tcp sport {port} blackhole", if is_ipv6() { 6 } else { 4 });
    execute(command(host, "ip").args(rule.split(' ')), "")
        .unwrap_or_else(|error| panic!("ip {rule}: {error:#}"));
}

/// The address from which the test connects to the hosts.
pub fn client_ip() -> String {
    ip(254)
}

fn is_ipv6() -> bool {
    IS_IPV6.get() == Some(&true)
}

/// Both ranges are reserved for documentation (RFC 5737, RFC 3849).
pub fn ip(number: u8) -> String {
    format!("{}{number}", if is_ipv6() { "2001:db8::" } else { "192.0.2." })
}

fn add_address(number: u8, device: &str) -> String {
    let (length, options) = if is_ipv6() { (64, "nodad") } else { (24, "") };
    // Without duplicate address detection, the link-local address is usable at once too.
    let link_local = if is_ipv6() {
        format!("address add fe80::{number}/64 dev {device} nodad\n")
    } else {
        String::new()
    };
    format!("{link_local}address add {}/{length} dev {device} {options}\n", ip(number))
}

/// The host at which the test reaches a member.
pub fn host(member: &str) -> &str {
    if is_isolated() { member } else { "127.0.0.1" }
}

/// Whether the caller is inside [`run`].
pub fn is_isolated() -> bool {
    HOSTS.get().is_some() && USES_HOSTS.get()
}

/// Whether the test can create network namespaces. If not, reports it as skipped.
pub fn is_supported() -> bool {
    let script = "nsenter --version; ip link add type bridge; ip link add type veth";
    if let Err(error) = execute(isolate(Command::new("unshare")).args(["sh", "-ec", script]), "") {
        skip(&format!("network namespaces need root, util-linux and iproute2: {error:#}"));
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
    let status = isolate(Command::new("unshare"))
        .arg(env::current_exe().expect("path of the test binary"))
        .args([&test, "--exact", "--include-ignored", "--nocapture"])
        .env(DIRECTORY, directory.path())
        .stdin(Stdio::null())
        .stdout(output.try_clone().expect("clone output handle"))
        .stderr(output)
        .status()
        .expect("run unshare");
    // The prefix keeps the inner result lines out of xtask's count.
    for line in String::from_utf8_lossy(&fs::read(path).expect("read test output")).lines() {
        println!("| {line}");
    }
    assert!(
        status.success() && directory.path().join("passed").exists(),
        "{test} failed in its network namespace ({status})"
    );
}
