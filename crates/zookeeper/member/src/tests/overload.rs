//! The connections share memory, request slots and the log.

use super::elections::PING;
use super::*;
use crate::ConnectionEventKind;
use zookeeper_wire::client::RequestBody;

const CHUNK_BYTES: usize = 50_000;

impl Harness {
    /// A server under a memory limit, with the nodes `/large` and `/medium`. Its buffers get a
    /// third, and prompt readers half.
    fn limited(mebibytes: usize) -> Harness {
        let mut harness = Harness::with(|settings| settings.connections_per_address_max = 0);
        harness.connections.limit_memory(mebibytes << 20);
        let id = harness.client();
        for (path, bytes) in [("/large", 1_000_000), ("/medium", 200_000)] {
            harness.commit_write(id, create(path, ""));
            harness.commit_write(id, set_zeros(path, bytes));
        }
        harness
    }

    /// Sends chunks for as long as the server reads them. Returns the rest.
    fn upload<'a>(&mut self, id: ConnectionId, mut bytes: &'a [u8]) -> &'a [u8] {
        while !bytes.is_empty() && self.connections.admit_input(id) {
            let (chunk, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES));
            self.send(id, chunk);
            bytes = rest;
        }
        bytes
    }

    /// Connects clients that request `/large` and do not collect it.
    fn large_readers(&mut self, count: usize) -> Vec<ConnectionId> {
        let readers = Vec::from_iter((0..count).map(|_| self.client()));
        readers
            .iter()
            .for_each(|&id| self.call(id, &RequestWithHeader::read(1, get("/large"), false)));
        readers
    }

    fn serve(&mut self, id: ConnectionId) {
        self.with_view(|connections, view| connections.resume(view, id));
    }

    fn pass_seconds(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
        self.with_view(Connections::close_idle);
    }

    /// Sends 1,000 small writes at once, and returns how many of them the server submits without a
    /// response.
    fn flood(&mut self, id: ConnectionId) -> usize {
        (0..1_000)
            .for_each(|xid| self.call(id, &RequestWithHeader::write(xid, set("/medium", ""))));
        self.connections.table.get(id).expect("connection exists").queue.len()
    }
}

fn encoded_write(path: &str, bytes: usize) -> BytesMut {
    let mut frame = BytesMut::new();
    RequestWithHeader::write(1, set_zeros(path, bytes)).encode(&mut frame);
    frame
}

#[test]
fn announced_bytes_delay_nobody() {
    let mut harness = Harness::limited(256);
    let request = encoded_write("/large", 1_000_000);
    for _ in 0..300 {
        let slow = harness.client();
        assert!(
            harness.upload(slow, &request[..100_000]).is_empty()
                && harness.connections.wants_input(slow)
        );
    }

    let healthy = harness.client();
    assert!(harness.upload(healthy, &request).is_empty());
    harness.run_iteration();
    assert_eq!(harness.frames(healthy).len(), 1);
}

#[test]
fn large_uploads_wait_before_a_smaller_one() {
    let mut harness = Harness::limited(30);
    let request = encoded_write("/large", 1_000_000);
    let slow = [(); 20].map(|()| harness.client());
    let waiting =
        slow.iter().filter(|&&id| !harness.upload(id, &request[..500_000]).is_empty()).count();
    assert!(waiting > 0);

    let healthy = harness.client();
    assert!(harness.upload(healthy, &encoded_write("/medium", 200_000)).is_empty());
}

/// In the second case, the first chunks alone exceed the limit of 10 MiB.
#[test]
fn burst_of_uploads_finishes_within_the_limit() {
    let request = encoded_write("/large", 1_000_000);
    for (count, bytes_max) in [(40, 12 << 20), (250, 15 << 20)] {
        let mut harness = Harness::limited(30);
        let mut uploads = Vec::from_iter((0..count).map(|_| (harness.client(), &request[..])));
        while !uploads.is_empty() {
            let mut has_progress = false;
            for (id, rest) in &mut uploads {
                let chunk = &rest[..rest.len().min(CHUNK_BYTES)];
                if harness.upload(*id, chunk).is_empty() {
                    *rest = &rest[chunk.len()..];
                    has_progress = true;
                }
                assert!(harness.connections.table.buffered_bytes() < bytes_max);
            }

            harness.run_iteration();
            assert!(has_progress, "{} of {count} uploads are deadlocked", uploads.len());
            uploads.retain(|&(id, _)| harness.frames(id).is_empty());
        }
    }
}

#[test]
fn large_replies_wait_before_smaller_ones_and_all_arrive() {
    let mut harness = Harness::limited(20);
    let mut readers = harness.large_readers(30);
    readers.iter().for_each(|&id| harness.serve(id));
    assert!((9 << 20..11 << 20).contains(&harness.connections.table.buffered_bytes()));

    // The second read waits in the queue, behind the write.
    let [direct, queued] = [(); 2].map(|()| harness.client());
    harness.call(direct, &RequestWithHeader::read(1, get("/medium"), false));
    harness.call(queued, &RequestWithHeader::write(1, create("/small", "")));
    harness.call(queued, &RequestWithHeader::read(2, get("/large"), false));
    harness.run_iteration();
    assert_eq!([direct, queued].map(|id| harness.frames(id).len()), [1, 1]);
    assert!(!harness.connections.has_more(queued));

    readers.push(queued);
    for id in readers {
        if harness.connections.has_more(id) {
            harness.serve(id);
        }
        assert_eq!(harness.frames(id).len(), 1);
        harness.serve(id);
    }
}

#[test]
fn huge_replies_are_built_one_at_a_time_and_all_arrive() {
    let mut harness = Harness::limited(30);
    let readers = [(); 4].map(|()| harness.client());
    for id in readers {
        let read = QueryOp::MultiRead(vec![get("/large"); 7]);
        harness.call(id, &RequestWithHeader::read(1, read, false));
    }

    for id in readers {
        readers.iter().for_each(|&id| harness.serve(id));
        assert!(harness.connections.table.buffered_bytes() < 8_000_000);
        assert_eq!(harness.frames(id).len(), 1);
        harness.serve(id);
    }
}

#[test]
fn waiting_for_memory_keeps_the_session() {
    let mut harness = Harness::limited(20);
    harness.large_readers(12);
    let id = harness.client();
    assert!(!harness.upload(id, &encoded_write("/large", 1_000_000)).is_empty());
    let session = harness.session(id);
    harness.take_touches();

    harness.pass_seconds(5);
    assert!(harness.take_touches().iter().any(|touch| touch.session == session));
}

#[test]
fn slow_readers_leave_room_for_a_prompt_one() {
    let mut harness = Harness::limited(30);
    for _ in 0..30 {
        let id = harness.client();
        harness.connections.table.get_mut(id).expect("connection exists").is_slow = true;
        harness.call(id, &RequestWithHeader::read(1, get("/large"), false));
    }

    let prompt = harness.large_readers(1)[0];
    assert_eq!(harness.frames(prompt).len(), 1);
    harness.serve(prompt);
    assert!(harness.upload(prompt, &encoded_write("/large", 1_000_000)).is_empty());
}

#[test]
fn waiter_for_memory_is_read_and_gets_replies_to_its_pings() {
    let mut harness = Harness::limited(20);
    let waiter = harness.large_readers(20)[19];
    assert!(harness.frames(waiter).is_empty() && harness.connections.wants_input(waiter));

    harness.call(waiter, &PING);
    assert_eq!(Vec::from_iter(harness.frames(waiter).iter().map(|frame| frame.len())), [16]);
}

#[test]
fn large_maximum_of_a_request_does_not_raise_the_limit_for_replies() {
    let mut harness = Harness::with(|settings| {
        (settings.frame_bytes_max, settings.connections_per_address_max) = (1 << 27, 0)
    });
    harness.connections.limit_memory(20 << 20);
    let id = harness.client();
    harness.commit_write(id, create("/large", ""));
    harness.commit_write(id, set_zeros("/large", 1_000_000));

    harness.large_readers(30);
    assert!(harness.connections.table.buffered_bytes() < 12 << 20);
}

#[test]
fn frozen_reader_is_disconnected_only_after_its_session_timeout_and_if_others_wait() {
    for (count, is_contended) in [(8, false), (12, true)] {
        let mut harness = Harness::limited(20);
        let readers = harness.large_readers(count);
        let frozen = readers[0];
        let slow = readers[1];
        for is_overdue in [false, true] {
            harness.call(frozen, &PING);
            harness
                .connections
                .table
                .get_mut(slow)
                .expect("connection exists")
                .on_sent(1, harness.now);
            harness.pass_seconds(8);
            assert_eq!(
                [frozen, slow].map(|id| harness.is_closed(id)),
                [is_overdue && is_contended, false]
            );
        }
    }
}

#[test]
fn unread_events_disconnect_only_the_largest_backlog_and_only_beyond_the_limit() {
    let mut harness = Harness::limited(30);
    let [all, some, writer] = [(); 3].map(|()| harness.client());
    let paths = ["a", "b"].map(|name| format!("/{}", name.repeat(100_000)));
    paths.iter().for_each(|path| harness.commit_write(writer, create(path, "")));
    for (id, path) in [(all, "/"), (some, &paths[0])] {
        let request = RequestBody::AddWatch {
            path: path.to_owned(),
            mode: znodes::AddMode::PersistentRecursive,
        };
        harness.call(
            id,
            &RequestWithHeader { xid: 1, op: zookeeper_wire::opcode::ADD_WATCH, request },
        );
    }

    for (path, count, is_closed) in [(0, 10, false), (1, 80, false), (1, 40, true)] {
        (0..count).for_each(|_| harness.commit_write(writer, set(&paths[path], "")));
        assert_eq!([all, some].map(|id| harness.is_closed(id)), [is_closed, false]);
    }
    let events = harness.connections.take_events();
    assert!(
        events.iter().any(|event| matches!(event.reason, ConnectionEventKind::OutOfMemory { .. }))
    );
    assert_eq!(harness.connections.stalled_watchers(harness.now, Duration::ZERO).count(), 1);
}

#[test]
fn flooding_client_leaves_request_slots_for_another_pipeline() {
    let mut harness = Harness::limited(256);
    let [first, second] = [(); 2].map(|()| harness.client());
    harness.pass_seconds(2);
    assert_eq!([first, second].map(|id| harness.flood(id)), [500, 250]);
}

#[test]
fn pipeline_follows_the_commit_time_while_other_sessions_write() {
    for (commit_ms, expected) in [(0, 50..64), (5, 250..300), (20, 500..501)] {
        let mut harness = Harness::limited(256);
        let [quiet, flooding] = [(); 2].map(|()| harness.client());
        for xid in 0..20 {
            harness.call(quiet, &RequestWithHeader::write(xid, set("/medium", "")));
            harness.now = harness.now + Duration::from_millis(commit_ms);
            harness.run_iteration();
        }
        let submitted = harness.flood(flooding);
        assert!(expected.contains(&submitted), "{submitted} writes at {commit_ms} ms");
    }
}

#[test]
fn first_write_of_any_size_sets_the_pipeline_limit() {
    let mut harness = Harness::new();
    let [id, other] = [(); 2].map(|()| harness.client());
    harness.connections.submissions.window = crate::window::RequestWindow::new(32 << 20);
    harness.call(id, &RequestWithHeader::write(1, set_zeros("/missing", 100_000)));
    harness.call(other, &RequestWithHeader::write(1, set("/missing", "")));
    harness.now = harness.now + Duration::from_millis(10);
    harness.run_iteration();

    let limits = harness.connections.submissions.window.pipelining(harness.now);
    assert!(limits.admits(300_000) && !limits.admits(400_000));
}

#[test]
fn last_writes_of_a_client_are_not_limited_to_its_share() {
    let mut harness = Harness::limited(256);
    let id = harness.client();
    assert!(harness.flood(id) < 100);
    harness.with_view(|connections, view| connections.on_input_ended(view, id));
    assert_eq!(harness.connections.take_requests().writes.len(), 1_000);
}

#[test]
fn flood_of_reads_yields_to_other_connections() {
    let mut harness = Harness::new();
    let id = harness.client();
    let mut reads = BytesMut::new();
    (0..200).for_each(|xid| RequestWithHeader::read(xid, get("/"), false).encode(&mut reads));
    harness.send(id, &reads);
    assert_eq!(harness.frames(id).len(), 128);

    assert!(harness.connections.has_more(id));
    harness.serve(id);
    assert_eq!(harness.frames(id).len(), 72);
}

#[test]
fn waiting_request_does_not_keep_the_buffer_of_a_large_one() {
    let mut harness = Harness::new();
    let id = harness.client();
    let mut bytes = encoded_write("/large", 100_000);
    bytes.extend_from_slice(&[0, 0]);
    bytes.chunks(60_000).for_each(|chunk| harness.send(id, chunk));

    let input = &mut harness.connections.table.get_mut(id).unwrap().input;
    assert_eq!(input[..], [0, 0]);
    assert!(!input.try_reclaim(50_000));
}

#[test]
fn output_counts_and_keeps_its_allocation_only_until_most_is_sent() {
    /// Accepts all but this many bytes.
    struct Leaving(usize);
    impl Sockets for Leaving {
        fn send(
            &mut self,
            _: ConnectionId,
            output: &mut BytesMut,
            _: Option<ReadPermit>,
        ) -> SendResult {
            bytes::Buf::advance(output, output.len() - self.0);
            if output.is_empty() { SendResult::All } else { SendResult::Partial }
        }
        fn update(&mut self, _: PublishedUpdate) {}
        fn hang_up(&mut self, _: ConnectionId, _: Instant) {}
        fn resume_reading(&mut self, _: ConnectionId, _: bool) {}
    }

    let mut harness = Harness::limited(256);
    let id = harness.large_readers(1)[0];
    for (unsent, held) in [(600_000, 1_000_000), (100_000, 100_000), (0, 0)] {
        harness.connections.table.mark_dirty(id);
        harness.connections.flush(&mut Leaving(unsent));
        let counted = harness.connections.table.buffered_bytes();
        assert!((held..held + 150_000).contains(&counted), "{counted} bytes with {unsent} unsent");
    }
    assert!(!harness.output(id).try_reclaim(50_000));
}

#[test]
fn buffer_grows_only_to_the_end_of_a_large_request() {
    let mut harness = Harness::limited(256);
    let id = harness.client();
    let data = Bytes::from_iter((0..300_000).map(|index| (index % 251) as u8));
    let mut request = BytesMut::new();
    let write =
        WriteOp::SetData { path: "/large".to_owned(), data: Some(data.clone()), version: -1 };
    RequestWithHeader::write(1, write).encode(&mut request);
    RequestWithHeader::read(2, get("/large"), false).encode(&mut request);

    for read_bytes in [7, 3_000, 65_536, 200_000] {
        harness.commit_write(id, set("/large", ""));
        for chunk in request.chunks(read_bytes) {
            harness.send(id, chunk);
            assert!(harness.connections.table.buffered_bytes() < 400_000);
        }
        harness.run_iteration();
        assert_eq!(harness.frames(id)[1][20..][..data.len()], data);
    }
}
