//! Kerberos authentication with Java's jaas.conf and a real KDC, for clients of both
//! implementations and between the servers of a mixed ensemble.

use super::differential::differences;
use crate::support::realm::{Realm, section};
use crate::support::zookeeper::{
    Ensemble, Kind, Server, Setup, assert_equal_trees, java, peers, python, run_python, succeeded,
};
use crate::support::{quorate_binary, wait};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const SERVICE: &str = "zookeeper/localhost";
const USERS: [&str; 3] = ["bob", "app/host", "boss/admin"];
/// One host and principal per server.
const SERVERS: [&str; 3] = ["zk/127.0.0.1", "zk/127.0.0.2", "zk/127.0.0.3"];
const PROVIDER: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
const QUORUM_AUTH: [&str; 4] = [
    "quorum.auth.enableSasl=true",
    "quorum.auth.learnerRequireSasl=true",
    "quorum.auth.serverRequireSasl=true",
    "quorum.auth.kerberos.servicePrincipal=zk/_HOST",
];

pub(super) fn client_realm() -> Option<Realm> {
    let realm = Realm::start(&[&USERS[..], &[SERVICE]].concat(), "1h").filter(|_| peers())?;
    for user in USERS {
        realm.kinit(user);
    }
    Some(realm)
}

pub(super) fn standalone(realm: &Realm, kind: Kind, settings: &[&str]) -> Ensemble {
    let mut ensemble = Ensemble::prepare(
        &[kind],
        &Setup { settings: &[settings, &[PROVIDER]].concat(), ..Setup::default() },
    );
    ensemble.servers[0].environment =
        realm.environment("server", &realm.section("Server", SERVICE));
    ensemble.respawn_all();
    ensemble
}

fn transcript(realm: &Realm, ensemble: &Ensemble, topic: &str) -> String {
    let mut client = python("differential.py", &[topic, &ensemble.hosts()]);
    succeeded(
        topic,
        &realm.configure(&mut client).env("TICKETS", realm.file("")).output().expect("run python3"),
    )
}

/// Runs zkCli's `whoami` with the given jaas.conf section.
fn whoami(realm: &Realm, ensemble: &Ensemble, jaas: &str) -> String {
    let mut environment = realm.environment("client", jaas);
    environment[0].1 += &format!(" -Dzookeeper.server.principal={SERVICE}");
    let mut client = java("zookeeper-3.9.3", &[], "org.apache.zookeeper.ZooKeeperMain");
    client.envs(environment).args(["-server", &ensemble.hosts(), "whoami"]).stdin(Stdio::null());
    let output = client.output().expect("run zkCli");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Asserts that Java and Quorate produce the same transcript. Returns it with the running Quorate
/// server.
fn assert_same_transcript(realm: &Realm, settings: &[&str], topic: &str) -> (String, Ensemble) {
    let theirs = transcript(realm, &standalone(realm, Kind::Java393, settings), topic);
    let ensemble = standalone(realm, Kind::Quorate, settings);
    let ours = transcript(realm, &ensemble, topic);
    assert!(theirs == ours, "{}", differences(&theirs, &ours));
    println!("{ours}");
    (ours, ensemble)
}

#[test]
fn ticket_validation_and_name_mapping_match_java() {
    let Some(realm) = client_realm() else { return };
    let settings = [
        "kerberos.removeHostFromPrincipal=true",
        "kerberos.removeRealmFromPrincipal=true",
        "security.auth_to_local=RULE:[2:$1;$2](.*;admin)s/(.*);.*/$1_root/ DEFAULT",
        "superUser.1=boss_root",
    ];
    let (output, ensemble) = assert_same_transcript(&realm, &settings, "kerberos");
    assert!(
        output.contains("boss/admin: get /bob: 0") && output.contains("app/host: get /bob: -102"),
        "{output}"
    );
    let cli_output = whoami(&realm, &ensemble, &realm.section("Client", "app/host"));
    assert!(cli_output.contains("\nsasl: app\n"), "{cli_output}");
    let log = ensemble.servers[0].log();
    for reason in
        ["not DIGEST-MD5", "invalid ticket for zookeeper/localhost@HOME.TEST: Request is a replay"]
    {
        assert!(log.contains(reason), "{reason}: {log}");
    }
}

#[test]
fn required_kerberos_auth_survives_key_rotation() {
    let Some(realm) = client_realm() else { return };
    let settings = ["sessionRequireClientSASLAuth=true", "superUser=boss/admin@HOME.TEST"];
    let (output, ensemble) = assert_same_transcript(&realm, &settings, "kerberos_required");
    assert!(output.contains("no ticket: sasl: -124"), "{output}");

    // Rotate the service key while the server runs, then get bob a ticket for the new key.
    realm.rotate_key(SERVICE, &realm.keytab(SERVICE));
    let from_cache = |cache: &str| {
        section("Client", &format!("useTicketCache=true doNotPrompt=true ticketCache=\"{cache}\""))
    };
    let cli_output = whoami(&realm, &ensemble, &from_cache(&realm.kinit("bob")));
    assert!(cli_output.contains("\nsasl: bob@HOME.TEST\n"), "{cli_output}");
    let cli_output = whoami(&realm, &ensemble, &from_cache(&realm.file("no.tickets")));
    assert!(
        cli_output.contains("state:AuthFailed") && !cli_output.contains("\nip: "),
        "{cli_output}"
    );
}

/// Java accepts the claimed identity in this case.
#[test]
fn unmapped_principal_cannot_claim_another_identity() {
    let Some(realm) = client_realm() else { return };
    let ensemble = standalone(
        &realm,
        Kind::Quorate,
        &["security.auth_to_local=RULE:[2:$1]", "superUser=boss/admin@HOME.TEST"],
    );
    let output = transcript(&realm, &ensemble, "kerberos");
    let identity = output
        .lines()
        .find(|line| line.starts_with("bob, who claims to be another: who"))
        .expect("transcript has the whoami line");
    assert!(
        identity.contains("bob@HOME.TEST")
            && !identity.contains("boss")
            && !identity.contains("super"),
        "{identity}"
    );
}

/// Opens a session and sends `token` in a SASL request.
fn send_token(server: &Server, token: &[u8]) -> TcpStream {
    let length_prefixed = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let mut client = TcpStream::connect(server.address()).expect("connect to server");
    client.set_read_timeout(Some(Duration::from_secs(20))).expect("set read timeout");
    let connect_request =
        [&[0; 12][..], &60_000_u32.to_be_bytes(), &[0; 8], &length_prefixed(&[0; 16]), &[0]]
            .concat();
    client
        .write_all(&length_prefixed(&connect_request))
        .and_then(|()| client.read_exact(&mut [0; 41]))
        .expect("establish session");
    let xid = 1_u32.to_be_bytes();
    let sasl = 102_u32.to_be_bytes();
    client
        .write_all(&length_prefixed(&[&xid[..], &sasl, &length_prefixed(token)].concat()))
        .expect("send SASL request");
    client
}

#[test]
fn oversized_and_abandoned_tokens_skip_worker_threads() {
    let Some(realm) = Realm::start(&[SERVICE], "1h") else { return };
    let ensemble = standalone(&realm, Kind::Quorate, &[]);
    let server = &ensemble.servers[0];
    let keytab = realm.keytab(SERVICE);
    // A FIFO simulates a keytab on a stalled disk.
    let stall_keytab = || {
        fs::remove_file(&keytab).expect("remove keytab");
        succeeded("mkfifo", &Command::new("mkfifo").arg(&keytab).output().expect("run mkfifo"));
    };
    let busy = [(); 2].map(|()| {
        stall_keytab();
        (
            send_token(server, b"ticket"),
            File::options().write(true).open(&keytab).expect("server opens the keytab"),
        )
    });
    stall_keytab();
    let queued = [(); 2].map(|()| send_token(server, b"ticket"));
    let is_disconnected = |mut client: TcpStream| client.read_to_end(&mut Vec::new()).is_ok();
    assert!(
        is_disconnected(send_token(server, &vec![0; 200_000])),
        "an oversized token must be rejected while all threads are busy"
    );
    wait_for_line(&ensemble.servers, "the token exceeds the maximum ticket size");

    for client in queued {
        client.shutdown(Shutdown::Write).expect("shut down socket");
        assert!(is_disconnected(client));
    }
    drop(busy);
    assert!(
        is_disconnected(send_token(server, b"")),
        "tokens of disconnected clients must not occupy the threads"
    );
    wait_for_line(&ensemble.servers, "no ticket presented");
}

/// Prepares an unstarted ensemble on three hosts.
fn ensemble(realm: &Realm, kinds: [Kind; 3], settings: &[&str]) -> Ensemble {
    let mut ensemble = Ensemble::prepare(
        &kinds,
        &Setup { settings: &[&QUORUM_AUTH, settings].concat(), ..Setup::default() },
    );
    for (server, principal) in ensemble.servers.iter_mut().zip(SERVERS) {
        server.line = server.line.replace("127.0.0.1", &principal["zk/".len()..]);
        configure_jaas(realm, server, principal, &realm.section("QuorumLearner", principal));
    }
    let lines: Vec<String> = ensemble.servers.iter().map(|server| server.line.clone()).collect();
    ensemble.servers.iter().for_each(|server| server.set_membership(&lines));
    ensemble
}

fn configure_jaas(realm: &Realm, server: &mut Server, principal: &str, learner: &str) {
    server.environment =
        realm.environment(&server.name, &(realm.section("QuorumServer", principal) + learner));
}

fn wait_for_line(servers: &[Server], line: &str) {
    wait(line, || servers.iter().any(|server| server.log().contains(line)));
}

#[test]
fn quorum_kerberos_works_under_either_leader() {
    let Some(realm) = Realm::start(&SERVERS, "1h").filter(|_| peers()) else { return };
    let mut ensemble = ensemble(&realm, [Kind::Java380, Kind::Quorate, Kind::Java393], &[]);
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    ensemble.wait_serving();
    ensemble.respawn_all();
    assert_eq!(ensemble.leader(), 1);
    run_python("write.py", &[&ensemble.hosts(), "/ours", "10"]);

    ensemble.servers[1].kill();
    assert!(ensemble.servers[ensemble.leader()].kind.is_java());
    ensemble.respawn_all();
    run_python("write.py", &[&ensemble.servers[1].address(), "/theirs", "10"]);
    assert_equal_trees(&ensemble);
}

#[test]
fn only_principals_of_member_hosts_may_join() {
    let Some(realm) = Realm::start(&[&SERVERS[..], &["bob", "HTTP/127.0.0.1"]].concat(), "1h")
    else {
        return;
    };
    let mut ensemble =
        ensemble(&realm, [Kind::Quorate; 3], &["reconfigEnabled=true", "skipACL=yes"]);
    let lines: Vec<String> =
        ensemble.servers[..2].iter().map(|server| server.line.clone()).collect();
    for server in &mut ensemble.servers[..2] {
        server.set_membership(&lines);
        server.spawn();
    }
    ensemble.wait_serving();
    configure_jaas(
        &realm,
        &mut ensemble.servers[2],
        SERVERS[2],
        &realm.section("QuorumLearner", "HTTP/127.0.0.1"),
    );
    ensemble.servers[2].restart_as(Kind::Quorate);
    wait_for_line(
        &ensemble.servers[..2],
        "principal HTTP/127.0.0.1@HOME.TEST is not authorized: its service name or realm",
    );

    let cache = section(
        "QuorumLearner",
        &format!("useTicketCache=true ticketCache=\"{}\"", realm.kinit(SERVERS[2])),
    );
    for (learner, identity) in [(realm.section("QuorumLearner", "bob"), "bob"), (cache, SERVERS[2])]
    {
        configure_jaas(&realm, &mut ensemble.servers[2], SERVERS[2], &learner);
        ensemble.servers[2].restart_as(Kind::Quorate);
        let hint =
            "expected NAME/HOST@REALM with a host from the server.N lines: 127.0.0.1, 127.0.0.2";
        wait_for_line(
            &ensemble.servers[..2],
            &format!("principal {identity}@HOME.TEST is not authorized: {hint}"),
        );
        assert_eq!(ensemble.servers[2].mode(), None);
    }
    let is_rejection =
        |line: &str| line.contains("the ticket for zk/127.0.0.") && line.contains(" was rejected");
    wait("the ticket to be rejected", || ensemble.servers[2].log().lines().any(is_rejection));

    let line = format!("{};{}", ensemble.servers[2].line, ensemble.servers[2].address());
    let mut add = Command::new(quorate_binary());
    add.args(["zk", "reconfig", "--add", &line, "--servers", &ensemble.servers[0].address()]);
    succeeded("reconfig", &add.output().expect("run quorate"));
    ensemble.wait_serving();
}

#[test]
fn host_is_authorized_throughout_rolling_membership_change() {
    let Some(realm) = Realm::start(&SERVERS, "1h") else { return };
    let mut ensemble = ensemble(&realm, [Kind::Quorate; 3], &[]);
    let lines: Vec<String> = ensemble.servers.iter().map(|server| server.line.clone()).collect();
    let restart = |ensemble: &mut Ensemble, index: usize, listed: usize| {
        ensemble.servers[index].set_membership(&lines[..listed]);
        ensemble.servers[index].restart_as(Kind::Quorate);
    };
    restart(&mut ensemble, 0, 2);
    // Server 3 joins before it is in server 2's configuration.
    for (index, listed) in [(1, 2), (0, 3), (2, 3), (1, 3)] {
        restart(&mut ensemble, index, listed);
        ensemble.wait_serving();
    }

    // Both peers still announce the old membership to server 1.
    restart(&mut ensemble, 0, 2);
    ensemble.wait_serving();
    restart(&mut ensemble, 1, 2);
    ensemble.servers[2].kill();
    ensemble.wait_serving();
    for server in &ensemble.servers[..2] {
        let stored = server.dir.join("version-2/quorate.servers");
        wait("the old membership to be dropped", || {
            fs::read_to_string(&stored).is_ok_and(|stored| !stored.contains("server.3"))
        });
    }
    let before = ensemble.servers[0].log().len();
    ensemble.servers[2].spawn();
    wait("the removed server to be rejected", || {
        ensemble.servers[0].log()[before..]
            .contains("principal zk/127.0.0.3@HOME.TEST is not authorized")
    });
}

#[test]
fn unresponsive_kdc_does_not_delay_election_with_valid_tickets() {
    const TICKET_LIFETIME: Duration = Duration::from_secs(50);
    let Some(realm) = Realm::start(&SERVERS, &format!("{}s", TICKET_LIFETIME.as_secs())) else {
        return;
    };
    let mut ensemble = ensemble(&realm, [Kind::Quorate; 3], &[]);
    let lines: Vec<String> = ensemble.servers.iter().map(|server| server.line.clone()).collect();
    // With a shared principal, a ticket for one peer is valid for all of them.
    for server in &mut ensemble.servers {
        configure_jaas(&realm, server, SERVERS[0], &realm.section("QuorumLearner", SERVERS[0]));
        server.set_membership(
            &[&lines[..], &[format!("quorum.auth.kerberos.servicePrincipal={}", SERVERS[0])]]
                .concat(),
        );
    }
    ensemble.respawn_all();
    let fetched = Instant::now();
    wait("half of the ticket lifetime to elapse", || {
        fetched.elapsed() > TICKET_LIFETIME / 2 + Duration::from_secs(1)
    });
    realm.pause_kdc();
    let logged: Vec<usize> = ensemble.servers.iter().map(|server| server.log().len()).collect();
    let leader = ensemble.leader();
    ensemble.servers[leader].kill();
    ensemble.wait_serving();
    for (server, before) in ensemble.servers.iter().zip(logged) {
        assert!(!server.log()[before..].contains("waiting for the KDC"), "{}", server.log());
    }
}

/// Waits until all tickets that were issued before the call have expired.
fn wait_for_expiry(realm: &Realm) {
    let latest = realm.kinit(SERVERS[0]);
    wait("the tickets to expire", || realm.has_expired(&latest));
}

#[test]
fn election_needs_no_kdc_after_the_first_tickets_have_expired() {
    let Some(mut realm) = Realm::start(&SERVERS, "24s") else { return };
    let mut ensemble = ensemble(&realm, [Kind::Quorate; 3], &[]);
    ensemble.respawn_all();
    wait_for_expiry(&realm);

    realm.stop_kdc();
    let leader = ensemble.leader();
    ensemble.servers[leader].kill();
    ensemble.wait_serving();
    wait_for_line(&ensemble.servers, "failed to renew a Kerberos ticket");
}

#[test]
fn server_with_a_new_key_rejoins_before_the_tickets_for_its_old_key_expire() {
    let Some(realm) = Realm::start(&SERVERS, "1h") else { return };
    let mut ensemble = ensemble(&realm, [Kind::Quorate; 3], &[]);
    ensemble.respawn_all();

    ensemble.servers[0].kill();
    let keytab = realm.keytab(SERVERS[0]);
    fs::remove_file(&keytab).unwrap();
    realm.rotate_key(SERVERS[0], &keytab);
    ensemble.respawn_all();
    wait_for_line(&ensemble.servers[1..], "was rejected; see the peer's log");
}

#[test]
fn ensemble_survives_ticket_expiry_and_kdc_outage() {
    let Some(mut realm) = Realm::start(&SERVERS, "3s") else { return };
    let mut ensemble = ensemble(&realm, [Kind::Quorate; 3], &[]);
    ensemble.respawn_all();
    wait_for_expiry(&realm);
    let leader = ensemble.leader();
    ensemble.servers[leader].kill();
    ensemble.wait_serving();
    ensemble.respawn_all();

    realm.pause_kdc();
    let paused = Instant::now();
    wait("the last renewed tickets to expire", || paused.elapsed() > Duration::from_secs(4));
    let leader = ensemble.leader();
    ensemble.servers[leader].kill();
    wait_for_line(&ensemble.servers, "waiting for the KDC to issue a ticket for zk/127.0.0.");
    for server in ensemble.servers.iter().filter(|server| server.is_running()) {
        assert_eq!(
            server.four_letter_word("ruok").as_deref(),
            Some("imok"),
            "the server must not block on the KDC"
        );
    }
    realm.stop_kdc();
    wait_for_line(&ensemble.servers, "with its keytab: Cannot contact any KDC");
    realm.start_kdc();
    ensemble.wait_serving();
}

#[test]
fn check_reports_kerberos_misconfiguration() {
    let Some(mut realm) = Realm::start(&[SERVICE, SERVERS[0]], "1h") else { return };
    realm.stop_kdc();
    realm.write("myid", "1");
    let servers = "initLimit=5\nsyncLimit=5\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.2:3:4";
    let config = realm.write(
        "zoo.cfg",
        &format!("dataDir={}\n{servers}\n{}", realm.file(""), QUORUM_AUTH.join("\n")),
    );
    let check = |jaas: &str, libraries: Option<String>| {
        let mut check = Command::new(quorate_binary());
        check.args(["check", &config]).envs(realm.environment(
            "server",
            &(jaas.to_owned() + &realm.section("QuorumServer", SERVERS[0])),
        ));
        let output = check
            .envs(libraries.map(|dir| ("LD_LIBRARY_PATH", dir)))
            .output()
            .expect("run quorate");
        (
            output.status.code(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    };
    let server_section = |keytab: &str, principal: &str| {
        section("Server", &format!("useKeyTab=true keyTab=\"{keytab}\" principal=\"{principal}\""))
    };
    let valid = realm.section("Server", SERVICE) + &realm.section("QuorumLearner", SERVERS[0]);
    let cache = section(
        "QuorumLearner",
        &format!("useTicketCache=true ticketCache=\"{}\"", realm.file("no.tickets")),
    );
    for (jaas, code, expected) in [
        (valid.clone(), 0, "clients present tickets for zookeeper/localhost@HOME.TEST"),
        (
            valid.clone(),
            0,
            "this server authenticates as zk/127.0.0.1@HOME.TEST and requests tickets for \
             zk/127.0.0.2 (server.2)",
        ),
        (cache, 0, "cannot currently authenticate to peers: no valid ticket in"),
        (server_section(&realm.file("no.keytab"), SERVICE), 2, "no.keytab: No such file"),
        (
            server_section(&config, SERVICE),
            2,
            "zoo.cfg: invalid file format: create it with kadmin's ktadd",
        ),
        (
            server_section(&realm.keytab(SERVICE), "zk/other"),
            2,
            "has no key for zk/other@HOME.TEST: it contains keys only for \
             zookeeper/localhost@HOME.TEST",
        ),
    ] {
        let output = check(&jaas, None);
        assert!(output.0 == Some(code) && output.1.contains(expected), "{expected}: {output:?}");
    }
    realm.write("libgssapi_krb5.so.2", "");
    let output = check(&valid, Some(realm.file("")));
    assert!(
        output.0 == Some(2)
            && output.1.contains("server.jaas, line 2: Kerberos requires the MIT GSS-API library"),
        "{output:?}"
    );
    fs::remove_file(realm.file("krb5.conf")).expect("remove krb5.conf");
    let output = check(&valid, None);
    assert!(output.0 == Some(2) && output.1.contains("krb5.conf is not readable"), "{output:?}");
}

#[test]
fn login_works_with_another_key_version_no_replay_directory_and_no_krb5_conf() {
    let Some(realm) = client_realm() else { return };
    realm.set_key_version(SERVICE, "7");
    let mut ensemble =
        Ensemble::prepare(&[Kind::Quorate], &Setup { settings: &[PROVIDER], ..Setup::default() });
    let properties = format!(
        ".missing -Djava.security.krb5.realm=HOME.TEST -Djava.security.krb5.kdc={}",
        realm.kdc()
    );
    let mut environment = realm.environment("server", &realm.section("Server", SERVICE));
    for (name, value) in &mut environment {
        *value += if name == "KRB5RCACHEDIR" {
            "missing"
        } else if name.contains("PATH") {
            ""
        } else {
            &properties
        };
    }
    ensemble.servers[0].environment = environment;
    ensemble.respawn_all();
    let output = transcript(&realm, &ensemble, "kerberos");
    assert!(output.contains("bob@HOME.TEST"), "{output}");
    let log = ensemble.servers[0].log();
    assert!(!log.contains("test login failed") && log.contains("invalid ticket"), "{log}");
    let reference = transcript(&realm, &standalone(&realm, Kind::Java393, &[]), "kerberos");
    assert!(reference == output, "{}", differences(&reference, &output));
}

#[test]
fn check_reports_a_keytab_that_can_accept_no_login() {
    let Some(realm) = Realm::start(&[SERVICE], "1h") else { return };
    let config =
        realm.write("zoo.cfg", &format!("dataDir={}\nclientPort=0\n{PROVIDER}", realm.file("")));
    let check = || {
        let environment = realm.environment("server", &realm.section("Server", SERVICE));
        let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
            .args(["check", &config])
            .envs(environment)
            .output()
            .unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    realm.rotate_key(SERVICE, &realm.file("elsewhere.keytab"));
    wait("a warning about the outdated key", || check().contains("a test login failed"));
    let settings = fs::read_to_string(realm.file("krb5.conf")).unwrap();
    realm.write(
        "krb5.conf",
        &settings.replace("[libdefaults]", "  [LibDefaults]\npermitted_enctypes = aes256-cts"),
    );
    assert!(check().contains("which the Kerberos library does not permit"), "{}", check());
}

#[test]
fn status_probe_does_not_contact_the_kdc() {
    let Some(realm) = Realm::start(&[SERVICE], "1h") else { return };
    let port = crate::support::free_ports(1)[0];
    let script = realm.file("zkServer.sh");
    std::os::unix::fs::symlink(quorate_binary(), &script).unwrap();
    let config = realm
        .write("zoo.cfg", &format!("dataDir={}\nclientPort={port}\n{PROVIDER}", realm.file("")));
    let environment = realm.environment("server", &realm.section("Server", SERVICE));
    let output = Command::new(script).args(["status", &config]).envs(environment).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("Client port found"), "{output:?}");
    assert!(!fs::read_to_string(realm.file("kdc.log")).unwrap().contains("AS_REQ"));
}
