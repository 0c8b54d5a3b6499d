//! What is wrong with a file is named.

use super::written::{Buckets, write};
use etcd_migrate::bolt::{BoltFile, BoltReadError, PAGE_BYTES, Value};

/// Two leaves below a branch (pages 3, 4 and 5), and the root on page 6.
fn file() -> Vec<u8> {
    let rows = (0..6u8).map(|number| (vec![b'a' + number], vec![number; 1000])).collect();
    write(&Buckets::from([(b"key".to_vec(), rows)]))
}

fn trouble(file: &[u8]) -> String {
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

/// What is found once `bytes` are at `at` of `page`.
fn with(page: usize, at: usize, bytes: &[u8]) -> String {
    let mut file = file();
    let at = page * PAGE_BYTES + at;
    file[at..at + bytes.len()].copy_from_slice(bytes);
    trouble(&file)
}

#[test]
fn damage_is_named() {
    assert_eq!(trouble(&file()), "nothing");
    assert_eq!(trouble(b""), "is not a bbolt file: it is too short");
    assert_eq!(trouble(&[7; 10_000]), "is not a bbolt file: it does not begin like one");
    assert_eq!(trouble(&file()[..PAGE_BYTES * 6]), "is cut off: it has 24576 bytes, and should have 28672");
    assert_eq!(with(4, 0, &[9]), "is damaged: page 4 says that it is page 9");
    assert_eq!(with(4, 8, &[16]), "is damaged: page 4 should have rows or refer to others, but is of another kind");
    assert_eq!(with(4, 10, &[0, 1]), "is damaged: page 4 says that it has 256 rows, for which it is too short");
    assert_eq!(with(4, 10, &[0]), "is damaged: page 4 is empty");
    assert_eq!(with(4, 12, &[200]), "is damaged: page 4 goes on for 201 pages, behind the last one");
    assert_eq!(with(4, 20, &[0, 0]), "is damaged: page 4 has a row where its header is");
    assert_eq!(with(4, 28, &[0, 200]), "is damaged: page 4 has a row that goes beyond its end");
    assert_eq!(with(4, 24, &[0]), "is damaged: page 4 begins before the key by which it was found");
    assert_eq!(with(3, 40, &[0]), "is damaged: page 3 has a row without a key");
    // Of the branch's second element: the page, then the key.
    assert_eq!(with(5, 40, &[99]), "is damaged: page 99 is not among the 7 in use, but is referred to");
    assert_eq!(with(5, 40, &[3]), "is damaged: page 3 begins before the key by which it was found");
    assert_eq!(with(5, 49, b"a"), "is damaged: page 5 refers to other pages out of order");
    assert_eq!(with(5, 24, &[5]), "is damaged: page 5 is below itself");
}
