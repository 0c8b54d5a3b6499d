//! Runs the same valid and invalid operations against Java ZooKeeper 3.9.3 and Quorate, and
//! compares every field of every reply.
//!
//! The requests are in `tests/zookeeper/kazoo/topic_*.py`, one topic per file. No expected replies
//! are hard-coded.

use crate::support::zookeeper::{Ensemble, Kind, Setup, peers, run_python};

/// The last topic runs only against a standalone server, because a Java follower never replies to a
/// truncated write.
const TOPICS: [&str; 9] =
    ["nodes", "multi", "acl", "watches", "sessions", "quotas", "words", "nulls", "frames"];

fn topics(servers: usize) -> &'static [&'static str] {
    if servers == 1 { &TOPICS } else { &TOPICS[..TOPICS.len() - 1] }
}

fn transcripts(kind: Kind, servers: usize) -> Vec<String> {
    // By default, the leader deletes expired TTL nodes after a minute, which would shift the zxids
    // of a slow run.
    let flag = "-Dznode.container.checkIntervalMs=3600000";
    let setup = Setup {
        environment: &[("JAVA_TOOL_OPTIONS", flag), ("JVMFLAGS", flag)],
        ..Setup::default()
    };
    let ensemble = Ensemble::start_with(&vec![kind; servers], &setup);
    // Put the leader last, so that most requests are forwarded and sessions move to the leader.
    let mut addresses: Vec<String> =
        ensemble.servers.iter().map(|server| server.address()).collect();
    if servers > 1 {
        addresses.rotate_left(ensemble.leader() + 1);
    }
    let run_topic = |topic: &&str| {
        let arguments: Vec<&str> =
            std::iter::once(*topic).chain(addresses.iter().map(String::as_str)).collect();
        run_python("differential.py", &arguments)
    };
    topics(servers).iter().map(run_topic).collect()
}

/// Returns a line diff of two transcripts.
pub fn differences(theirs: &str, ours: &str) -> String {
    let theirs: Vec<&str> = theirs.lines().collect();
    let ours: Vec<&str> = ours.lines().collect();
    // `common[i][j]` is the length of the longest common subsequence of `theirs[i..]` and
    // `ours[j..]`.
    let mut common = vec![vec![0_u32; ours.len() + 1]; theirs.len() + 1];
    for i in (0..theirs.len()).rev() {
        for j in (0..ours.len()).rev() {
            let skipped = common[i + 1][j].max(common[i][j + 1]);
            common[i][j] = if theirs[i] == ours[j] { common[i + 1][j + 1] + 1 } else { skipped };
        }
    }
    let mut i = 0;
    let mut j = 0;
    let mut diff = String::new();
    while i < theirs.len() || j < ours.len() {
        if i < theirs.len() && j < ours.len() && theirs[i] == ours[j] {
            i += 1;
            j += 1;
        } else if j == ours.len() || i < theirs.len() && common[i + 1][j] >= common[i][j + 1] {
            diff.push_str(&format!("  Java     {}\n", theirs[i]));
            i += 1;
        } else {
            diff.push_str(&format!("  Quorate  {}\n", ours[j]));
            j += 1;
        }
    }
    diff
}

fn compare(servers: usize) {
    if !peers() {
        return;
    }
    let theirs = transcripts(Kind::Java393, servers);
    let ours = transcripts(Kind::Quorate, servers);
    let mut all = String::new();
    for ((topic, theirs), ours) in topics(servers).iter().zip(&theirs).zip(&ours) {
        let diff = differences(theirs, ours);
        if !diff.is_empty() {
            all.push_str(&format!("{topic} ({servers} servers):\n{diff}"));
        }
    }
    assert!(all.is_empty(), "{all}");
}

#[test]
fn standalone_replies_match_java() {
    compare(1);
}

#[test]
fn ensemble_replies_match_java() {
    compare(3);
}

#[test]
#[ignore = "validates the test operations, not Quorate: run after adding any"]
fn java_transcripts_are_deterministic() {
    if !peers() {
        return;
    }
    for servers in [1, 3] {
        let first = transcripts(Kind::Java393, servers);
        let second = transcripts(Kind::Java393, servers);
        for ((topic, first), second) in topics(servers).iter().zip(&first).zip(&second) {
            assert!(
                first == second,
                "{topic} ({servers} servers):\n{}",
                differences(first, second)
            );
        }
    }
}
