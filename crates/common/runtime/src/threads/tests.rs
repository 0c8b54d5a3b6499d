use super::*;
use std::cell::Cell;
use std::io::{Read, Write};
use std::pin::pin;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, yield_now};
use tokio::time::sleep;

fn run<T>(count: usize, main: impl Future<Output = T>) -> T {
    let threads = ServerThreads::start("m", NonZeroUsize::new(count).unwrap(), 1).unwrap();
    let main = async {
        allow_helpers();
        main.await
    };
    threads.block_on(main, Duration::ZERO)
}

/// Returns the client's end and the server's end.
async fn connect() -> (std::net::TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client, listener.accept().await.unwrap().0)
}

#[test]
fn sockets_timers_and_other_tasks_run_while_the_main_task_blocks() {
    run(2, async {
        let (mut client, mut socket) = connect().await;
        let (done, finished) = std::sync::mpsc::channel();
        let heartbeat = done.clone();
        task::spawn(async move {
            sleep(Duration::from_millis(5)).await;
            heartbeat.send(1).unwrap();
        });
        spawn_parallel(async move { done.send(socket.read_u8().await.unwrap()).unwrap() });

        assert_eq!(finished.recv(), Ok(1));
        client.write_all(&[2]).unwrap();
        assert_eq!(finished.recv(), Ok(2));
    });
}

#[test]
fn idle_connections_spread_over_all_threads_and_leave_one_for_the_reactor() {
    const THREADS: usize = 4;
    run(THREADS, async {
        // A reactor task releases the others once they all block.
        let barrier = Arc::new(Barrier::new(THREADS + 1));
        let (blocked_tx, mut blocked) = mpsc::unbounded_channel();
        let mut clients = Vec::new();
        for _ in 0..THREADS {
            let (client, mut socket) = connect().await;
            let barrier = barrier.clone();
            let blocked_tx = blocked_tx.clone();
            spawn_parallel(async move {
                socket.read_u8().await.unwrap();
                blocked_tx.send(()).unwrap();
                barrier.wait();
            });
            clients.push(client);
        }
        catch_up().await;

        let heartbeat = task::spawn(async move {
            for _ in 0..THREADS {
                blocked.recv().await;
            }
            sleep(Duration::from_millis(5)).await;
            barrier.wait();
        });
        clients.iter_mut().for_each(|client| client.write_all(&[0]).unwrap());
        heartbeat.await.unwrap();
    });
}

#[test]
fn yield_of_a_local_task_ends_the_poll_of_the_main_task() {
    let polls = Cell::new(0);
    let local = LocalSet::new();
    let steps = local.spawn_local(async {
        for _ in 0..100 {
            yield_now().await;
        }
    });
    let mut main = pin!(local.run_until(steps));
    let counted = poll_fn(|cx| {
        polls.update(|polls| polls + 1);
        main.as_mut().poll(cx)
    });
    run(2, counted).unwrap();
    assert!(polls.get() > 100, "{polls:?}");
}

#[test]
fn catch_up_waits_for_a_read_on_another_thread() {
    run(3, async {
        let (mut client, mut socket) = connect().await;
        let is_read = Arc::new(AtomicBool::new(false));
        let flag = is_read.clone();
        let (reading, has_begun) = std::sync::mpsc::channel();
        spawn_parallel(async move {
            socket.read_u8().await.unwrap();
            reading.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(20));
            flag.store(true, Ordering::Relaxed);
        });

        client.write_all(&[0]).unwrap();
        has_begun.recv().unwrap();
        catch_up().await;
        assert!(is_read.load(Ordering::Relaxed));
    });
}

#[test]
fn panic_ends_only_its_task_and_the_end_of_the_server_closes_connections() {
    for count in [1, 3] {
        let mut client = run(count, async {
            let (alive, ended) = oneshot::channel::<()>();
            let (_guard, panicking) = StopGuard::new(Box::pin(async move {
                let _alive = alive;
                panic!("intentional panic");
            }));
            spawn_parallel(panicking);
            assert!(ended.await.is_err());

            let (client, mut socket) = connect().await;
            spawn_parallel(async move { drop(socket.read_u8().await) });
            client
        });
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
    }
}

#[test]
fn stop_guard_waits_for_a_poll_on_another_thread() {
    run(2, async {
        let file = Arc::new(());
        let held = file.clone();
        let (polling, has_begun) = std::sync::mpsc::channel();
        let (guard, task) = StopGuard::new(Box::pin(async move {
            let _held = held;
            polling.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(20));
            std::future::pending().await
        }));
        spawn_parallel(task);

        has_begun.recv().unwrap();
        drop(guard);
        assert_eq!(Arc::strong_count(&file), 1);
    });
}
