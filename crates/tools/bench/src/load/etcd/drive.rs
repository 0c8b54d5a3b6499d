//! Runs many clients, each with one request in flight.

use crate::load::{PROGRESS_EVERY, ProgressCallback, RequestStats};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;
use tonic::Status;

/// One client that the load generator drives.
pub(crate) trait LoadClient: 'static {
    /// Makes the load's request number `number`, and waits for its answer.
    fn ask(&mut self, number: u64) -> impl Future<Output = Result<(), Status>>;

    /// When that request is to be made, if the load has a rate. If no client is free by then, the delay is part of its latency.
    fn due(&self, _number: u64) -> Option<Instant> {
        None
    }
}

/// Makes `total` requests, each by whichever client is free.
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
        task.await.expect("a client does not panic");
    }
    let counts = Rc::into_inner(counts).expect("all clients have ended").into_inner();
    match &counts.failure {
        Some(why) if counts.latency.is_empty() => Err(format!("not one request succeeded; the first was told: {why}")),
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
