//! The names of the objects. They carry enough to restore any revision or zxid even if the manifest
//! is lost.
//!
//! ```text
//!   manifest
//!   segments/<sequence / 1000>/<the fields of SegmentName>.<product>
//!   snapshots/<the fields of BaseName>/<part>                            the last part ends with `.end`
//!   notes/<the fields of a Note>                                         empty
//! ```
//!
//! Fields are hexadecimal and joined by `-`. The first has a fixed width, so that names sort by it.
//!
//! The *legacy* format of version 0.2.0 has no manifest, and uses `log/` and `base/`. Members of
//! that version ignore the other directories, so both formats stay valid through an upgrade and a
//! rollback.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consensus::Position;
use core::fmt;
use serde::{Deserialize, Serialize};

pub(crate) const SEGMENT_DIR: &str = "segments";
pub(crate) const BASE_DIR: &str = "snapshots";
pub(crate) const NOTE_DIR: &str = "notes";
pub(crate) const LEGACY_SEGMENT_DIR: &str = "log";
pub(crate) const LEGACY_BASE_DIR: &str = "base";
const SEGMENTS_PER_DIR: u64 = 1000;
const LAST_PART_SUFFIX: &str = ".end";
/// The number of random bits at the end of a base snapshot's id.
const BASE_ID_RANDOM_BITS: u32 = 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Product {
    Etcd,
    ZooKeeper,
}

/// Identifies a state of the cluster by its time and its revision or zxid.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Moment {
    /// Milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The revision or the zxid.
    pub point: u64,
}

/// The name of a segment. It describes the segment's entries, and the state of its timeline after
/// them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SegmentName {
    /// The segment's number, which continues across timelines. Members that upload at the same time
    /// use the same number, and the manifest then refers to only one of their segments.
    pub sequence: u64,
    /// The position of the last entry. That entry always has data.
    pub last: Position,
    /// The CRC-32C of that entry's data. With `last`, it shows whether a member's log has the same
    /// history.
    pub last_checksum: u32,
    /// A random id other than 0.
    pub id: u64,
    /// The id of the previous segment, or 0 if there is none.
    pub parent: u64,
    /// The archive's random id.
    pub archive: u64,
    /// The timeline's number. In the legacy format, the sequence number of the last segment without
    /// a parent.
    pub timeline: u64,
    /// The latest state that this segment is known to reach.
    pub end: Moment,
    /// The time of the newest write.
    pub written_ms: u64,
    /// The id of the timeline's newest base snapshot, or 0.
    pub base_id: u64,
    /// Whether the segment contains a [`StateHash`](crate::StateHash).
    pub has_hash: bool,
    pub product: Product,
    pub format: SegmentFormat,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SegmentFormat {
    Legacy {
        bytes_until_base: u64,
    },
    /// The entries follow the position `after`. `bytes` is the size of their data before
    /// compression.
    Current {
        after: Position,
        bytes: u64,
    },
}

/// The name of a base snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BaseName {
    /// The manifest's generation when the upload began, followed by random bits. In the legacy
    /// format, the snapshot's time.
    pub id: u64,
    pub moment: Moment,
    pub position: Position,
    pub is_legacy: bool,
}

/// The name of one of the objects into which a base snapshot is split.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PartName {
    pub base: BaseName,
    pub number: u64,
    pub is_last: bool,
}

/// A fact that could not be written to the manifest, because the archive was full. It is encoded in
/// the name of an empty object, which a full archive may still accept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Note {
    /// Everything before this base snapshot has expired, and may be deleted.
    Expired { base_id: u64 },
    /// A member's retention setting. It no longer applies once the manifest has another generation,
    /// or the member with this data `directory` has written a later note.
    Retention { generation: u64, directory: u64, wall_ms: u64, age_ms: u64, retention_ms: u64 },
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
        let time = i64::try_from(self.time_ms)
            .ok()
            .and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
        format!("{:.3}", time.unwrap_or(jiff::Timestamp::MAX))
    }
}

impl SegmentName {
    /// Returns `None` for any other object.
    pub fn parse(path: &str) -> Option<SegmentName> {
        let (fields, product) = path.rsplit_once('/')?.1.split_once('.')?;
        let fields = parse_fields(fields)?;
        let (
            &[
                sequence,
                epoch,
                index,
                checksum,
                id,
                parent,
                archive,
                timeline,
                time_ms,
                point,
                written_ms,
                base_id,
            ],
            rest,
        ) = fields.split_first_chunk()?;
        let (format, has_hash) = match *rest {
            [bytes_until_base, has_hash] => (SegmentFormat::Legacy { bytes_until_base }, has_hash),
            [epoch, index, bytes, has_hash] => {
                (SegmentFormat::Current { after: Position { epoch, index }, bytes }, has_hash)
            }
            _ => return None,
        };

        let name = SegmentName {
            sequence,
            last: Position { epoch, index },
            last_checksum: checksum.try_into().ok()?,
            id,
            parent,
            archive,
            timeline,
            end: Moment { time_ms, point },
            written_ms,
            base_id,
            has_hash: has_hash != 0,
            product: [Product::Etcd, Product::ZooKeeper]
                .into_iter()
                .find(|known| known.name() == product)?,
            format,
        };

        // Requests rebuild the path from the name, so any other spelling would miss the object.
        (name.to_string() == path).then_some(name)
    }

    pub fn is_legacy(&self) -> bool {
        matches!(self.format, SegmentFormat::Legacy { .. })
    }

    /// The size of its entries, if the name has it.
    pub(crate) fn bytes(&self) -> Option<u64> {
        if let SegmentFormat::Current { bytes, .. } = self.format { Some(bytes) } else { None }
    }

    /// The earliest position from which this segment and its successors are known to have every
    /// entry.
    pub(crate) fn start(&self) -> Position {
        match self.format {
            SegmentFormat::Legacy { .. } => self.last,
            SegmentFormat::Current { after, .. } => after,
        }
    }

    /// Whether a replay on `base` needs this segment: it has a later entry than `base`, or refers
    /// to it.
    pub(crate) fn follows(&self, base: &BaseName) -> bool {
        self.last > base.position || self.base_id == base.id
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SegmentName {
            sequence,
            last,
            last_checksum,
            id,
            parent,
            archive,
            timeline,
            end,
            written_ms,
            base_id,
            ..
        } = *self;
        let dir = if self.is_legacy() { LEGACY_SEGMENT_DIR } else { SEGMENT_DIR };
        write!(f, "{dir}/{:08x}/{sequence:011x}", sequence / SEGMENTS_PER_DIR)?;

        let fields = [
            last.epoch,
            last.index,
            last_checksum.into(),
            id,
            parent,
            archive,
            timeline,
            end.time_ms,
            end.point,
        ];
        for field in fields.into_iter().chain([written_ms, base_id]) {
            write!(f, "-{field:x}")?;
        }
        match self.format {
            SegmentFormat::Legacy { bytes_until_base } => write!(f, "-{bytes_until_base:x}")?,
            SegmentFormat::Current { after, bytes } => {
                write!(f, "-{:x}-{:x}-{bytes:x}", after.epoch, after.index)?
            }
        }
        write!(f, "-{}.{}", u8::from(self.has_hash), self.product.name())
    }
}

impl BaseName {
    pub(crate) fn new_id(generation: u64, random: u64) -> u64 {
        (generation << BASE_ID_RANDOM_BITS) | (random % (1 << BASE_ID_RANDOM_BITS))
    }

    pub(crate) fn generation(&self) -> u64 {
        self.id >> BASE_ID_RANDOM_BITS
    }

    fn parse(path: &str) -> Option<BaseName> {
        let fields = parse_fields(path.split_once('/')?.1)?;
        let (id, &[time_ms, point, epoch, index]) = fields.split_last_chunk()?;
        let name = BaseName {
            id: id.first().copied().unwrap_or(time_ms),
            moment: Moment { time_ms, point },
            position: Position { epoch, index },
            is_legacy: id.is_empty(),
        };
        (name.to_string() == path).then_some(name)
    }
}

impl fmt::Display for BaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BaseName {
            id,
            moment: Moment { time_ms, point },
            position: Position { epoch, index },
            is_legacy,
        } = *self;
        if is_legacy {
            write!(f, "{LEGACY_BASE_DIR}/")?;
        } else {
            write!(f, "{BASE_DIR}/{id:014x}-")?;
        }
        write!(f, "{time_ms:012x}-{point:x}-{epoch:x}-{index:x}")
    }
}

impl PartName {
    /// Returns `None` for any other object.
    pub fn parse(path: &str) -> Option<PartName> {
        let (base, part) = path.rsplit_once('/')?;
        let name = PartName {
            base: BaseName::parse(base)?,
            number: u64::from_str_radix(part.trim_end_matches(LAST_PART_SUFFIX), 16).ok()?,
            is_last: part.ends_with(LAST_PART_SUFFIX),
        };
        (name.to_string() == path).then_some(name)
    }
}

impl fmt::Display for PartName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}/{:06x}{}",
            self.base,
            self.number,
            if self.is_last { LAST_PART_SUFFIX } else { "" }
        )
    }
}

impl Note {
    /// Returns `None` for any other object.
    pub fn parse(path: &str) -> Option<Note> {
        let note = match parse_fields(path.split_once('/')?.1)?[..] {
            [base_id] => Note::Expired { base_id },
            [generation, directory, wall_ms, age_ms, retention_ms] => {
                Note::Retention { generation, directory, wall_ms, age_ms, retention_ms }
            }
            _ => return None,
        };
        (note.to_string() == path).then_some(note)
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Note::Expired { base_id } => write!(f, "{NOTE_DIR}/{base_id:x}"),
            Note::Retention { generation, directory, wall_ms, age_ms, retention_ms } => {
                write!(
                    f,
                    "{NOTE_DIR}/{generation:x}-{directory:x}-{wall_ms:x}-{age_ms:x}-{retention_ms:x}"
                )
            }
        }
    }
}

macro_rules! serialize_as_path {
    ($name:ty) => {
        impl From<$name> for String {
            fn from(name: $name) -> String {
                name.to_string()
            }
        }

        impl TryFrom<String> for $name {
            type Error = &'static str;

            fn try_from(path: String) -> Result<Self, Self::Error> {
                Self::parse(&path).ok_or("invalid object name")
            }
        }
    };
}

serialize_as_path!(SegmentName);
serialize_as_path!(BaseName);

fn parse_fields(text: &str) -> Option<Vec<u64>> {
    text.split('-').map(|field| u64::from_str_radix(field, 16).ok()).collect()
}
