//! The archive of a continuous backup. The input is the name of an object, and a segment or
//! manifest that gets a valid checksum.

use archive::{
    Contents, Loader, Machine, ProductError, StateHash, Store, StoreError, Target, Version,
};
use bytes::Bytes;
use consensus::Entry;
use std::ops::RangeInclusive;

const BASE: &str = "base/000000000001-1-1-1/000000.end";
const SEGMENTS: [&str; 2] = [
    "log/00000000/00000000000-1-1-0-a-0-7-0-1-1-1-0-0-0.etcd",
    "log/00000000/00000000001-1-9-0-b-a-7-0-9-9-9-1-0-1.etcd",
];

struct OneSegment<'a>(&'a [u8]);

/// Counts the entries.
struct Counter(u64);

pub(crate) fn run(data: &[u8]) {
    let store = OneSegment(data);
    let Some(Contents { catalog, .. }) = Contents::read(&store).expect("the store does not fail")
    else {
        return;
    };
    let _ = (
        catalog.ranges(),
        catalog.missing_objects(),
        archive::verify(&store, &catalog, &mut Counter(0)),
    );
    for target in [Target::Time(5), Target::Point(2), Target::Latest] {
        let _ = archive::restore(&store, &catalog, target, &mut Counter(0));
    }
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    let numbers = |numbers: &[u64]| {
        numbers.iter().flat_map(|number| number.to_le_bytes()).collect::<Vec<u8>>()
    };
    let one = 1u32.to_le_bytes();
    let segment = [
        &one[..],
        &numbers(&[1, 2, 2, 3, 3]),
        &one,
        &numbers(&[2, 0, 2]),
        &one,
        &numbers(&[1, 2]),
        &[0],
        &one,
        b"x",
    ]
    .concat();
    let store = OneSegment(&segment);
    let catalog = Contents::read(&store).ok().flatten().expect("the names are valid").catalog;
    assert_eq!(
        archive::verify(&store, &catalog, &mut Counter(0)).expect("the store does not fail")[0]
            .result,
        Ok(Some(2))
    );
    vec![segment, BASE.into(), SEGMENTS[1].into()]
}

impl Store for OneSegment<'_> {
    fn put(&self, _: &str, _: Bytes) -> Result<(), StoreError> {
        unreachable!("a restore only reads")
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        let body = [b"QUORBKP1", self.0].concat();
        let checksum = crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), &body);
        Ok(Some([&body[..], &checksum.to_le_bytes()].concat().into()))
    }

    fn get_versioned(&self, name: &str) -> Result<Option<(Bytes, Version)>, StoreError> {
        Ok(self.get(name)?.map(|object| (object, Version(String::new()))))
    }

    fn put_if(
        &self,
        _: &str,
        _: Bytes,
        _: Option<&Version>,
    ) -> Result<Option<Version>, StoreError> {
        unreachable!("a restore only reads")
    }

    fn clock_ms(&self) -> Option<RangeInclusive<u64>> {
        None
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, StoreError> {
        let names =
            [BASE, SEGMENTS[0], SEGMENTS[1], &String::from_utf8_lossy(self.0)].map(str::to_owned);
        Ok(names.into_iter().filter(|name| name.starts_with(dir)).collect())
    }

    fn delete(&self, _: &str) -> Result<(), StoreError> {
        unreachable!("a restore only reads")
    }
}

impl Loader for Counter {
    type Machine = Counter;

    fn load(&mut self, chunks: &mut dyn Iterator<Item = Bytes>) -> Result<Counter, ProductError> {
        Ok(Counter(chunks.count() as u64))
    }
}

impl Machine for Counter {
    fn apply(&mut self, _: &Entry) -> Result<(), ProductError> {
        self.0 += 1;
        Ok(())
    }

    fn point(&self) -> u64 {
        self.0
    }

    fn hash_like(&mut self, _: &StateHash) -> Result<Option<u64>, ProductError> {
        Ok(Some(self.0))
    }
}
