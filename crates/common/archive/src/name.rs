//! The names of the objects. They carry all metadata, so a listing is enough to continue the archive or to plan a restore.
//!
//! ```text
//!   log/<sequence / 1000>/<the fields of SegmentName>.<product>
//!   base/<the fields of BaseName>/<part>                            the last part ends with `.end`
//! ```
//!
//! Fields are hexadecimal and joined by `-`. The first has a fixed width, so that names sort by it.

use consensus::Position;
use std::fmt;

pub(crate) const LOG_DIR: &str = "log";
pub(crate) const BASE_DIR: &str = "base";
pub(crate) const SEGMENTS_PER_DIR: u64 = 1000;
const LAST_PART_SUFFIX: &str = ".end";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Product {
    Etcd,
    ZooKeeper,
}

/// A state of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Moment {
    /// Milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The revision or the zxid.
    pub point: u64,
}

/// A part of the log, and the state of the archive after it. The greatest name is the archive's *head*.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SegmentName {
    /// Members that upload at the same time use the same number.
    pub(crate) sequence: u64,
    /// The last entry, which is never empty.
    pub(crate) last: Position,
    pub(crate) last_checksum: u32,
    /// Random, and not 0.
    pub(crate) id: u64,
    /// The id of the previous segment, or 0 at the start of the archive and after a gap.
    pub(crate) parent: u64,
    /// The archive's random id.
    pub(crate) archive: u64,
    /// The sequence number of the last segment without a parent.
    pub(crate) chain: u64,
    /// The latest state that this segment is known to reach.
    pub(crate) end: Moment,
    /// The time of the newest write.
    pub(crate) written_ms: u64,
    /// The time of the chain's newest base snapshot, or 0.
    pub(crate) base_ms: u64,
    /// The size of the entries that may follow before another base snapshot is due.
    pub(crate) bytes_until_base: u64,
    pub(crate) has_hash: bool,
    pub(crate) product: Product,
}

/// A snapshot of the state machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct BaseName {
    pub(crate) moment: Moment,
    pub(crate) position: Position,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PartName {
    pub(crate) base: BaseName,
    pub(crate) number: u64,
    pub(crate) is_last: bool,
}

impl Product {
    pub fn name(self) -> &'static str {
        match self {
            Product::Etcd => "etcd",
            Product::ZooKeeper => "zookeeper",
        }
    }

    /// A revision or a zxid, as the product's tools print it.
    pub fn point(self, point: u64) -> String {
        match self {
            Product::Etcd => format!("revision {point}"),
            Product::ZooKeeper => format!("zxid {point:#x}"),
        }
    }

    pub fn describe(self, moment: Moment) -> String {
        format!("{} at {}", self.point(moment.point), moment.time())
    }
}

impl Moment {
    /// The time in RFC 3339.
    pub fn time(self) -> String {
        let time = i64::try_from(self.time_ms).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
        format!("{:.3}", time.unwrap_or(jiff::Timestamp::MAX))
    }
}

impl SegmentName {
    /// Sorts directly before all segments from `sequence` on.
    pub(crate) fn prefix(sequence: u64) -> String {
        format!("{LOG_DIR}/{:08x}/{sequence:011x}", sequence / SEGMENTS_PER_DIR)
    }

    /// Returns `None` for any other object.
    pub(crate) fn parse(path: &str) -> Option<SegmentName> {
        let (fields, product) = path.rsplit_once('/')?.1.split_once('.')?;
        let [sequence, epoch, index, checksum, id, parent, archive, chain, time_ms, point, written_ms, base_ms, bytes, has_hash] =
            parse_fields(fields)?;
        let name = SegmentName {
            sequence,
            last: Position { epoch, index },
            last_checksum: checksum.try_into().ok()?,
            id,
            parent,
            archive,
            chain,
            end: Moment { time_ms, point },
            written_ms,
            base_ms,
            bytes_until_base: bytes,
            has_hash: has_hash != 0,
            product: [Product::Etcd, Product::ZooKeeper].into_iter().find(|known| known.name() == product)?,
        };
        (name.to_string() == path).then_some(name)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SegmentName { last, id, parent, archive, chain, end, written_ms, base_ms, bytes_until_base, .. } = *self;
        f.write_str(&SegmentName::prefix(self.sequence))?;
        let fields = [last.epoch, last.index, self.last_checksum.into(), id, parent, archive, chain, end.time_ms, end.point];
        for field in fields.into_iter().chain([written_ms, base_ms, bytes_until_base, self.has_hash.into()]) {
            write!(f, "-{field:x}")?;
        }
        write!(f, ".{}", self.product.name())
    }
}

impl PartName {
    /// Returns `None` for any other object.
    pub(crate) fn parse(path: &str) -> Option<PartName> {
        let (fields, part) = path.strip_prefix(BASE_DIR)?.strip_prefix('/')?.split_once('/')?;
        let [time_ms, point, epoch, index] = parse_fields(fields)?;
        let name = PartName {
            base: BaseName { moment: Moment { time_ms, point }, position: Position { epoch, index } },
            number: u64::from_str_radix(part.trim_end_matches(LAST_PART_SUFFIX), 16).ok()?,
            is_last: part.ends_with(LAST_PART_SUFFIX),
        };
        (name.to_string() == path).then_some(name)
    }
}

impl fmt::Display for BaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BaseName { moment: Moment { time_ms, point }, position: Position { epoch, index } } = self;
        write!(f, "{BASE_DIR}/{time_ms:012x}-{point:x}-{epoch:x}-{index:x}")
    }
}

impl fmt::Display for PartName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:06x}{}", self.base, self.number, if self.is_last { LAST_PART_SUFFIX } else { "" })
    }
}

fn parse_fields<const N: usize>(text: &str) -> Option<[u64; N]> {
    let fields: Option<Vec<u64>> = text.split('-').map(|field| u64::from_str_radix(field, 16).ok()).collect();
    fields?.try_into().ok()
}
