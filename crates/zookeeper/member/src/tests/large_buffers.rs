//! Large requests and replies wait for memory.

use super::*;

/// Bytes of a large request that suffice for it to be charged.
const HEAD_BYTES: usize = 30_000;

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
    clients.iter().for_each(|&id| harness.send(id, &bytes[..HEAD_BYTES]));
    assert_eq!(clients.map(|id| harness.connections.wants_input(id)), [true, false, false]);

    harness.send(clients[0], &bytes[HEAD_BYTES..]);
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
        clients.iter().for_each(|&id| harness.send(id, &bytes[..HEAD_BYTES]));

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
fn extended_budgets_take_at_most_a_quarter_of_the_memory() {
    let mut harness = Harness::new();
    harness.connections.limit_memory(4_000_000);
    let clients = [(); 40].map(|()| harness.client());
    let mut bytes = BytesMut::new();
    large_write().encode(&mut bytes);
    clients.iter().for_each(|&id| harness.send(id, &bytes[..HEAD_BYTES]));

    harness.with_view(|connections, view| connections.close_idle(view));
    assert_eq!(clients.iter().filter(|&&id| harness.connections.wants_input(id)).count(), 10);
}

fn encoded_write(data_bytes: usize) -> BytesMut {
    let mut bytes = BytesMut::new();
    RequestWithHeader::write(1, create("/large", "x".repeat(data_bytes).leak())).encode(&mut bytes);
    bytes
}

/// Fills the extended budget with 80 clients that take `duration` to send the head of `request`.
fn crowded_by_senders(request: &[u8], duration: Duration) -> (Harness, [ConnectionId; 80]) {
    let mut harness = Harness::with(|settings| settings.connections_per_address_max = 0);
    harness.connections.limit_memory(256 << 20);
    let clients = [(); 80].map(|()| harness.client());

    clients.iter().for_each(|&id| harness.send(id, &request[..100]));
    harness.now = harness.now + duration;
    clients.iter().for_each(|&id| harness.send(id, &request[100..HEAD_BYTES]));
    harness.with_view(|connections, view| connections.close_idle(view));
    assert!(!harness.connections.wants_input(clients[79]));
    (harness, clients)
}

/// Sends the rest of a request, and asserts that it is read without a pause and gets a reply.
fn assert_served(harness: &mut Harness, id: ConnectionId, rest: &[u8]) {
    for chunk in rest.chunks(HEAD_BYTES) {
        assert!(harness.connections.wants_input(id));
        harness.send(id, chunk);
    }
    harness.run_iteration();
    assert_eq!(harness.frames(id).len(), 1);
}

#[test]
fn fast_requests_overtake_slow_ones_which_still_finish() {
    let request = encoded_write(1_000_000);
    let (mut harness, slow) = crowded_by_senders(&request, Duration::from_secs(1));
    let healthy = harness.client();
    for data_bytes in [200_000, 1_000_000, 1_000_000, 1_000_000, 1_000_000] {
        assert_served(&mut harness, healthy, &encoded_write(data_bytes));
        harness.now = harness.now + Duration::from_millis(300);
    }

    slow.iter().for_each(|&id| assert_served(&mut harness, id, &request[HEAD_BYTES..]));
}

#[test]
fn senders_that_slow_down_leave_room_for_a_smaller_request() {
    let (mut harness, _) = crowded_by_senders(&encoded_write(1_000_000), Duration::ZERO);
    let healthy = harness.client();
    assert_served(&mut harness, healthy, &encoded_write(200_000));
}

#[test]
fn reserve_is_bounded_and_starves_no_slow_request() {
    let request = encoded_write(1_000_000);
    let (mut harness, slow) = crowded_by_senders(&request, Duration::from_secs(1));
    let oldest_waiter = slow.into_iter().find(|&id| !harness.connections.wants_input(id)).unwrap();
    let fast = [(); 5].map(|()| harness.client());
    fast.iter().for_each(|&id| harness.send(id, &request[..HEAD_BYTES]));
    assert_eq!(fast.map(|id| harness.connections.wants_input(id)), [true, true, true, false, false]);

    let waiters = [oldest_waiter, fast[3], fast[4]];
    assert_served(&mut harness, fast[0], &request[HEAD_BYTES..]);
    assert_eq!(waiters.map(|id| harness.connections.wants_input(id)), [false, true, false]);

    assert_served(&mut harness, slow[0], &request[HEAD_BYTES..]);
    assert_eq!(waiters.map(|id| harness.connections.wants_input(id)), [true, true, false]);
}

#[test]
fn slow_readers_leave_room_for_a_smaller_reply() {
    let mut harness = Harness::with(|settings| settings.connections_per_address_max = 0);
    harness.connections.limit_memory(256 << 20);
    let healthy = harness.client();
    assert_served(&mut harness, healthy, &encoded_write(1_000_000));
    harness.call(healthy, &RequestWithHeader::write(2, create("/medium", "x".repeat(200_000).leak())));
    harness.call(healthy, &RequestWithHeader::write(2, create("/larger", "x".repeat(450_000).leak())));
    harness.run_iteration();
    harness.frames(healthy);

    let slow = [(); 80].map(|()| harness.client());
    slow.iter().for_each(|&id| harness.call(id, &RequestWithHeader::read(1, get("/large"), false)));
    harness.with_view(|connections, view| connections.close_idle(view));
    slow.iter().for_each(|&id| harness.with_view(|connections, view| connections.resume(view, id)));
    let buffered_bytes: usize = slow.iter().map(|&id| harness.connections.table.output_len(id)).sum();
    assert!((64 << 20..68 << 20).contains(&buffered_bytes), "{buffered_bytes}");

    harness.call(healthy, &RequestWithHeader::read(3, get("/medium"), false));
    assert!(harness.connections.table.output_len(healthy) > 200_000);

    // This reply fits only once the earlier one has been read.
    harness.call(healthy, &RequestWithHeader::read(4, get("/larger"), false));
    assert_eq!(harness.frames(healthy).len(), 1);
    harness.connections.account_replies(healthy);
    assert!(harness.connections.has_more(healthy));
}
