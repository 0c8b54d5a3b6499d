//! Logs what the uploader does, and why it fails.

use crate::format_duration;
use archivist::{Event, Failure, Origin, Product};
use std::mem::{Discriminant, discriminant};
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Interval at which a lasting failure is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Reporter {
    archive: String,
    product: Product,
    process: u64,
    logged: Option<(Discriminant<Failure>, Instant)>,
}

impl Reporter {
    pub(super) fn new(archive: String, product: Product, process: u64) -> Reporter {
        Reporter { archive, product, process, logged: None }
    }

    pub(super) fn log_event(&self, event: Event) {
        let describe = |moment| self.product.describe(moment);
        let duration = |millis| format_duration(Duration::from_millis(millis));
        match event {
            Event::TookLease => info!("this member uploads the backup"),
            Event::BeganTimeline { number: timeline, origin, at } => {
                let from = describe(at);
                match origin {
                    Origin::Start | Origin::Upgrade => {
                        info!(timeline, from, "the backup has started its archive")
                    }
                    Origin::Gap => warn!(
                        timeline,
                        from,
                        "the backup continues on a new timeline, because the log has moved on"
                    ),
                    Origin::Recovery => {
                        warn!(
                            timeline,
                            from,
                            "the backup continues on a new timeline, because the cluster has \
                             another history"
                        );
                    }
                }
            }
            Event::Shrank { to } => warn!(
                end = describe(to),
                "the backup's archive has shrunk; uploading the lost writes again"
            ),
            Event::Lost(missing) => warn!("the backup's archive is damaged: {missing}"),
            Event::Expired { oldest, retention_ms } => {
                info!(
                    retention = duration(retention_ms),
                    "the backup's points before {} have expired",
                    describe(oldest)
                );
            }
            Event::KeepsRetention { retention_ms } => warn!(
                "the backup keeps a retention of {}, which is longer than this member's. Once all \
                 members have the shorter one, it applies after that time, or after `quorate \
                 backup prune`",
                duration(retention_ms)
            ),
        }
    }

    pub(super) fn log_failure(&mut self, failure: Option<&Failure>) {
        let Some(failure) = failure else {
            if self.logged.take().is_some() {
                info!("the backup works again");
            }
            return;
        };
        if self
            .logged
            .is_some_and(|(kind, at)| kind == discriminant(failure) && at.elapsed() < LOG_INTERVAL)
        {
            return;
        }
        self.logged = Some((discriminant(failure), Instant::now()));

        let mut error = failure.to_string();
        if failure.needs_adoption() {
            let command = format!(
                "quorate backup adopt {} --member {:x}",
                cli::text::shell_word(&self.archive),
                self.process
            );
            error +=
                &format!(". To let this cluster continue the archive as it is, run `{command}`");
        }
        warn!(archive = self.archive, error, "the backup failed; retrying");
    }
}
