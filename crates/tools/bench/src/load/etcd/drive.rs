//! Runs many clients, each with one request in flight.

use crate::load::{PROGRESS_EVERY, ProgressCallback, RequestStats};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;
use tonic::Status;

/// One client that the load generator drives.
pub(crate) trait LoadClient: 'static {
    /// Sends request `number` of the workload and waits for the response.
    fn ask(&mut self, number: u64) -> impl Future<Output = Result<(), Status>>;

    /// Scheduled send time of a request in a rate-limited workload. Time spent waiting for an idle client counts as latency.
    fn due(&self, _number: u64) -> Option<Instant> {
        None
    }
}

/// Sends `total` requests, each from the next idle client.
pub(crate) async fn drive<A: LoadClient>(
    clients: Vec<A>,
    total: u64,
    progress: ProgressCallback,
) -> Result<RequestStats, String> {
    let next = Rc::new(Cell::new(0));
    let counts = Rc::new(RefCell::new(RequestStats::default()));
    let mut running = Vec::new();
    for client in clients {
        running.push(tokio::task::spawn_local(go_on(client, Rc::clone(&next), total, Rc::clone(&counts), progress.clone())));
    }
    for task in running {
        task.await.expect("client task panicked");
    }
    let counts = Rc::into_inner(counts).expect("all clients have finished").into_inner();
    match &counts.failure {
        Some(why) if counts.latency.is_empty() => Err(format!("all requests failed; first error: {why}")),
        _ => Ok(counts),
    }
}

async fn go_on<A: LoadClient>(
    mut client: A,
    next: Rc<Cell<u64>>,
    total: u64,
    counts: Rc<RefCell<RequestStats>>,
    progress: ProgressCallback,
) {
    loop {
        let number = next.get();
        if number >= total {
            return;
        }
        next.set(number + 1);
        let asked = match client.due(number) {
            Some(due) if due > Instant::now() => {
                tokio::time::sleep_until(due.into()).await;
                Instant::now()
            }
            late => late.unwrap_or_else(Instant::now),
        };
        let answer = client.ask(number).await;
        let took = asked.elapsed();
        match answer {
            Ok(()) => counts.borrow_mut().took(took),
            Err(status) => counts.borrow_mut().failed(status.message()),
        }
        if (number + 1).is_multiple_of(PROGRESS_EVERY) {
            progress(PROGRESS_EVERY);
        }
    }
}
