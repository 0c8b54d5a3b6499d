//! Large requests and replies wait for memory.

use super::*;

fn large_write() -> RequestWithHeader {
    RequestWithHeader::write(1, create("/large", "x".repeat(100_000).leak()))
}

#[test]
fn large_requests_wait_in_order_and_briefly() {
    let mut harness = Harness::new();
    harness.connections.limit_memory(2 << 20);
    let clients = [(); 3].map(|()| harness.client());
    let mut bytes = BytesMut::new();
    large_write().encode(&mut bytes);
    clients.iter().for_each(|&id| harness.send(id, &bytes[..100]));
    assert_eq!(clients.map(|id| harness.connections.wants_input(id)), [true, false, false]);

    harness.send(clients[0], &bytes[100..]);
    assert!(harness.connections.wants_input(clients[1]) && !harness.connections.wants_input(clients[2]));

    harness.now = harness.now + Duration::from_secs(3);
    harness.with_view(|connections, view| connections.close_idle(view));
    assert_eq!(clients.map(|id| harness.is_closed(id)), [false; 3]);
    assert!(harness.connections.wants_input(clients[2]));
}

#[test]
fn large_replies_wait_without_delaying_small_ones() {
    let mut harness = Harness::new();
    harness.connections.limit_memory(2 << 20);
    let [holder, queued, direct] = [(); 3].map(|()| harness.client());
    let read = RequestWithHeader::read(2, get("/large"), false);
    harness.call(holder, &large_write());
    harness.run_iteration();

    harness.call(queued, &RequestWithHeader::write(1, create("/small", "")));
    harness.call(queued, &read);
    harness.call(holder, &read);
    harness.run_iteration();
    harness.call(direct, &RequestWithHeader::read(1, get("/small"), false));
    harness.call(direct, &read);
    assert_eq!([queued, direct].map(|id| harness.frames(id).len()), [1, 1]);
    assert!(!harness.connections.has_more(queued) && !harness.connections.has_more(direct));

    for (previous, next) in [(holder, queued), (queued, direct)] {
        harness.disconnect(previous);
        assert!(harness.connections.has_more(next));
        harness.with_view(|connections, view| connections.resume(view, next));
        assert_eq!(harness.frames(next).len(), 1);
    }
}

#[test]
fn stalled_senders_are_displaced_only_near_a_memory_limit() {
    for is_limited in [false, true] {
        let mut harness = Harness::new();
        if is_limited {
            harness.connections.limit_memory(600_000);
        }
        let clients = [(); 3].map(|()| harness.client());
        let mut bytes = BytesMut::new();
        large_write().encode(&mut bytes);
        clients.iter().for_each(|&id| harness.send(id, &bytes[..100]));

        harness.now = harness.now + Duration::from_secs(3);
        harness.with_view(|connections, view| connections.close_idle(view));
        assert_eq!(clients.map(|id| harness.is_closed(id)), [is_limited, false, false]);
        assert!(harness.connections.wants_input(clients[2]));
    }
}

#[test]
fn large_reply_waits_only_briefly_for_a_slow_reader() {
    let mut harness = Harness::new();
    harness.connections.limit_memory(2 << 20);
    let [slow, healthy] = [(); 2].map(|()| harness.client());
    let read = RequestWithHeader::read(2, get("/large"), false);
    harness.call(slow, &large_write());
    harness.run_iteration();
    harness.call(slow, &read);
    harness.run_iteration();
    harness.call(healthy, &read);
    assert!(harness.frames(healthy).is_empty());

    harness.with_view(|connections, view| connections.close_idle(view));
    assert!(harness.connections.has_more(healthy));
    harness.with_view(|connections, view| connections.resume(view, healthy));
    assert_eq!(harness.frames(healthy).len(), 1);
}

#[test]
fn waiting_request_does_not_keep_the_buffer_of_a_large_one() {
    let mut harness = Harness::new();
    let id = harness.client();
    let mut bytes = BytesMut::new();
    large_write().encode(&mut bytes);
    bytes.extend_from_slice(&[0, 0]);
    bytes.chunks(60_000).for_each(|chunk| harness.send(id, chunk));

    let input = &mut harness.connections.table.get_mut(id).unwrap().input;
    assert_eq!(input[..], [0, 0]);
    assert!(!input.try_reclaim(50_000));
}

#[test]
fn idle_connection_does_not_keep_the_buffer_of_a_large_reply() {
    let mut harness = Harness::new();
    let id = harness.client();
    let mut sent = BytesMut::zeroed(100_000);
    bytes::Buf::advance(&mut sent, 100_000);
    harness.connections.table.get_mut(id).unwrap().output = sent;

    harness.with_view(|connections, view| connections.resume(view, id));
    assert!(!harness.output(id).try_reclaim(50_000));
}

#[test]
fn extended_budgets_take_a_quarter_of_the_memory() {
    let mut harness = Harness::new();
    harness.connections.limit_memory(4_000_000);
    let clients = [(); 40].map(|()| harness.client());
    let mut bytes = BytesMut::new();
    large_write().encode(&mut bytes);
    clients.iter().for_each(|&id| harness.send(id, &bytes[..100]));

    harness.with_view(|connections, view| connections.close_idle(view));
    assert_eq!(clients.iter().filter(|&&id| harness.connections.wants_input(id)).count(), 10);
}
