//! The kazoo and Curator clients.
//!
//! Each library runs in one program for all rounds. The program takes the servers as arguments,
//! reads commands, and prints `ok` after each. Servers are numbered from 0, and times are
//! microseconds of the system's monotonic clock.
//!
//! ```text
//!   start ROUND SURGE FOCUS   see `Workload::start`
//!   pipeline
//!   finish                    prints   write CLIENT KEY START END ZXID
//!                                      hold LOCK START END
//!                                      stored KEY…
//!                                      misordered EVIDENCE…
//!                                      harm OUTCOME SERVER|any CLIENT…
//! ```

use super::Workload;
use crate::harness::history::{History, Hold, Operation};
use crate::harness::process::Program;
use crate::harness::report::Outcome;
use crate::harness::{Cluster, Surge};
use crate::support::zookeeper::{java, python};

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/harness/workload/recipes");

pub struct Recipes {
    programs: [Program; 2],
    surge: Surge,
}

impl Recipes {
    pub fn new(cluster: &Cluster) -> Recipes {
        let commands = [
            python(&format!("{PROGRAMS}/clients.py"), &[]),
            java("curator-5.7.1", &[], &format!("{PROGRAMS}/Clients.java")),
        ];
        Recipes {
            programs: commands.map(|mut command| Program::spawn(command.args(&cluster.addresses))),
            surge: Surge::Light,
        }
    }
}

impl Workload for Recipes {
    fn start(&mut self, _cluster: &Cluster, round: usize, surge: Surge, focus: usize) {
        self.surge = surge;
        Program::command_all(&mut self.programs, &format!("start {round} {surge:?} {focus}"));
    }

    fn on_fault(&mut self) {
        if self.surge == Surge::Pipelines {
            Program::command_all(&mut self.programs, "pipeline");
        }
    }

    fn finish(&mut self) -> History {
        let mut history = History::default();
        Program::command_all(&mut self.programs, "finish")
            .lines()
            .for_each(|line| record(&mut history, line));
        assert_eq!(history.stored.len(), 3, "the keys of every server");
        history
    }
}

fn record(history: &mut History, line: &str) {
    let number =
        |word: &str| word.parse::<u64>().unwrap_or_else(|_| panic!("invalid number in {line:?}"));
    match line.split_whitespace().collect::<Vec<_>>().as_slice() {
        ["write", client, key, start, end, zxid] => {
            history.created.push(key.to_string());
            history.operations.push(Operation {
                client: number(client) as usize,
                is_write: true,
                start: number(start),
                end: number(end),
                version: number(zxid),
            });
        }
        ["hold", lock, start, end] => history.holds.push(Hold {
            lock: lock.to_string(),
            start: number(start),
            end: number(end),
        }),
        ["stored", keys @ ..] => {
            history.stored.push(keys.iter().map(|key| key.to_string()).collect())
        }
        ["misordered", evidence @ ..] => {
            history.violation(Outcome::OrderViolation, evidence.join(" "))
        }
        ["harm", outcome, server, client @ ..] => {
            history.harm(Outcome::parse(outcome), &client.join(" "), server.parse().ok())
        }
        _ => panic!("unexpected output of the clients: {line:?}"),
    }
}
