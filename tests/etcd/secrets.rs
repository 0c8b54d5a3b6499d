//! No route, command or log shows a secret of the configuration, and no route shows data without a
//! login.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::{
    Addresses, Cluster, Kind, free_ports, http_get, quorate_binary, signal, wait,
};
use rustix::process::Signal;
use std::fs;
use std::process::Command;

const SECRET: &str = "marker-of-a-secret";
const DATA: &str = "marker-of-data";

const ROUTES: &str = "/health /livez?verbose /readyz?verbose /metrics /version /members /debug/vars /debug/pprof/ \
     /config/local/log /quorate/ /quorate/events /quorate/status /quorate/facts /quorate/journal \
     /quorate/top";
const COMMANDS: [&str; 7] =
    ["status", "status --json", "why", "top", "member list", "endpoint status", "endpoint health"];

/// Returns both outputs of a command, whether or not it succeeds.
fn quorate<'a>(
    arguments: impl IntoIterator<Item = &'a str>,
    environment: &[(&str, &str)],
) -> String {
    let output = Command::new(quorate_binary())
        .args(arguments)
        .envs(environment.iter().copied())
        .output()
        .expect("run quorate");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn secrets_and_data_appear_in_no_output() {
    let registry = Cluster::start(&[Kind::Quorate]);
    let registry_url = registry.members[0].client.as_str();
    quorate(
        ["put", "/_etcd/registry/test/_config/size", "1"],
        &[("ETCDCTL_ENDPOINTS", registry_url)],
    );

    let pki = Pki::new("ca", ECDSA);
    pki.issue("member", "member", MEMBER, "30");
    fs::write(pki.path("jwt.key"), SECRET).unwrap();
    let private_key = fs::read_to_string(pki.path("member.key")).unwrap();

    // Nothing listens on the last URL.
    let urls: Vec<String> =
        free_ports(4).iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
    let proxy = urls[3].replace("//", &format!("//user:{SECRET}@"));
    let environment = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_SESSION_TOKEN", SECRET),
        ("AWS_REGION", "us-east-1"),
        ("AWS_ENDPOINT_URL", &urls[3]),
        ("http_proxy", &proxy),
        ("ETCD_DISCOVERY_PASSWORD", SECRET),
        ("ETCD_ROOT_PASSWORD", SECRET),
    ];
    let flags = [
        format!(
            "--discovery-endpoints={registry_url} --discovery-token=test --discovery-user=user \
             --discovery-password={SECRET}"
        ),
        format!(
            "--auth-token=jwt,sign-method=HS256,priv-key={} --bcrypt-cost=4",
            pki.path("jwt.key").display()
        ),
        format!(
            "--peer-cert-file={} --peer-key-file={}",
            pki.path("member.crt").display(),
            pki.path("member.key").display()
        ),
        format!(
            "--listen-metrics-urls={} --backup-url=s3://bucket/test --log-level=debug",
            urls[2]
        ),
        format!("--audit-log-path={}", pki.path("audit.log").display()),
    ];
    let flags: Vec<&str> = flags.iter().flat_map(|line| line.split(' ')).collect();
    let addresses = Addresses::plain(urls[0].clone(), urls[1].clone());
    let mut cluster = Cluster::assemble(&[Kind::Quorate], &[addresses], &flags, &environment);
    cluster.members[0].set_flag("--initial-cluster", None);
    cluster.members[0].spawn();
    cluster.wait_healthy();

    let root = format!("root:{SECRET}");
    let client = [
        ("ETCDCTL_ENDPOINTS", urls[0].as_str()),
        ("ETCDCTL_USER", &root),
        ("ETCDCTL_COMMAND_TIMEOUT", "60s"),
    ];
    let mut outputs =
        vec![quorate(["user", "add", &root], &client), quorate(["auth", "enable"], &client)];
    assert!(quorate(["put", DATA, DATA], &client).contains("OK"));
    assert!(quorate(["auth", "status"], &client).contains("true"));

    for (url, route) in
        urls[..3].iter().flat_map(|url| ROUTES.split(' ').map(move |route| (url, route)))
    {
        let response = http_get(url, route).expect(route);
        assert!(!response.contains(DATA), "{url}{route}: {response}");
        outputs.push(response);
    }

    let member = &cluster.members[0];
    outputs.extend(COMMANDS.map(|command| quorate(command.split(' '), &client)));
    outputs.push(quorate(
        ["check", "--"].into_iter().chain(member.flags().iter().map(String::as_str)),
        &environment,
    ));
    signal(member.pid(), Signal::QUIT);
    wait("the dump", || member.log_text().contains("recent decisions:"));
    outputs.extend([member.log_text(), fs::read_to_string(pki.path("audit.log")).unwrap()]);

    for output in outputs {
        assert!(
            !output.contains(SECRET) && !output.contains(private_key.lines().nth(1).unwrap()),
            "{output}"
        );
    }
}
