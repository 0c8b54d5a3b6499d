//! The same operations, errors included, against Java ZooKeeper 3.9.3 and Quorate: every field of every answer is equal.
//!
//! What is asked is in `tests/zookeeper/kazoo/topic_*.py`, a topic a file; nothing is known here of what Java answers.

use crate::support::zookeeper::{Ensemble, Kind, peers, run_python};

/// The last is for one server alone: to a write that is cut short, a Java follower never gives an answer.
const TOPICS: [&str; 9] = ["nodes", "multi", "acl", "watches", "sessions", "quotas", "words", "nulls", "frames"];

fn topics(servers: usize) -> &'static [&'static str] {
    if servers == 1 { &TOPICS } else { &TOPICS[..TOPICS.len() - 1] }
}

fn transcripts(kind: Kind, servers: usize) -> Vec<String> {
    let ensemble = Ensemble::start(&vec![kind; servers]);
    // The followers first, the leader last: most requests are forwarded, and sessions move to the leader.
    let mut addresses: Vec<String> = ensemble.servers.iter().map(|server| server.address()).collect();
    if servers > 1 {
        addresses.rotate_left(ensemble.leader() + 1);
    }
    let ask = |topic: &&str| {
        let arguments: Vec<&str> = std::iter::once(*topic).chain(addresses.iter().map(String::as_str)).collect();
        run_python("differential.py", &arguments)
    };
    topics(servers).iter().map(ask).collect()
}

/// The lines that differ, in the order of both.
pub fn differences(theirs: &str, ours: &str) -> String {
    let (theirs, ours): (Vec<&str>, Vec<&str>) = (theirs.lines().collect(), ours.lines().collect());
    // common[i][j]: how many lines the two share from lines i and j on.
    let mut common = vec![vec![0_u32; ours.len() + 1]; theirs.len() + 1];
    for i in (0..theirs.len()).rev() {
        for j in (0..ours.len()).rev() {
            let skipped = common[i + 1][j].max(common[i][j + 1]);
            common[i][j] = if theirs[i] == ours[j] { common[i + 1][j + 1] + 1 } else { skipped };
        }
    }
    let (mut i, mut j, mut shown) = (0, 0, String::new());
    while i < theirs.len() || j < ours.len() {
        if i < theirs.len() && j < ours.len() && theirs[i] == ours[j] {
            (i, j) = (i + 1, j + 1);
        } else if j == ours.len() || i < theirs.len() && common[i + 1][j] >= common[i][j + 1] {
            shown.push_str(&format!("  Java     {}\n", theirs[i]));
            i += 1;
        } else {
            shown.push_str(&format!("  Quorate  {}\n", ours[j]));
            j += 1;
        }
    }
    shown
}

fn compare(servers: usize) {
    if !peers() {
        return;
    }
    let theirs = transcripts(Kind::Java393, servers);
    let ours = transcripts(Kind::Quorate, servers);
    let mut all = String::new();
    for ((topic, theirs), ours) in topics(servers).iter().zip(&theirs).zip(&ours) {
        let different = differences(theirs, ours);
        if !different.is_empty() {
            all.push_str(&format!("{topic} ({servers} servers):\n{different}"));
        }
    }
    assert!(all.is_empty(), "{all}");
}

#[test]
fn one_server_answers_as_java_does() {
    compare(1);
}

#[test]
fn three_servers_answer_as_java_does() {
    compare(3);
}

/// What is compared must not depend on the moment: Java says the same twice.
#[test]
#[ignore = "about the list of operations and not about Quorate: to be run when it grows"]
fn java_answers_as_java_does() {
    if !peers() {
        return;
    }
    for servers in [1, 3] {
        let (once, twice) = (transcripts(Kind::Java393, servers), transcripts(Kind::Java393, servers));
        for ((topic, once), twice) in topics(servers).iter().zip(&once).zip(&twice) {
            assert!(once == twice, "{topic} ({servers} servers):\n{}", differences(once, twice));
        }
    }
}
