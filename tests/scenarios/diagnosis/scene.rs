//! A cluster under observation by its status command and its status page.

use crate::harness::{Cluster, Fault, Injected, Product, Spec};
use crate::support::{http_get, network, stderr_text};
use crate::tools::dev_page::view_at;
use serde_json::Value;
use std::time::{Duration, Instant};
use std::{fmt, thread};

/// Interval between observations. Faster polling would itself be a noisy client.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(120);
/// Number of observations that cover the members' measurement window.
const HEALTHY_OBSERVATIONS: usize = 20;

/// The prefix of the clients' keys, which only an administrator may see.
pub const PREFIX: &str = "/payroll";

pub struct Scene {
    pub cluster: Cluster,
    pub leader: usize,
    /// The member that a fault affects.
    pub victim: usize,
    /// The follower that is queried.
    endpoint: usize,
}

pub struct Observation {
    /// The output and exit code of `status --check`.
    pub status: String,
    exit_code: Option<i32>,
    page: Value,
}

impl Scene {
    /// Runs `incident` on a new cluster that reports no problem.
    pub fn run(product: Product, incident: fn(&mut Scene)) {
        let settings = &["admin.serverAddress=0.0.0.0", "tickTime=2000"];
        Spec { settings, has_shim: true, ..Spec::on_hosts(product) }.run(|cluster| {
            let leader = cluster.leader();
            let mut scene =
                Scene { cluster, leader, victim: (leader + 1) % 3, endpoint: (leader + 2) % 3 };
            scene.wait_until_healthy();
            incident(&mut scene);
        });
    }

    pub fn inject(&mut self, fault: Fault) -> Injected {
        fault.inject(&mut self.cluster, &[self.victim])
    }

    pub fn repair(&mut self, fault: Injected) {
        fault.repair(&mut self.cluster);
        self.wait_until_healthy();
    }

    pub fn victim_name(&self) -> String {
        self.cluster.name(self.victim)
    }

    fn page_url(&self) -> String {
        format!(
            "http://{}:{}",
            self.cluster.members.host(self.endpoint),
            self.cluster.product.select(2379, 8080)
        )
    }

    /// Waits until the command and the page report `kind`, and nothing else but `side_effects`. The
    /// command's text for the problem must contain `subject`.
    pub fn wait_for_cause(
        &self,
        kind: &str,
        subject: &str,
        exit_code: i32,
        side_effects: &[&str],
    ) -> Observation {
        let is_exact = |problems: &[(&str, &str)]| {
            problems.iter().any(|(found, _)| *found == kind)
                && problems.iter().all(|(found, _)| *found == kind || side_effects.contains(found))
        };
        let observation = self.wait_for(kind, |observation| {
            let problems = observation.status_problems();
            let has_subject =
                problems.iter().any(|(found, text)| *found == kind && text.contains(subject));
            has_subject && is_exact(&problems) && is_exact(&observation.page_problems())
        });
        assert_eq!(observation.exit_code, Some(exit_code), "{observation}");
        for path in ["/quorate/events", "/quorate/facts", "/quorate/status", "/quorate/journal"] {
            let public = http_get(&self.page_url(), path).expect("member responds");
            assert!(public.starts_with("HTTP/1.1 200"), "{path}: {public}");
            assert!(
                !public.contains(&PREFIX[1..]) && !public.contains(&network::client_ip()),
                "{path} reveals too much: {public}"
            );
        }
        observation
    }

    pub fn wait_until_healthy(&self) {
        self.wait_for("healthy", Observation::is_healthy);
    }

    pub fn assert_stays_healthy(&self) {
        for _ in 0..HEALTHY_OBSERVATIONS {
            let observation = self.observe();
            assert!(observation.is_healthy(), "false alarm:\n{observation}");
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn wait_for(&self, expected: &str, condition: impl Fn(&Observation) -> bool) -> Observation {
        let start = Instant::now();
        loop {
            let observation = self.observe();
            if condition(&observation) {
                println!(
                    "{expected} after {:.0?}: {:?}",
                    start.elapsed(),
                    observation.status_problems()
                );
                return observation;
            }
            assert!(start.elapsed() < TIMEOUT, "expected {expected}:\n{observation}");
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn observe(&self) -> Observation {
        let output = self.cluster.try_run(&[self.endpoint], "status --check");
        Observation {
            status: String::from_utf8_lossy(&output.stdout).into_owned() + &stderr_text(&output),
            exit_code: output.status.code(),
            page: view_at(&self.page_url()).unwrap_or_default(),
        }
    }
}

impl Observation {
    fn is_healthy(&self) -> bool {
        let headline = "Healthy. Tolerates 1 more failure.";
        self.exit_code == Some(0)
            && self.status.trim_end().ends_with(headline)
            && self.page["verdict"]["headline"] == headline
            && self.page_problems().is_empty()
    }

    /// The kinds and texts. Each text is followed by its section of the manual, which is named
    /// after the kind.
    fn status_problems(&self) -> Vec<(&str, &str)> {
        let pairs = self.status.lines().zip(self.status.lines().skip(1));
        pairs
            .filter_map(|(text, manual)| {
                Some((manual.split_once("docs/problems.md#")?.1, text.trim()))
            })
            .collect()
    }

    fn page_problems(&self) -> Vec<(&str, &str)> {
        let problems = self.page["verdict"]["problems"].as_array().into_iter().flatten();
        problems
            .map(|problem| {
                (
                    problem["kind"].as_str().expect("a kind"),
                    problem["text"].as_str().expect("a text"),
                )
            })
            .collect()
    }
}

impl fmt::Display for Observation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}exit code {:?}\npage: {}",
            self.status, self.exit_code, self.page["verdict"]
        )
    }
}
