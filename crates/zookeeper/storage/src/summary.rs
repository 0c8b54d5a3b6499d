//! The log's summary, `version-2/quorate.synced`: evidence of what was durable, outside the files
//! that may be damaged.
//!
//! ```text
//!   offset 0    head   "QUORSYN1", last zxid, file, end, acceptedEpoch, currentEpoch, next currentEpoch, directory, CRC-32C
//!   offset 256  batch  "QUORBAT1", maximum unsynced bytes, CRC-32C; only once a batch has exceeded the default
//!   offset 512  links  "QUORLNK1", first zxid of a log file, the preceding zxid, CRC-32C; repeated
//! ```
//!
//! Every field is a big-endian u64. The head is overwritten after each sync of the log, but is
//! synced only now and then, so it is a lower bound. It reveals a lost end of the log. Links reveal
//! a gap before a file that starts an epoch, where zxids do not.
//!
//! Java and earlier releases ignore the file, so it may be outdated. Recovery works without it, and
//! rewrites it.

use crate::damage::is_damage;
use crate::directory::{VERSION_DIR, path, replace_unsynced, sync_version_dir};
use consensus::{Position, SmallMap};
use std::io;
use storage::{Disk, DiskError, DiskOperation, File, disk_error};

pub(crate) const LOG_SUMMARY: &str = "quorate.synced";

const HEAD_MAGIC: &[u8; 8] = b"QUORSYN1";
const LINK_MAGIC: &[u8; 8] = b"QUORLNK1";
const BATCH_MAGIC: &[u8; 8] = b"QUORBAT1";
const BATCH_OFFSET: usize = 256;
const LINKS_OFFSET: usize = 512;
const LINK_BYTES: usize = 32;
/// Maximum number of bytes read from the file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The last transaction before each log file that starts an epoch, by the file's first transaction.
pub(crate) type Links = SmallMap<Position, Position>;

/// The durable state at one instant.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Head {
    pub(crate) last: Position,
    /// The open log file and the end offset of `last` in it. If `None`, any later transaction is in
    /// a new file.
    pub(crate) open_file: Option<(u64, u64)>,
    pub(crate) accepted: u64,
    pub(crate) current: u64,
    /// An upper bound of currentEpoch. It is synced before currentEpoch rises.
    pub(crate) next_current: u64,
}

/// The contents of the file at startup.
#[derive(Clone, Default, Debug)]
pub(crate) struct Evidence {
    pub(crate) head: Option<Head>,
    pub(crate) links: Links,
    /// The limit on unsynced bytes if it was raised, or 0.
    pub(crate) batch_bytes: u64,
    /// Whether the file was copied from a running server. The log may then have been copied earlier
    /// than the head.
    pub(crate) is_live_copy: bool,
    pub(crate) is_corrupt: bool,
    /// Whether damage may have destroyed a link.
    pub(crate) has_lost_links: bool,
}

impl Evidence {
    pub(crate) fn read(disk: &Disk) -> Result<Evidence, DiskError> {
        let read = disk.open(&path(LOG_SUMMARY)).and_then(|file| {
            let mut bytes = vec![0; file.len()?.min(FILE_BYTES_MAX) as usize];
            file.read_at(0, &mut bytes).map(|_| bytes)
        });
        let bytes = match read.map_err(file_error(disk, DiskOperation::Read)) {
            Err(error) if error.source.kind() == io::ErrorKind::NotFound => {
                return Ok(Evidence::default());
            }
            Err(error) if is_damage(&error) => Vec::new(),
            read => read?,
        };

        // Each part has its own checksum, so damage to one leaves the others usable.
        let mut evidence = Evidence::default();
        for link in bytes.get(LINKS_OFFSET..).unwrap_or_default().chunks(LINK_BYTES) {
            if let Some([first, preceding]) = decode(LINK_MAGIC, link) {
                evidence.links.insert(Position::from_zxid(first), Position::from_zxid(preceding));
            } else {
                evidence.has_lost_links = true;
            }
        }
        if let Some([batch_bytes]) =
            decode(BATCH_MAGIC, bytes.get(BATCH_OFFSET..).unwrap_or_default())
        {
            evidence.batch_bytes = batch_bytes;
        }
        if let Some([last, file, end, accepted, current, next_current, directory]) =
            decode(HEAD_MAGIC, &bytes)
        {
            let open_file = (end > 0).then_some((file, end));
            evidence.head = Some(Head {
                last: Position::from_zxid(last),
                open_file,
                accepted,
                current,
                next_current,
            });
            evidence.is_live_copy = open_file.is_some() && directory != directory_id(disk)?;
        }

        evidence.is_corrupt = evidence.head.is_none();
        evidence.has_lost_links |= evidence.is_corrupt;
        Ok(evidence)
    }

    /// Assumes a gap before each of the log `files` that starts an epoch, has no link, and begins
    /// within `snapshot`. The lost link may have been the only sign of one, and a leader must not
    /// send a DIFF across it.
    pub(crate) fn assume_gaps(&mut self, files: &[u64], snapshot: Position) {
        for first in files.iter().skip(1).map(|&number| Position::from_zxid(number)) {
            if first.index == 1 && first <= snapshot && !self.links.contains_key(&first) {
                self.links.insert(first, first.before_zxid());
            }
        }
    }
}

/// Whether Java, or an earlier release, has entered an epoch since this release last ran on a
/// directory with both data and log.
pub fn was_used_by_another_implementation(
    disk: &Disk,
    current_epoch: u64,
) -> Result<bool, DiskError> {
    Ok(Evidence::read(disk)?.head.is_some_and(|head| current_epoch > head.next_current))
}

/// The writer of the file.
pub(crate) struct Summary {
    disk: Disk,
    file: File,
    directory: u64,
    head: Head,
    length: u64,
    batch_bytes: u64,
    is_dirty: bool,
}

impl Summary {
    /// Atomically and durably replaces the file.
    pub(crate) fn create(disk: &Disk, head: Head, links: &Links) -> Result<Summary, DiskError> {
        let directory = directory_id(disk)?;
        let mut bytes = encode_head(head, directory);
        bytes.resize(LINKS_OFFSET, 0);
        bytes.extend(
            links.iter().flat_map(|(first, preceding)| {
                encode(LINK_MAGIC, &[first.zxid(), preceding.zxid()])
            }),
        );
        let file = replace_unsynced(disk, LOG_SUMMARY, &bytes)?;
        sync_version_dir(disk)?;
        Ok(Summary {
            disk: disk.clone(),
            file,
            directory,
            head,
            length: bytes.len() as u64,
            batch_bytes: 0,
            is_dirty: false,
        })
    }

    /// Fails if an operator has moved or replaced the log's directory, as for a restore.
    pub(crate) fn check_directory(&self) -> Result<(), DiskError> {
        if directory_id(&self.disk)? == self.directory {
            return Ok(());
        }
        Err(disk_error(&self.disk, DiskOperation::Continue, VERSION_DIR)(io::Error::other(
            "the directory was replaced",
        )))
    }

    /// Records a state that is already durable.
    pub(crate) fn record(&mut self, head: Head) -> Result<(), DiskError> {
        let head = Head { next_current: head.next_current.max(self.head.next_current), ..head };
        if std::mem::replace(&mut self.head, head) == head {
            return Ok(());
        }
        self.write(0, &encode_head(head, self.directory))
    }

    /// Must be called before the transactions after `last` are discarded on purpose.
    pub(crate) fn retract(&mut self, last: Position) -> Result<(), DiskError> {
        self.record(Head { last, open_file: None, ..self.head })?;
        self.sync()
    }

    /// Must be called before `epoch` can become currentEpoch.
    pub(crate) fn announce(&mut self, epoch: u64) -> Result<(), DiskError> {
        if epoch <= self.head.next_current {
            return Ok(());
        }
        self.record(Head { next_current: epoch, ..self.head })?;
        self.sync()
    }

    /// Must be called before the unsynced data can exceed [`crate::Options::batch_bytes`].
    pub(crate) fn announce_batch(&mut self, bytes: u64) -> Result<(), DiskError> {
        if bytes <= self.batch_bytes {
            return Ok(());
        }
        self.batch_bytes = bytes;
        self.write(BATCH_OFFSET as u64, &encode(BATCH_MAGIC, &[bytes]))?;
        self.sync()
    }

    /// Must be called before a log file that starts at `first` is created.
    pub(crate) fn link(&mut self, first: Position, preceding: Position) -> Result<(), DiskError> {
        if first.index > 1 {
            return Ok(());
        }
        self.write(self.length, &encode(LINK_MAGIC, &[first.zxid(), preceding.zxid()]))?;
        self.length += LINK_BYTES as u64;
        self.sync()
    }

    pub(crate) fn sync(&mut self) -> Result<(), DiskError> {
        if std::mem::take(&mut self.is_dirty) {
            self.file.sync().map_err(file_error(&self.disk, DiskOperation::Sync))?;
        }
        Ok(())
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.is_dirty = true;
        self.file.write_at(offset, bytes).map_err(file_error(&self.disk, DiskOperation::Write))
    }
}

/// Omits the device number, which may change at a reboot.
fn directory_id(disk: &Disk) -> Result<u64, DiskError> {
    let id = disk.inode(VERSION_DIR).map_err(disk_error(disk, DiskOperation::Open, VERSION_DIR))?;
    Ok(crc32c::crc32c(id.rsplit(':').next().unwrap_or_default().as_bytes()).into())
}

fn file_error(disk: &Disk, operation: DiskOperation) -> impl FnOnce(io::Error) -> DiskError {
    move |error| disk_error(disk, operation, &path(LOG_SUMMARY))(error)
}

fn encode_head(head: Head, directory: u64) -> Vec<u8> {
    let (file, end) = head.open_file.unwrap_or_default();
    encode(
        HEAD_MAGIC,
        &[head.last.zxid(), file, end, head.accepted, head.current, head.next_current, directory],
    )
}

fn encode(magic: &[u8; 8], fields: &[u64]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(8 * (fields.len() + 2));
    bytes.extend(magic);
    bytes.extend(fields.iter().flat_map(|field| field.to_be_bytes()));
    bytes.extend(u64::from(crc32c::crc32c(&bytes)).to_be_bytes());
    bytes
}

fn decode<const N: usize>(magic: &[u8; 8], bytes: &[u8]) -> Option<[u64; N]> {
    let fields =
        bytes.strip_prefix(magic)?.as_chunks::<8>().0.first_chunk::<N>()?.map(u64::from_be_bytes);
    bytes.starts_with(&encode(magic, &fields)).then_some(fields)
}
