//! Error messages for corrupt files.

use super::round_trip::{Buckets, write};
use etcd_migrate::bolt::{BoltFile, BoltReadError, PAGE_BYTES, Value};

/// Two leaves below a branch (pages 3, 4 and 5), and the root on page 6.
fn file() -> Vec<u8> {
    let rows = (0..6u8).map(|number| (vec![b'a' + number], vec![number; 1000])).collect();
    write(&Buckets::from([(b"key".to_vec(), rows)]))
}

fn read_error(file: &[u8]) -> String {
    let walk = || -> Result<(), BoltReadError> {
        let file = BoltFile::open(file)?;
        let mut names = file.rows(&file.root());
        while let Some(row) = names.next()? {
            let Value::Bucket(bucket) = row.value else { continue };
            let mut rows = file.rows(&bucket);
            while rows.next()?.is_some() {}
        }
        Ok(())
    };
    walk().map_or_else(|error| error.to_string(), |()| "nothing".to_owned())
}

/// Returns the error after overwriting `bytes` at `offset` in `page`.
fn patched_error(page: usize, offset: usize, bytes: &[u8]) -> String {
    let mut file = file();
    let offset = page * PAGE_BYTES + offset;
    file[offset..offset + bytes.len()].copy_from_slice(bytes);
    read_error(&file)
}

#[test]
fn errors_describe_the_corruption() {
    assert_eq!(read_error(&file()), "nothing");
    assert_eq!(read_error(b""), "is not a bbolt file: file too short");
    assert_eq!(read_error(&[7; 10_000]), "is not a bbolt file: invalid magic number");
    assert_eq!(
        read_error(&file()[..PAGE_BYTES * 6]),
        "is truncated: found 24576 bytes, expected 28672"
    );
    assert_eq!(patched_error(4, 0, &[9]), "is corrupt: page 4 has page ID 9 in its header");
    assert_eq!(patched_error(4, 8, &[16]), "is corrupt: page 4 is neither a leaf nor a branch");
    assert_eq!(
        patched_error(4, 10, &[0, 1]),
        "is corrupt: page 4 is too short for its 256 elements"
    );
    assert_eq!(patched_error(4, 10, &[0]), "is corrupt: page 4 is empty");
    assert_eq!(
        patched_error(4, 12, &[200]),
        "is corrupt: page 4 spans 201 pages, past the end of the file"
    );
    assert_eq!(
        patched_error(4, 20, &[0, 0]),
        "is corrupt: page 4 has a row that overlaps the element headers"
    );
    assert_eq!(
        patched_error(4, 28, &[0, 200]),
        "is corrupt: page 4 has a row that extends past the end of the page"
    );
    assert_eq!(
        patched_error(4, 24, &[0]),
        "is corrupt: page 4 has a key below its parent's branch key"
    );
    assert_eq!(patched_error(3, 40, &[0]), "is corrupt: page 3 has a row with an empty key");
    // Corrupt the child page ID, and then the key, of the branch's second element.
    assert_eq!(patched_error(5, 40, &[99]), "is corrupt: page 99 is out of range (page count 7)");
    assert_eq!(
        patched_error(5, 40, &[3]),
        "is corrupt: page 3 has a key below its parent's branch key"
    );
    assert_eq!(patched_error(5, 49, b"a"), "is corrupt: page 5 has branch keys out of order");
    assert_eq!(patched_error(5, 24, &[5]), "is corrupt: page 5 is part of a cycle");
}

#[test]
fn bucket_cannot_be_larger_than_its_file() {
    // The leaf on page 3 gets 100 rows whose keys and values share the same bytes.
    const DATA: usize = 1900;
    let mut file = file();
    let page = &mut file[3 * PAGE_BYTES..4 * PAGE_BYTES];
    page[10] = 100;
    page[DATA] = b'a';
    for row in 0..100 {
        let element = 16 + 16 * row;
        let fields = [0, DATA - element, 1 + row, 2000].map(|field| (field as u32).to_le_bytes());
        page[element..element + 16].copy_from_slice(fields.as_flattened());
    }
    assert_eq!(read_error(&file), "is corrupt: page 3 has rows that overlap");
}
