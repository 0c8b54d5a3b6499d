//! Iterates over the rows of a bucket in key order.
//!
//! The traversal makes the same checks as `bbolt check`: keys within a page ascend, and lie between
//! the page's branch key in its parent and the next branch key. A page can therefore be visited
//! twice only if a branch's first element points to itself or to an ancestor. The depth limit
//! detects that case. Rows that overlap could make a small file hold any amount of data, so a bucket
//! may not have more bytes than the file.

use super::error::{BoltReadError, corrupt};
use super::page::{BUCKET_FLAG, ELEMENT_BYTES, HEADER_BYTES, Kind, u32_at, u64_at};
use super::reader::{BoltFile, Bucket, Page, Root};
use super::source::ReadAt;
use bytes::Bytes;

/// Maximum tree depth. A valid tree cannot reach it, because every branch has at least two
/// children.
const MAX_DEPTH: usize = 64;

const BUCKET_HEADER_BYTES: usize = 16;

/// A key-value pair in a bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// Never empty.
    pub key: Bytes,
    pub value: Value,
}

/// The value of a row: bytes or a nested bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    Bytes(Bytes),
    Bucket(Bucket),
}

/// Reads rows one by one.
#[derive(Debug)]
pub struct RowReader<'a, S> {
    file: &'a BoltFile<S>,
    /// The bucket's root, until iteration starts.
    begin: Option<Root>,
    /// The pages from the root to the current position.
    path: Vec<PageCursor>,
    /// The key of the previous row.
    last: Option<Bytes>,
    /// The total size of the rows and branch keys so far.
    read_bytes: u64,
}

/// A cursor in one page on the path from the root to the current leaf.
#[derive(Debug)]
struct PageCursor {
    page: Page,
    elements: Bytes,
    /// Index of the next element.
    next: usize,
    /// Key of the previous element.
    last: Option<Bytes>,
    /// Exclusive upper bound of this page's keys: the branch key of the next page, if any.
    upper_bound: Option<Bytes>,
}

impl<'a, S: ReadAt> RowReader<'a, S> {
    pub(super) fn new(file: &'a BoltFile<S>, bucket: Bucket) -> RowReader<'a, S> {
        RowReader { file, begin: Some(bucket.root), path: Vec::new(), last: None, read_bytes: 0 }
    }

    /// Returns the next row, or `None` at the end. The reader must not be used after an error.
    #[expect(
        clippy::should_implement_trait,
        reason = "iteration is fallible, and callers stop at the first error with `?`"
    )]
    pub fn next(&mut self) -> Result<Option<Row>, BoltReadError> {
        self.begin()?;
        while let Some(level) = self.path.last_mut() {
            if level.next == level.page.count {
                self.path.pop();
                continue;
            }
            let element = level.next * ELEMENT_BYTES;
            level.next += 1;
            match level.page.kind {
                Kind::Leaf => return self.row(element).map(Some),
                _ => self.descend(element)?,
            }
        }
        Ok(None)
    }

    /// Seeks directly to the last row.
    pub(super) fn last(mut self) -> Result<Option<Row>, BoltReadError> {
        self.begin()?;
        while let Some(level) = self.path.last() {
            let Some(last) = level.page.count.checked_sub(1) else { return Ok(None) };
            match level.page.kind {
                Kind::Leaf => return self.row(last * ELEMENT_BYTES).map(Some),
                _ => self.descend(last * ELEMENT_BYTES)?,
            }
        }
        Ok(None)
    }

    /// Loads the root page on the first call.
    fn begin(&mut self) -> Result<(), BoltReadError> {
        match self.begin.take() {
            Some(Root::Page(page)) => self.enter(page, None, None)?,
            Some(Root::Inline { parent_page: within, leaf }) => {
                self.push(Page::inline(within, leaf)?, None, None)?
            }
            None => {}
        }
        Ok(())
    }

    fn row(&mut self, element: usize) -> Result<Row, BoltReadError> {
        let level = self.path.last().expect("the path is not empty");
        let flags = u32_at(&level.elements, element);
        let key_bytes = u32_at(&level.elements, element + 8);
        let value_bytes = u32_at(&level.elements, element + 12);
        let offset = level.data_offset(element, u32_at(&level.elements, element + 4))?;
        let mut value =
            self.file.bytes(&level.page, offset, u64::from(key_bytes) + u64::from(value_bytes))?;
        let key = value.split_to(key_bytes as usize);
        let page = level.page.id;
        if key.is_empty() {
            return Err(corrupt(page, "has a row with an empty key"));
        }
        if self.last.as_ref().is_some_and(|last| *last >= key)
            || level.upper_bound.as_ref().is_some_and(|upper_bound| key >= *upper_bound)
        {
            return Err(corrupt(page, "has keys out of order"));
        }
        self.count(page, key.len() + value.len())?;
        self.last = Some(key.clone());
        let value = if flags & BUCKET_FLAG == 0 {
            Value::Bytes(value)
        } else {
            Value::Bucket(bucket(page, value)?)
        };
        Ok(Row { key, value })
    }

    fn descend(&mut self, element: usize) -> Result<(), BoltReadError> {
        let level = self.path.last().expect("the path is not empty");
        let key = level.branch_key(self.file, element)?;
        let next = element + ELEMENT_BYTES;
        let upper_bound = if next < level.elements.len() {
            Some(level.branch_key(self.file, next)?)
        } else {
            level.upper_bound.clone()
        };
        let in_order = level.last.as_ref().is_none_or(|last| *last < key)
            && upper_bound.as_ref().is_none_or(|upper_bound| key < *upper_bound);
        if !in_order {
            return Err(corrupt(level.page.id, "has branch keys out of order"));
        }
        let page = u64_at(&level.elements, element + 8);
        self.count(level.page.id, key.len())?;
        self.path.last_mut().expect("the path is not empty").last = Some(key.clone());
        self.enter(page, Some(key), upper_bound)
    }

    fn count(&mut self, page: u64, bytes: usize) -> Result<(), BoltReadError> {
        self.read_bytes += bytes as u64;
        if self.read_bytes > self.file.content_bytes() {
            return Err(corrupt(page, "has rows that overlap"));
        }
        Ok(())
    }

    fn enter(
        &mut self,
        page: u64,
        lower_bound: Option<Bytes>,
        upper_bound: Option<Bytes>,
    ) -> Result<(), BoltReadError> {
        if self.path.len() == MAX_DEPTH {
            return Err(corrupt(page, "is part of a cycle"));
        }
        self.push(self.file.page(page)?, lower_bound, upper_bound)
    }

    /// `lower_bound` is the page's branch key in its parent, or `None` for a bucket's root.
    fn push(
        &mut self,
        page: Page,
        lower_bound: Option<Bytes>,
        upper_bound: Option<Bytes>,
    ) -> Result<(), BoltReadError> {
        if page.count == 0 && (lower_bound.is_some() || page.kind == Kind::Branch) {
            return Err(corrupt(page.id, "is empty"));
        }
        let elements =
            self.file.bytes(&page, HEADER_BYTES as u64, (page.count * ELEMENT_BYTES) as u64)?;
        let level = PageCursor { page, elements, next: 0, last: None, upper_bound };
        if let Some(lower_bound) = lower_bound {
            let first = match level.page.kind {
                Kind::Branch => level.branch_key(self.file, 0)?,
                _ => level.leaf_key(self.file, 0)?,
            };
            if first < lower_bound {
                return Err(corrupt(level.page.id, "has a key below its parent's branch key"));
            }
        }
        self.path.push(level);
        Ok(())
    }
}

impl PageCursor {
    /// Returns the offset of an element's data within the page.
    fn data_offset(&self, element: usize, relative: u32) -> Result<u64, BoltReadError> {
        let data_offset = (HEADER_BYTES + element) as u64 + u64::from(relative);
        if data_offset < (HEADER_BYTES + self.elements.len()) as u64 {
            return Err(corrupt(self.page.id, "has a row that overlaps the element headers"));
        }
        Ok(data_offset)
    }

    fn branch_key<S: ReadAt>(
        &self,
        file: &BoltFile<S>,
        element: usize,
    ) -> Result<Bytes, BoltReadError> {
        let data_offset = self.data_offset(element, u32_at(&self.elements, element))?;
        file.bytes(&self.page, data_offset, u64::from(u32_at(&self.elements, element + 4)))
    }

    fn leaf_key<S: ReadAt>(
        &self,
        file: &BoltFile<S>,
        element: usize,
    ) -> Result<Bytes, BoltReadError> {
        let data_offset = self.data_offset(element, u32_at(&self.elements, element + 4))?;
        file.bytes(&self.page, data_offset, u64::from(u32_at(&self.elements, element + 8)))
    }
}

fn bucket(page: u64, mut value: Bytes) -> Result<Bucket, BoltReadError> {
    if value.len() < BUCKET_HEADER_BYTES {
        return Err(corrupt(page, "has a truncated bucket header"));
    }
    let root = match u64_at(&value, 0) {
        0 => Root::Inline { parent_page: page, leaf: value.split_off(BUCKET_HEADER_BYTES) },
        root => Root::Page(root),
    };
    Ok(Bucket { root })
}
