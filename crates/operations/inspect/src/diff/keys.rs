//! Compares etcd keys by merging two ranges, one chunk of each at a time.

use super::{Difference, Place, Report, Side};
use anyhow::{Context, Error, Result, bail};
use archive::Target;
use bytes::Bytes;
use cli::scratch::ScratchDir;
use etcd_client::{BatchClient, prefix_range};
use etcd_migrate::stored::StoredKeys;
use etcd_wire::pb::etcdserverpb as pb;
use keyspace::{RangeCursor, RangeRequest};
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::path::Path;

/// Target size of a page from a cluster.
const PAGE_BYTES: usize = 8 << 20;
/// Number of keys in the first page, whose values have an unknown size.
const FIRST_PAGE_KEYS: i64 = 16;
/// Maximum number of keys per page. Go etcd counts the whole range for each page.
const PAGE_KEYS_MAX: i64 = 20_000;

struct Key {
    /// Without the side's prefix.
    name: Bytes,
    value: Bytes,
    has_lease: bool,
}

struct Reader {
    pages: Pages,
    keys: VecDeque<Key>,
    prefix_length: usize,
    revision: i64,
}

enum Pages {
    Stored(Box<StoredKeys>, RangeCursor),
    /// The request is `None` after the last page.
    Cluster(Box<BatchClient>, Option<pb::RangeRequest>),
}

/// Returns the revisions that were compared.
pub(super) fn compare(sides: &[Side; 2], report: &mut Report) -> Result<[String; 2]> {
    let scratch = ScratchDir::inside(&std::env::temp_dir())?;
    let mut first = Reader::open(&sides[0], &scratch.path().join("first"))?;
    let mut second = Reader::open(&sides[1], &scratch.path().join("second"))?;
    report.lines.show_progress("comparing");

    loop {
        let order = match (first.peek()?, second.peek()?) {
            (None, None) => break,
            (Some(first), Some(second)) => first.name.cmp(&second.name),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
        };
        let keys = [first.take(order.is_le()), second.take(order.is_ge())];
        if report.args.skip_ephemeral && keys.iter().flatten().any(|key| key.has_lease) {
            continue;
        }

        let values = [0, 1].map(|side| keys[side].as_ref().map(|key| key.value.clone()));
        if values[0] == values[1] {
            report.same += 1;
        } else if let Some(key) = keys.iter().flatten().next() {
            let name = [&sides[0].selection.name[..], &key.name].concat().into();
            report.print(&Difference { name, values, acls: None })?;
        }
    }
    Ok([first, second].map(|reader| format!("revision {}", reader.revision)))
}

impl Reader {
    fn open(side: &Side, scratch: &Path) -> Result<Reader> {
        let (key, range_end) = prefix_range(&side.selection.name);
        let (pages, revision) = match (&side.place, side.target) {
            (Place::Source(source), target) => {
                let keys = source.read_keys(target, scratch)?.state;
                let request = RangeRequest { key, range_end, ..RangeRequest::default() };
                let (result, cursor) = keys.range(request).map_err(Error::msg)?;
                (Pages::Stored(Box::new(keys), cursor), result.revision)
            }
            (Place::Cluster(_), Target::Time(_)) => {
                bail!("a running cluster records no times; give a revision, or read its archive")
            }
            (Place::Cluster(arguments), target) => {
                let client = BatchClient::connect(arguments)?;
                let revision = if let Target::Point(point) = target { point as i64 } else { 0 };
                let limit = FIRST_PAGE_KEYS;
                let request =
                    pb::RangeRequest { key, range_end, revision, limit, ..Default::default() };
                (Pages::Cluster(Box::new(client), Some(request)), revision)
            }
        };

        let prefix_length = side.selection.name.len();
        let mut reader = Reader { pages, keys: VecDeque::new(), prefix_length, revision };
        reader.peek()?;
        Ok(reader)
    }

    fn peek(&mut self) -> Result<Option<&Key>> {
        if self.keys.is_empty() {
            self.read_page()?;
        }
        Ok(self.keys.front())
    }

    /// Takes the key that [`Reader::peek`] has returned, if `is_due`.
    fn take(&mut self, is_due: bool) -> Option<Key> {
        is_due.then(|| self.keys.pop_front()).flatten()
    }

    fn read_page(&mut self) -> Result<()> {
        let key = |name: Bytes, value, lease: i64| Key {
            name: name.slice(self.prefix_length..),
            value,
            has_lease: lease != 0,
        };
        match &mut self.pages {
            Pages::Stored(keys, cursor) => {
                let chunk = keys.next_chunk(cursor).map_err(Error::msg)?;
                self.keys.extend(chunk.into_iter().map(|kv| key(kv.key, kv.value, kv.lease)));
            }
            Pages::Cluster(client, next) => {
                let Some(request) = next.take() else { return Ok(()) };
                let page = client
                    .range(&request)
                    .with_context(|| format!("cannot read from {}", client.endpoints()))?;
                if self.revision == 0 {
                    self.revision = page.header.unwrap_or_default().revision;
                }

                *next = page.kvs.last().filter(|_| page.more).map(|last| {
                    let bytes: usize =
                        page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
                    let fitting = (PAGE_BYTES * page.kvs.len() / bytes.max(1)) as i64;
                    pb::RangeRequest {
                        key: [&last.key[..], b"\0"].concat().into(),
                        revision: self.revision,
                        limit: fitting.clamp(1, (4 * request.limit).min(PAGE_KEYS_MAX)),
                        ..request
                    }
                });
                self.keys.extend(page.kvs.into_iter().map(|kv| key(kv.key, kv.value, kv.lease)));
            }
        }
        Ok(())
    }
}
