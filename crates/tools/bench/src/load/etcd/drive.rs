//! Runs many clients, each with one request in flight.

use crate::load::{PROGRESS_EVERY, ProgressCallback, RequestStats};
use anyhow::Result;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tonic::Status;

/// One client that the load generator drives.
pub(crate) trait LoadClient: 'static {
    /// Sends request `number` of the workload and waits for the response.
    fn send_request(&mut self, number: u64) -> impl Future<Output = Result<(), Status>>;

    /// Scheduled send time of a request in a rate-limited workload. Time spent waiting for an idle
    /// client counts as latency.
    fn scheduled_at(&self, _number: u64) -> Option<Instant> {
        None
    }
}

/// A client whose workload has a target rate.
pub(crate) struct Scheduled<A> {
    pub(crate) client: A,
    /// The time of the first request, and the requests per second. `None` means as fast as
    /// possible.
    pub(crate) schedule: Option<(Instant, u32)>,
}

impl<A: LoadClient> LoadClient for Scheduled<A> {
    fn send_request(&mut self, number: u64) -> impl Future<Output = Result<(), Status>> {
        self.client.send_request(number)
    }

    fn scheduled_at(&self, number: u64) -> Option<Instant> {
        self.schedule.map(|(first, rate)| first + Duration::from_secs(number) / rate)
    }
}

/// Sends `total` requests, each from the next idle client.
pub(crate) async fn drive<A: LoadClient>(
    clients: Vec<A>,
    total: u64,
    progress: ProgressCallback,
) -> Result<RequestStats> {
    let next = Rc::new(Cell::new(0));
    let stats = Rc::new(RefCell::new(RequestStats::default()));
    let mut running = Vec::new();
    for client in clients {
        running.push(tokio::task::spawn_local(run_client(
            client,
            Rc::clone(&next),
            total,
            Rc::clone(&stats),
            progress.clone(),
        )));
    }
    for task in running {
        task.await.expect("client task panicked");
    }
    Rc::into_inner(stats).expect("all clients have finished").into_inner().require_success()
}

async fn run_client<A: LoadClient>(
    mut client: A,
    next: Rc<Cell<u64>>,
    total: u64,
    stats: Rc<RefCell<RequestStats>>,
    progress: ProgressCallback,
) {
    loop {
        let number = next.get();
        if number >= total {
            return;
        }
        next.set(number + 1);
        let sent_at = match client.scheduled_at(number) {
            Some(scheduled_at) if scheduled_at > Instant::now() => {
                tokio::time::sleep_until(scheduled_at.into()).await;
                Instant::now()
            }
            late => late.unwrap_or_else(Instant::now),
        };
        let response = client.send_request(number).await;
        let latency = sent_at.elapsed();
        match response {
            Ok(()) => stats.borrow_mut().record_success(latency),
            Err(status) => stats.borrow_mut().failed(status.message()),
        }
        if (number + 1).is_multiple_of(PROGRESS_EVERY) {
            progress(PROGRESS_EVERY);
        }
    }
}
