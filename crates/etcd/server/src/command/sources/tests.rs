use super::*;

fn parse(line: &str, environment: &[(&str, &str)]) -> Result<FlagValues, ConfigError> {
    let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let environment =
        environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    match read(&arguments, environment)? {
        CommandLine::Member(values) => Ok(values),
        other => panic!("expected CommandLine::Member, got {other:?}"),
    }
}

fn parse_error(line: &str, environment: &[(&str, &str)]) -> String {
    parse(line, environment).expect_err("the configuration must be rejected").to_string()
}

#[test]
fn accepts_go_flag_syntax() {
    for line in [
        "-name m1",
        "--name m1",
        "-name=m1",
        "--name=m1",
        "--pre-vote --name m1",
        "--name m2 --name m1",
    ] {
        assert_eq!(parse(line, &[]).expect("valid").text("name"), "m1", "{line}");
    }
    assert!(!parse("--pre-vote=false", &[]).expect("valid").bool("pre-vote"));
    assert!(!parse("--pre-vote=F", &[]).expect("valid").bool("pre-vote"));
    // A boolean flag does not consume the next argument.
    assert_eq!(parse_error("--pre-vote false", &[]), "'false' is not a valid flag");
    assert!(matches!(read(&["-h".to_owned()], std::iter::empty()), Ok(CommandLine::Help)));
    assert!(matches!(
        read(&["--version".to_owned()], std::iter::empty()),
        Ok(CommandLine::Version)
    ));
}

#[test]
fn flag_overrides_env_var_which_overrides_default() {
    let environment = [
        ("ETCD_NAME", "from-environment"),
        ("ETCD_ELECTION_TIMEOUT", "2000"),
        ("ETCD_DATA_DIR", ""),
    ];
    let values = parse("--name m1", &environment).expect("valid");
    assert_eq!(
        (
            values.text("name"),
            values.number("election-timeout"),
            values.number("heartbeat-interval")
        ),
        ("m1", 2000, 100)
    );
    assert!(values.warnings[0].contains("ETCD_NAME is ignored"), "{:?}", values.warnings);
    assert!(!values.is_set("data-dir"), "an empty variable counts as unset");
}

#[test]
fn unknown_flag_fails_with_a_suggestion() {
    assert_eq!(
        parse_error("--nmae m1", &[]),
        "flag provided but not defined: -nmae; did you mean --name?"
    );
    assert_eq!(parse_error("--frobnicate", &[]), "flag provided but not defined: -frobnicate");
    assert_eq!(parse("--frobnicate", &[]).expect_err("unknown").exit_code(), 2);
}

#[test]
fn an_unknown_variable_only_warns() {
    assert_eq!(
        parse("", &[("ETCD_VERSION", "3.5.16")]).expect("ETCD_VERSION is ignored").warnings,
        Vec::<String>::new()
    );
    let values =
        parse("", &[("ETCD_SERVICE_HOST", "10.0.0.1"), ("ETCD_NMAE", "m1"), ("PATH", "/bin")])
            .expect("valid");
    assert_eq!(values.warnings.len(), 2, "{:?}", values.warnings);
    assert!(values.warnings[0].contains("did you mean ETCD_NAME?"));
}

#[test]
fn invalid_value_error_names_key_and_expected_form() {
    for (line, environment, message) in [
        (
            "--heartbeat-interval x",
            [("A", "")],
            "invalid value \"x\" for flag -heartbeat-interval: expected an integer from 0 to \
             4294967295",
        ),
        (
            "--initial-cluster-state old",
            [("A", "")],
            "invalid value \"old\" for flag -initial-cluster-state: expected new or existing",
        ),
        (
            "",
            [("ETCD_PRE_VOTE", "maybe")],
            "invalid value \"maybe\" for ETCD_PRE_VOTE: expected true or false",
        ),
        ("--name", [("A", "")], "flag needs an argument: -name"),
        ("member", [("A", "")], "'member' is not a valid flag"),
    ] {
        assert_eq!(parse_error(line, &environment), message);
    }
}

#[test]
fn unsafe_unsupported_flags_are_rejected() {
    assert!(
        parse_error("--proxy on", &[]).contains("is not supported and cannot be safely ignored")
    );
    assert!(parse_error("", &[("ETCD_PROXY", "on")]).starts_with("ETCD_PROXY is not supported"));
}

#[test]
fn harmless_unsupported_flags_warn_once() {
    let values =
        parse("--enable-pprof --backend-batch-limit 8589934592 --logger=zap", &[]).expect("valid");
    assert_eq!(values.warnings.len(), 2, "{:?}", values.warnings);
    assert!(values.warnings.iter().all(|warning| warning.contains("has no effect: ")));
}

#[test]
fn disabled_values_cause_no_error_or_warning() {
    let line = "--client-cert-auth=false --auth-token=simple --host-whitelist=* --cors= --proxy=off \
         --quota-backend-bytes=0 --auto-compaction-retention=0 --wal-dir= --unsafe-no-fsync=false \
         --experimental-initial-corrupt-check=false";
    let values = parse(line, &[]).expect("valid");
    assert_eq!(values.warnings, Vec::<String>::new());
}

#[test]
fn file_accepts_yaml_booleans_duplicates_and_other_encodings() {
    for (word, expected) in
        [("yes", true), ("On", true), ("no", false), ("off", false), ("TRUE", true)]
    {
        let (_file, path) =
            file(&format!("name: m1\nexperimental-initial-corrupt-check: {word}\n"));
        assert_eq!(
            parse(&format!("--config-file {path}"), &[])
                .expect(word)
                .bool("experimental-initial-corrupt-check"),
            expected
        );
    }
    let (_file, path) = file(
        "name: a\nclient-transport-security: {cert-file: a}\nname: b\nclient-transport-security: \
         {cert-file: b}\n",
    );
    let duplicated =
        parse(&format!("--config-file {path}"), &[]).expect("duplicate keys are allowed");
    assert_eq!((duplicated.text("name"), duplicated.text("cert-file")), ("b", "b"));
    let (saved, path) = file("");
    let text: Vec<u8> = "\u{feff}name: m1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(saved.path(), text).expect("write file");
    assert_eq!(parse(&format!("--config-file {path}"), &[]).expect("UTF-16").text("name"), "m1");
    // Invalid UTF-8 is accepted in a comment, but not in a value.
    std::fs::write(saved.path(), b"name: m1 # f\xfcr alle\n").expect("write file");
    assert_eq!(
        parse(&format!("--config-file {path}"), &[])
            .expect("comments may contain invalid UTF-8")
            .text("name"),
        "m1"
    );
    std::fs::write(saved.path(), b"name: m\xfc\n").expect("write file");
    assert!(parse_error(&format!("--config-file {path}"), &[]).contains("UTF-8"));
}

/// Writes `text` to a temporary file. Returns the guard that deletes the file, and its path.
fn file(text: &str) -> (tempfile::NamedTempFile, String) {
    let file = tempfile::NamedTempFile::new().expect("create temp file");
    std::fs::write(file.path(), text).expect("write file");
    let path = file.path().to_str().expect("UTF-8 path").to_owned();
    (file, path)
}

#[test]
fn leader_priority_is_range_checked_in_every_source() {
    for (text, expected) in
        [("0", Some(0)), ("100", Some(100)), ("101", None), ("-1", None), ("high", None)]
    {
        let (_file, path) = file(&format!("leader-priority: {text}\n"));
        for values in [
            parse(&format!("--leader-priority={text}"), &[]),
            parse("", &[("ETCD_LEADER_PRIORITY", text)]),
            parse(&format!("--config-file {path}"), &[]),
        ] {
            assert_eq!(
                values.ok().map(|values| values.number("leader-priority")),
                expected,
                "{text}"
            );
        }
    }
}

#[test]
fn file_overrides_flags_and_env_vars() {
    let (_file, path) =
        file("name: 'm1'\nheartbeat-interval: 50\ndata-dir:\nlog-outputs: [stderr, /tmp/x.log]\n");
    let values = parse(
        &format!("--config-file {path} --name m2 --election-timeout 3000"),
        &[("ETCD_SNAPSHOT_COUNT", "7")],
    )
    .expect("valid");
    assert_eq!(
        (values.text("name"), values.number("heartbeat-interval"), values.text("data-dir")),
        ("m1", 50, "")
    );
    assert_eq!(
        (values.number("election-timeout"), values.number("snapshot-count")),
        (1000, 100_000)
    );
    assert_eq!(values.list("log-outputs"), ["stderr", "/tmp/x.log"]);
    assert!(
        values.warnings[0].contains("are ignored, because the configuration file"),
        "{:?}",
        values.warnings
    );
    let rebootstrap = parse(&format!("--config-file {path} --found-anew"), &[]).expect("valid");
    assert!(
        rebootstrap.bool("found-anew") && rebootstrap.warnings.is_empty(),
        "{:?}",
        rebootstrap.warnings
    );
    let from_environment = parse("", &[("ETCD_CONFIG_FILE", &path)]).expect("valid");
    assert_eq!(from_environment.text("name"), "m1");
}

#[test]
fn ignored_quorate_flags_are_named_with_their_keys() {
    let (_file, path) = file("name: m1\n");
    let arguments = format!("--config-file {path} --name m2 --backup-url /backup");
    let values =
        parse(&arguments, &[("ETCD_DISCOVERY_AUTH_TOKEN", "secret"), ("ETCD_FOUND_ANEW", "true")])
            .expect("valid");

    let mut named = values.warnings[1..].to_vec();
    named.sort();
    assert_eq!(
        named,
        [
            "--backup-url is ignored: only the key backup-url in the configuration file has an \
             effect",
            "ETCD_DISCOVERY_AUTH_TOKEN is ignored: only the key discovery-config.client.auth.token \
             in the configuration file has an effect",
            "ETCD_FOUND_ANEW is ignored: only the flag --found-anew has an effect",
        ]
    );
}

#[test]
fn file_sections_and_durations_match_etcd() {
    let (_file, path) = file(
        "client-transport-security:\n  cert-file: a.pem\n  allowed-cn: [root, backup]\n\
         peer-transport-security:\n  cert-file:\n  client-cert-auth: false\n\
         grpc-keepalive-timeout: 5000000000\n",
    );
    let values =
        parse(&format!("--config-file {path}"), &[]).expect("an empty cert-file counts as unset");
    assert_eq!((values.text("cert-file"), values.text("peer-cert-file")), ("a.pem", ""));
    assert_eq!(values.list("client-cert-allowed-cn"), ["root", "backup"]);
    assert_eq!(values.duration("grpc-keepalive-timeout"), Duration::from_secs(5));
}

fn parse_file(text: &str) -> Result<FlagValues, ConfigError> {
    let (_file, path) = file(text);
    parse(&format!("--config-file {path}"), &[])
}

#[test]
fn ineffective_parts_of_a_file_only_warn() {
    for (text, expected) in [
        ("heartbeat-intervall: 100", "has no effect; did you mean heartbeat-interval?"),
        ("ETCD_DATA_DIR: /d", "did you mean data-dir?"),
        ("debug: false", "unknown key \"debug\""),
        (
            "peer-transport-security: {ca-file: }",
            "did you mean peer-transport-security.trusted-ca-file?",
        ),
        ("client-transport-security: {skip-client-san-verification: true}", "has no effect"),
        (
            "peer-transport-security: {peer-client-cert-auth: true, trusted-ca-file: a}",
            "trusted-ca-file already implies it",
        ),
        (
            "client-transport-security: {ca-file: a, trusted-ca-file: a}",
            "trusted-ca-file already implies it",
        ),
        ("proxy-dial-timeout: soon", "the key has no effect"),
        ("---\nname: m2", "after the first YAML document"),
    ] {
        let values =
            parse_file(&format!("name: m1\nproxy: false\ndiscovery-config: {{}}\n{text}\n"))
                .expect(text);
        assert_eq!(values.text("name"), "m1");
        assert!(
            matches!(&values.warnings[..], [warning] if warning.contains(expected)),
            "{text}: {:?}",
            values.warnings
        );
    }
}

#[test]
fn security_settings_that_a_file_would_drop_are_errors() {
    for (text, expected) in [
        ("cert-file: a.pem", "SECURITY setting; did you mean client-transport-security.cert-file?"),
        (
            "peer-transport-security: {ca-file: a}",
            "SECURITY setting; did you mean peer-transport-security.trusted-ca-file?",
        ),
        ("peer-transport-security: {ca-file: a, trusted-ca-file: b}", "SECURITY setting"),
        ("peer-transport-security: {peer-client-cert-auth: true}", "SECURITY setting"),
        (
            "peer-transport-securty: {auto-tls: true}",
            "SECURITY setting; did you mean peer-transport-security?",
        ),
        (
            "name: m1\n---\nclient-transport-security:\n  auto-tls: true",
            "follows the first YAML document",
        ),
    ] {
        let message = parse_file(text).expect_err(text).to_string();
        assert!(message.contains(expected), "{text}: {message}");
    }

    let (_file, path) = file("peer-transport-security: {auto-tls: true}\n");
    assert!(
        parse_error(&format!("--config-file {path} --client-cert-auth"), &[])
            .contains("client-transport-security.client-cert-auth")
    );
    assert!(
        parse_error(&format!("--config-file {path}"), &[("ETCD_AUTO_TLS", "true")])
            .contains("remove ETCD_AUTO_TLS")
    );
    parse(&format!("--config-file {path} --peer-auto-tls"), &[("ETCD_AUTO_TLS", "false")])
        .expect("the file drops nothing");
}

#[test]
fn restrictions_that_etcd_honors_are_never_dropped() {
    let values = parse_file(
        "Client-Transport-Security: &tls {client-cert-auth: true, cert-file: a, allowed-cn: ['A, \
         Inc.']}\npeer-transport-security: {<<: *tls, cert-file: b}\nclienttlsinfo: {crlfile: \
         r.pem}\n",
    )
    .unwrap();
    assert!(values.bool("client-cert-auth") && values.bool("peer-client-cert-auth"));
    assert_eq!((values.text("peer-cert-file"), values.text("client-crl-file")), ("b", "r.pem"));
    assert_eq!(values.list("peer-cert-allowed-cn"), ["A, Inc."]);
    for text in
        ["PeerTLSInfo: {AllowedCN: a}", "peer-transport-security: [auto-tls: true]", "proxy: 'on'"]
    {
        assert!(parse_file(text).is_err(), "{text}");
    }
}

#[test]
fn repeated_flags_combine_as_in_etcd() {
    let values = parse(
        "--feature-gates=A=1 --force --feature-gates=B=0 --cipher-suites=a --cipher-suites=b -v 2",
        &[],
    )
    .unwrap();
    assert_eq!(values.list("feature-gates"), ["A=1", "B=0"]);
    assert_eq!(values.list("cipher-suites"), ["b"]);
    for (last, count) in [("", 2), ("http://a:1", 2), ("http://c:1", 1), ("unix:/run/etcd", 1)] {
        let values = parse(
            &format!("--listen-peer-urls=http://a:1,http://b:1 --listen-peer-urls={last}"),
            &[],
        )
        .unwrap();
        assert_eq!(values.urls("listen-peer-urls").len(), count, "{last}");
    }
}

#[test]
fn file_errors_name_the_key() {
    let (_file, path) = file("election-timeout: soon\n");
    let message = parse_error(&format!("--config-file {path}"), &[]);
    assert_eq!(
        message,
        "invalid value \"soon\" for key election-timeout: expected an integer from 0 to 4294967295"
    );
    assert!(
        parse_error("--config-file /nowhere.yml", &[])
            .contains("cannot use the configuration file /nowhere.yml")
    );
}

#[test]
fn file_needs_no_more_whitespace_than_in_etcd() {
    let text = "# für\nname:\tm1\ndata-dir: 'é:\ta#'#comment\ninitial-cluster: \"a\\\",\nb\"\n\
                peer-transport-security:\n  allowed-cn: [\na,\n  b\n]\n  auto-tls: true\n";
    let values = parse_file(text).unwrap();
    assert_eq!(
        ["name", "data-dir", "initial-cluster"].map(|flag| values.text(flag)),
        ["m1", "é:\ta#", "a\", b"]
    );
    assert!(values.list("peer-cert-allowed-cn") == ["a", "b"] && values.bool("peer-auto-tls"));
    for unclosed in ["name: 'm1\ndata-dir: d\n", "log-outputs: [stderr\nname: m1\n"] {
        assert!(parse_file(unclosed).is_err(), "{unclosed}");
    }
}

#[test]
fn file_syntax_errors_name_the_offending_character() {
    for (text, expected) in [
        ("name:\u{a0}m1\ndata-dir: d\n", "line 1 has a no-break space"),
        ("# a\u{a0}b\nname:\u{a0}m1\n", "line 2 has a no-break space"),
        ("# für\npeer-transport-security:\n\tauto-tls: true\n", "replace the tab in line 3"),
        ("```yaml\nname: m1\n```\n", "remove the ` in line 1"),
    ] {
        let message = parse_file(text).expect_err(text).to_string();
        assert!(message.contains(expected), "{text}: {message}");
    }
}

#[test]
fn only_quotes_keep_a_leading_zero() {
    let values =
        parse_file("name: 01\ndata-dir: '01'\nwal-dir: \"01\"\nheartbeat-interval: 090\n").unwrap();
    assert_eq!(["name", "data-dir", "wal-dir"].map(|key| values.text(key)), ["1", "01", "01"]);
    assert_eq!(values.number("heartbeat-interval"), 90);
}

#[test]
fn first_merged_mapping_wins() {
    let values = parse_file("<<: [{name: a}, {name: b, data-dir: d}]\n").unwrap();
    assert_eq!((values.text("name"), values.text("data-dir")), ("a", "d"));
}
