//! This member's space by prefix and load by client, for `quorate top` and the verdict.

use super::handle::ReplicaHandle;
use super::quota::Quota;
use super::status::SharedStatus;
use super::views::{BorrowedView, PublishedView, ReadView};
use super::workers::Workers;
use bytes::Bytes;
use health::Share;
use keyspace::SpaceCursor;
use std::sync::Arc;
use std::time::Instant;
use usage::{DataVersion, Query, Sampled, Space, SpaceScan, Usage};

/// Maximum number of revisions that a scan measures on one view.
const STEP_REVISIONS: usize = 8192;

pub(crate) struct MemberUsage {
    pub(crate) usage: Usage,
    /// The origin of the times passed to `usage`.
    pub(crate) started: Instant,
    pub(crate) handle: ReplicaHandle,
    pub(crate) views: Arc<PublishedView>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) status: SharedStatus,
    pub(crate) quota: Arc<Quota>,
}

impl MemberUsage {
    /// See [`usage::sample`].
    pub(crate) fn sample(&self, now: Instant, bytes: usize) -> Option<Sampled> {
        usage::sample(self.time(now), bytes)
    }

    /// Responds to an administrator's query with JSON.
    pub(crate) fn respond(self: &Arc<Self>, query: Query) -> String {
        let (response, scan) = self.usage.respond(
            self.time(Instant::now()),
            &query,
            self.version(),
            &<[u8]>::len,
            true,
        );
        self.start(scan, query.prefix.into());
        response
    }

    pub(crate) fn noisy_client(&self) -> Option<Share> {
        self.usage.noisy_client(self.time(Instant::now())).map(|client| client.anonymous())
    }

    pub(crate) fn huge_prefix(self: &Arc<Self>) -> Option<Share> {
        let (prefix, scan) = self.usage.huge_prefix(self.time(Instant::now()), self.version());
        self.start(scan, Bytes::new());
        prefix.map(|prefix| prefix.anonymous())
    }

    fn start(self: &Arc<Self>, scan: Option<SpaceScan>, prefix: Bytes) {
        if let Some(scan) = scan {
            runtime::task::spawn(self.clone().scan(scan, prefix));
        }
    }

    async fn scan(self: Arc<Self>, mut scan: SpaceScan, prefix: Bytes) {
        let Some(mut cursor) =
            self.view().await.map(|view| SpaceCursor::new(prefix, view.revision()))
        else {
            return;
        };
        while let Some(view) = self.view().await {
            let step = move || {
                let rest = scan.step(|add| {
                    let mut visit = |key: &[u8], bytes, is_current| {
                        add(key, Space::of_revision(bytes, is_current))
                    };
                    // After a failed read, the member stops, which abandons the scan.
                    view.space_step(&mut cursor, STEP_REVISIONS, &mut visit).unwrap_or(true)
                });
                rest.map(|(scan, pause)| ((scan, cursor), pause))
            };

            let Some((rest, pause)) = self.workers.background.run(step).await else { return };
            (scan, cursor) = rest;
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
    }

    /// Returns `None` once the member has stopped. The request also makes the replica publish a
    /// withdrawn view.
    async fn view(&self) -> Option<Arc<ReadView>> {
        loop {
            self.handle.machine_status().await?;
            if let Some(view) = self.views.get().map(BorrowedView::into_owned) {
                return Some(view);
            }
        }
    }

    fn version(&self) -> DataVersion {
        DataVersion { position: self.status.revision().cast_unsigned(), bytes: self.quota.used() }
    }

    fn time(&self, now: Instant) -> consensus::Instant {
        consensus::Instant::from_nanos(now.saturating_duration_since(self.started).as_nanos() as u64)
    }
}
