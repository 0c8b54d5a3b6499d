//! Tests on trimmed journals of members that ran in separate network namespaces, so that the
//! kernel's TCP handled each fault.
//!
//! A file in `testdata/hosts` has one section per member. Release 4d11ca59 wrote the `legacy` ones.
//! A `deaf` leader lost its inbound packets, a `mute` one its outbound packets, and a `silent` one
//! both.

use super::*;

/// Returns the report up to its first heading, without the journal of the member `missing`.
fn summary(scenario: &str, missing: Option<&str>) -> String {
    let directory = tempfile::tempdir().unwrap();
    for section in
        fs::read_to_string(format!("testdata/hosts/{scenario}.txt")).unwrap().split("== ").skip(1)
    {
        let (member, journal) = section.split_once('\n').unwrap();
        if missing != Some(member) {
            fs::write(directory.path().join(format!("{member}.journal")), journal).unwrap();
        }
    }
    let report = build_report(&arguments(directory.path(), false)).unwrap();
    report.split("What ").next().unwrap().to_owned()
}

#[test]
fn cause_and_outage_match_the_fault() {
    for (scenario, cause, outage) in [
        ("etcd-silent", "lost in both directions", "223 ms"),
        ("etcd-deaf", "one direction: its inbound", "326 ms"),
        ("etcd-mute", "one direction: its outbound", "246 ms"),
        ("etcd-reboot", "lost power or rebooted", "226 ms"),
        ("etcd-proxy-kill", "process died", "28 ms"),
        ("etcd-reject-all", "reset or refused while its process kept running", "8 ms"),
        ("etcd-lease-trap", "partitioned from m3, m4 and m5:", "2.6 s"),
        ("zookeeper-silent", "lost in both directions", "241 ms"),
        ("zookeeper-deaf", "one direction: its inbound", "331 ms"),
        ("zookeeper-mute", "one direction: its outbound", "242 ms"),
        ("zookeeper-mute-briefly-three-times", "down briefly, lossy or slow", "275 ms"),
        ("zookeeper-constrained", "some or all of the links between them", "6.2 s"),
        ("zookeeper-silent-without-detector", "lost in both directions", "10.2 s"),
        ("legacy-etcd-deaf", "cannot tell whether packets were lost to it", "1.9 s"),
        ("legacy-etcd-loss", "down briefly, lossy or slow", "2.5 s"),
        ("legacy-etcd-proxy-kill", "process died", "1.3 s"),
        ("legacy-zookeeper-silent", "cannot tell whether packets were lost to it", "10.2 s"),
        ("legacy-zookeeper-blackout", "links between them appear to have failed", "15.6 s"),
        ("legacy-zookeeper-new-address", "cannot tell whether its process, its host", "10.0 s"),
    ] {
        let summary = summary(scenario, None);
        assert!(
            summary.contains(cause) && summary.contains(&format!("unavailable for {outage},")),
            "{scenario}: {summary}"
        );
    }
}

#[test]
fn missing_journal_of_the_leader_limits_the_claims() {
    for (scenario, leader, cause) in [
        ("etcd-silent", "m2", "cannot tell whether the host or the network"),
        ("etcd-deaf", "m2", "one direction: its inbound"),
        ("etcd-reject-all", "m1", "cannot tell whether its process exited"),
        ("legacy-etcd-proxy-kill", "m2", "cannot tell whether its process exited"),
        ("legacy-zookeeper-new-address", "m2", "cannot tell whether its process, its host"),
    ] {
        let summary = summary(scenario, Some(leader));
        assert!(
            summary.contains(cause) && summary.contains("unavailable for at least"),
            "{scenario}: {summary}"
        );
    }
}

#[test]
fn reset_after_a_reboot_does_not_date_the_outage() {
    let summary = summary("legacy-zookeeper-reboot", None);
    assert!(
        summary.contains("rebooted") && summary.contains("Unknown: how long writes"),
        "{summary}"
    );
}

#[test]
fn fault_without_a_leader_change_is_reported_first() {
    for (scenario, expected) in [
        ("etcd-chained", "partitioned from each other"),
        ("etcd-flap", "flapping"),
        ("zookeeper-flap-without-detector", "Writes were unavailable for 2.5 s"),
    ] {
        let summary = summary(scenario, None);
        assert!(
            summary.contains("The leader did not change") && summary.contains(expected),
            "{scenario}: {summary}"
        );
        assert!(!summary.contains("Why: "), "{scenario}: {summary}");
    }
}

#[test]
fn exit_after_a_transfer_is_no_separate_fault() {
    let summary = summary("etcd-sigterm", None);
    assert!(summary.starts_with("Why: m3 was shut down and transferred leadership"), "{summary}");
}
