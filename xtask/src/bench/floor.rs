//! Measures the minimum latency of a replicated write on this machine: one fsync and two loopback
//! round trips.

use std::fs::{self, File};
use std::io::{Read, Result, Seek, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Instant;

const SAMPLES: usize = 500;
/// Approximate size of a write with a 256-byte value.
const RECORD: [u8; 320] = [b'x'; 320];

/// Median latencies in milliseconds.
pub(super) struct Floor {
    pub(super) fsync: f64,
    pub(super) round_trip: f64,
}

/// Overwrites allocated space, the cheapest case, on the file system that holds the servers' data.
pub(super) fn fsync_ms() -> Result<f64> {
    let path = std::env::temp_dir().join(format!("quorate-floor-{}", std::process::id()));
    let mut file = File::create_new(&path)?;
    let allocated = file
        .write_all(&vec![0; SAMPLES * RECORD.len()])
        .and_then(|()| file.sync_all())
        .and_then(|()| file.rewind());
    let median = allocated
        .and_then(|()| median_ms(|| file.write_all(&RECORD).and_then(|()| file.sync_data())));
    fs::remove_file(path)?;
    median
}

pub(super) fn round_trip_ms() -> Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut record = RECORD;
    std::thread::spawn(move || {
        while server.read_exact(&mut record).and_then(|()| server.write_all(&record)).is_ok() {}
    });
    median_ms(|| client.write_all(&RECORD).and_then(|()| client.read_exact(&mut record)))
}

fn median_ms(mut operation: impl FnMut() -> Result<()>) -> Result<f64> {
    let sample = |_| {
        let started = Instant::now();
        operation().map(|()| started.elapsed().as_secs_f64() * 1e3)
    };
    Ok(super::median(&(0..SAMPLES).map(sample).collect::<Result<Vec<f64>>>()?, |&ms| ms))
}
