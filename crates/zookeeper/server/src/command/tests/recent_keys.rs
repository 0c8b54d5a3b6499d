//! Keys and syntax that ZooKeeper 3.9.7 and 3.10 added.

use super::{ConfigDir, THREE_SERVERS};
use std::time::Duration;

#[test]
fn purge_interval_takes_a_unit() {
    let read = |value: &str| {
        ConfigDir::new(None).read(&format!("clientPort=0\nautopurge.purgeInterval={value}"))
    };
    for (value, seconds, warnings) in
        [("30m", Some(1800), 0), ("0s", None, 0), ("-1", None, 0), ("5ms", Some(1), 1)]
    {
        let (config, found) = read(value).unwrap();
        assert_eq!(
            (config.purge_interval, found.len()),
            (seconds.map(Duration::from_secs), warnings),
            "{value}"
        );
    }
    assert!(
        read("1w").unwrap_err().contains("autopurge.purgeInterval=1w must be a number of hours")
    );
}

#[test]
fn multi_read_limits_reach_the_tree() {
    for (lines, expected) in [
        ("", (1000, 64 << 20)),
        ("multiRead.maxOps=0\nmultiRead.maxResponseBytes=5", (usize::MAX, 5)),
    ] {
        let (config, warnings) =
            ConfigDir::new(None).read(&format!("clientPort=0\n{lines}")).unwrap();
        let limits = crate::assemble::tree_settings(&config).multi_read;
        assert_eq!(((limits.ops, limits.response_bytes), warnings), (expected, Vec::new()));
    }
}

#[test]
fn secure_port_in_the_own_line_is_checked_like_the_key() {
    let tls_only = THREE_SERVERS
        .replace("clientPort=2181\n", "")
        .replace("127.0.0.1:2888:3888", "127.0.0.1:2888:3888;;2281");
    let read =
        |more: &str| ConfigDir::new(Some("1")).read(&format!("{tls_only}\n{more}")).unwrap_err();
    assert!(
        read("")
            .starts_with("zoo.cfg, line 4: secureClientPort=2281 requires ssl.keyStore.location"),
        "{}",
        read("")
    );
    assert!(read("secureClientPort=2282").contains("secureClientPort=2282 conflicts with"));
}
