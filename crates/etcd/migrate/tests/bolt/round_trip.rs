//! Round trips through the writer and the reader.

use etcd_migrate::bolt::{BoltFile, PAGE_BYTES, Value, Writer};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::io::{self, Cursor, Write};

pub(crate) type Buckets = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

pub(crate) fn write(buckets: &Buckets) -> Vec<u8> {
    let file =
        fill(Writer::new(Cursor::new(Vec::new())).unwrap(), buckets).finish().unwrap().into_inner();
    let (_, layout) = fill(Writer::new(io::sink()).unwrap(), buckets).end().unwrap();
    let (streamed, _) =
        fill(Writer::with_layout(Vec::new(), layout).unwrap(), buckets).end().unwrap();
    assert!(
        streamed == file && layout.bytes() == file.len() as u64,
        "streamed output differs from seekable output"
    );
    file
}

fn fill<W: Write>(mut writer: Writer<W>, buckets: &Buckets) -> Writer<W> {
    for (name, rows) in buckets {
        writer.bucket(name).unwrap();
        for (key, value) in rows {
            writer.put(key, value).unwrap();
        }
    }
    writer
}

fn read(file: &[u8]) -> Buckets {
    let file = BoltFile::open(file).unwrap();
    let mut buckets = Buckets::new();
    let mut names = file.rows(&file.root());
    while let Some(row) = names.next().unwrap() {
        let Value::Bucket(bucket) = row.value else { panic!("the root must contain only buckets") };
        let mut rows = file.rows(&bucket);
        let found = buckets.entry(row.key.to_vec()).or_default();
        while let Some(row) = rows.next().unwrap() {
            let Value::Bytes(value) = row.value else { panic!("{:?} is a bucket", row.key) };
            found.insert(row.key.to_vec(), value.to_vec());
        }
        let last = file.last(&bucket).unwrap().map(|row| row.key.to_vec());
        assert_eq!(last.as_ref(), found.last_key_value().map(|(key, _)| key));
    }
    buckets
}

/// Returns a map whose keys are the reachable pages. A stand-in for `bbolt check`, which
/// `go_compat` covers.
fn reachable_pages(file: &[u8]) -> BTreeMap<u64, u64> {
    let number = |offset: usize, bytes: usize| -> u64 {
        let mut number = [0; 8];
        number[..bytes].copy_from_slice(&file[offset..offset + bytes]);
        u64::from_le_bytes(number)
    };
    let mut pending = vec![number(PAGE_BYTES + 16 + 16, 8)];
    let mut found = BTreeMap::from([(0, 0), (1, 0), (2, 0)]);
    while let Some(page) = pending.pop() {
        let offset = page as usize * PAGE_BYTES;
        let kind = number(offset + 8, 2);
        let count = number(offset + 10, 2) as usize;
        let overflow = number(offset + 12, 4);
        for page in page..=page + overflow {
            assert_eq!(found.insert(page, u64::MAX), None, "page {page} is referenced twice");
        }
        let elements = (0..count).map(|element| offset + 16 + 16 * element);
        let children: Vec<u64> = match kind {
            1 => elements.map(|element| number(element + 8, 8)).collect(),
            2 => elements
                .filter(|&element| number(element, 4) == 1)
                .map(|element| {
                    number(
                        element + number(element + 4, 4) as usize + number(element + 8, 4) as usize,
                        8,
                    )
                })
                .filter(|&root| root != 0)
                .collect(),
            kind => panic!("page {page} has unexpected kind {kind}"),
        };
        assert!(
            kind == 2 || children.len() > 1,
            "branch {page} has a single child, which makes bbolt panic on rebalance"
        );
        pending.extend(children);
    }
    found
}

fn assert_round_trip(buckets: &Buckets) {
    let file = write(buckets);
    assert_eq!(&read(&file), buckets);
    let pages = (file.len() / PAGE_BYTES) as u64;
    assert!(reachable_pages(&file).into_keys().eq(0..pages), "every page must be reachable");
}

fn numbered(count: u32, key: usize, value: usize) -> Buckets {
    let row = |number: u32| {
        let mut name = number.to_be_bytes().to_vec();
        name.resize(key.max(4), b'k');
        (name, vec![number as u8; value])
    };
    Buckets::from([
        (b"key".to_vec(), (0..count).map(row).collect()),
        (b"meta".to_vec(), BTreeMap::new()),
    ])
}

#[test]
fn trees_of_every_height_round_trip() {
    assert_round_trip(&Buckets::new());
    // These key sizes give a fan-out of about 3, 10 and 200.
    for key in [2000, 400, 4] {
        for count in (0..90).chain([1_500]) {
            assert_round_trip(&numbered(count, key, 1500));
        }
    }
}

#[test]
fn large_values_use_overflow_pages() {
    assert_round_trip(&numbered(5, 4, 3 * PAGE_BYTES));
    assert_round_trip(&numbered(3, 4, 1 << 20));
}

#[test]
fn file_is_no_larger_than_bbolts_at_any_value_size() {
    const ROWS: usize = 420;
    for value in (300..20_000).step_by(97).chain([33_000, 70_000]) {
        let (_, layout) = fill(Writer::new(io::sink()).unwrap(), &numbered(ROWS as u32, 17, value))
            .end()
            .unwrap();
        // The header, the root bucket and the branches take at most nine pages.
        let leaf_pages = layout.bytes() as usize / PAGE_BYTES - 9;

        // bbolt fills a page, but puts at least two rows into a leaf.
        let row = 16 + 17 + value;
        let leaf_rows = ((PAGE_BYTES - 16) / row).max(2);
        let bbolt_pages = ROWS.div_ceil(leaf_rows) * (16 + leaf_rows * row).div_ceil(PAGE_BYTES);
        assert!(
            leaf_pages <= bbolt_pages,
            "{value} bytes: {leaf_pages} pages, bbolt takes {bbolt_pages}"
        );
        assert!(
            leaf_pages * PAGE_BYTES <= ROWS * row * 115 / 100,
            "{value} bytes: {leaf_pages} pages"
        );
    }
}

/// Only a value's length affects the tree.
fn value() -> impl Strategy<Value = Vec<u8>> {
    (any::<u8>(), 0..3000_usize).prop_map(|(byte, bytes)| vec![byte; bytes])
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_buckets_round_trip(
        buckets in prop::collection::btree_map(
            prop::collection::vec(any::<u8>(), 1..20),
            prop::collection::btree_map(prop::collection::vec(any::<u8>(), 1..600), value(), 0..60),
            0..12,
        )
    ) {
        assert_round_trip(&buckets);
    }
}
