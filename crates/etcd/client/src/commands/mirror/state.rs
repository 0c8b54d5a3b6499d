//! The record of the destination's keys that the mirror wrote.
//!
//! The record is a local file, because keys at the destination would be visible to its applications
//! and might be outside the user's permissions. The file has a header line and then a log of
//! length-delimited [`Record`]s, of which the last one for each key applies.
//!
//! A put is recorded before it is sent, so that the mirror recognizes it after a crash. A claim
//! names a revision and a value, and is compared with the destination before use. A lost or
//! outdated file can therefore leave keys behind, but cannot cause a deletion.

use super::cluster::Page;
use crate::error::{Error, Result};
use bytes::Bytes;
use etcd_wire::pb::mvccpb::KeyValue;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use twox_hash::XxHash3_128;

const MAGIC: &str = "quorate mirror state 1 ";
/// The log is rewritten once it has this many records per key, and [`REWRITE_RECORDS_MIN`] in all.
const REWRITE_RECORDS_PER_KEY: usize = 4;
const REWRITE_RECORDS_MIN: usize = 10_000;

/// The source and the destination of a mirror.
pub(super) struct Identity<'a> {
    pub(super) endpoints: [&'a [String]; 2],
    pub(super) prefixes: [&'a [u8]; 2],
}

#[derive(Default)]
pub(super) struct State {
    claims: BTreeMap<Bytes, Claim>,
    log: Option<Log>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Claim {
    /// The last confirmed put.
    #[prost(message, optional, tag = "1")]
    written: Option<Put>,
    /// A put that may have been applied, at a later revision than the one it names.
    #[prost(message, optional, tag = "2")]
    pending: Option<Put>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Put {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(fixed64, tag = "2")]
    value_hash: u64,
}

#[derive(Message)]
struct Record {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    /// An empty claim removes the key. A record without a claim is corrupt.
    #[prost(message, optional, tag = "2")]
    claim: Option<Claim>,
}

struct Log {
    path: PathBuf,
    header: String,
    /// Holds an exclusive lock.
    file: File,
    records: usize,
    unsaved: Vec<u8>,
}

impl State {
    /// Opens `path`, or the default file of this mirror. If the default is not writable, as in many
    /// containers, the state is kept only in memory.
    pub(super) fn open(path: Option<&Path>, identity: &Identity<'_>) -> Result<State> {
        let header = format!("{MAGIC}{:016x}\n", hash(format!("{:?}", identity.prefixes)));
        let (path, file) = match path {
            Some(path) => (path.to_owned(), open_file(path).map_err(|error| failure(path, error))?),
            None => match open_default_file(identity) {
                Ok(opened) => opened,
                Err(error) => {
                    eprintln!(
                        "Warning: cannot create a state file ({error}), so keys that are deleted \
                         while the mirror is down will remain at the destination; set --state-file"
                    );
                    return Ok(State::default());
                }
            },
        };
        let log = Log { path: path.clone(), header, file, records: 0, unsaved: Vec::new() };
        State::load(log).map_err(|error| failure(&path, error))
    }

    fn load(mut log: Log) -> io::Result<State> {
        if !log.file.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        // The holder of the lock may have replaced the file since it was opened.
        log.path = fs::canonicalize(&log.path)?;
        match log.file.try_lock() {
            Ok(()) if log.file.metadata()?.ino() == fs::metadata(&log.path)?.ino() => {}
            Err(TryLockError::Error(error)) => return Err(error),
            _ => return Err(io::Error::other("another mirror is using it")),
        }

        let mut content = Vec::new();
        (&log.file).take(log.header.len() as u64).read_to_end(&mut content)?;
        if !content.is_empty() && content != log.header.as_bytes() {
            return Err(io::Error::other(if content.starts_with(MAGIC.as_bytes()) {
                "it belongs to a mirror with other prefixes"
            } else {
                "it is not the state of a mirror"
            }));
        }
        log.file.read_to_end(&mut content)?;

        // A crash can leave an incomplete record, which the rewrite removes.
        let mut state = State::default();
        let mut records = content.get(log.header.len()..).unwrap_or_default();
        while let Ok(Record { key, claim: Some(claim) }) =
            Record::decode_length_delimited(&mut records)
        {
            state.set(&key, claim);
        }
        log.rewrite(&state.claims)?;
        Ok(State { log: Some(log), ..state })
    }

    pub(super) fn len(&self) -> usize {
        self.claims.len()
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.claims.contains_key(key)
    }

    /// Returns the destination's revision of the last confirmed put.
    pub(super) fn revision(&self, key: &[u8]) -> Option<i64> {
        self.claim(key).written.map(|put| put.revision)
    }

    /// Whether the destination has the value of this key of the source.
    pub(super) fn is_current(&self, kv: &KeyValue) -> bool {
        let Claim { written, pending } = self.claim(&kv.key);
        pending.is_none() && written.is_some_and(|put| put.value_hash == hash(&kv.value))
    }

    /// Returns the claimed keys that belong in the page, but are not in it.
    pub(super) fn missing_from(&self, page: &Page) -> Vec<Bytes> {
        let keys = self.claims.range(page.bounds.clone()).map(|(key, _)| key);
        let is_missing = |key: &&Bytes| page.pairs.binary_search_by(|kv| kv.key.cmp(key)).is_err();
        keys.filter(is_missing).cloned().collect()
    }

    /// Records a put that is about to be sent to a destination at `revision`.
    pub(super) fn intend(&mut self, key: &[u8], value: &[u8], revision: i64) {
        let pending = Some(Put { revision, value_hash: hash(value) });
        self.set(key, Claim { pending, ..self.claim(key) });
    }

    pub(super) fn confirm(&mut self, key: &[u8], value: &[u8], revision: i64) {
        let written = Some(Put { revision, value_hash: hash(value) });
        self.set(key, Claim { written, pending: None });
    }

    pub(super) fn forget(&mut self, key: &[u8]) {
        self.set(key, Claim::default());
    }

    /// Claims a key of the source, provided that the destination turns out to have its value.
    pub(super) fn adopt(&mut self, kv: &KeyValue) {
        if !self.has(&kv.key) {
            self.intend(&kv.key, &kv.value, 0);
        }
    }

    /// Returns whether the mirror wrote this key of the destination, and corrects the claim.
    pub(super) fn observe(&mut self, kv: &KeyValue) -> bool {
        let Claim { written, pending } = self.claim(&kv.key);
        let found = Put { revision: kv.mod_revision, value_hash: hash(&kv.value) };
        let is_own = written == Some(found)
            || pending.is_some_and(|put| {
                put.value_hash == found.value_hash && put.revision < found.revision
            });
        self.set(&kv.key, Claim { written: is_own.then_some(found), pending: None });
        is_own
    }

    /// Makes the next copy write every key, for a destination that cannot be read.
    pub(super) fn doubt_all(&mut self) {
        for claim in self.claims.values_mut() {
            claim.pending = claim.pending.or(claim.written);
        }
    }

    /// Writes the changes, so that they survive the process.
    pub(super) fn save(&mut self) -> Result {
        let Some(log) = &mut self.log else { return Ok(()) };
        let is_long =
            log.records > REWRITE_RECORDS_MIN.max(REWRITE_RECORDS_PER_KEY * self.claims.len());
        let saved =
            if is_long { log.rewrite(&self.claims) } else { log.file.write_all(&log.unsaved) };
        log.unsaved.clear();
        saved.map_err(|error| failure(&log.path, error))
    }

    /// Writes the changes, so that they survive a power loss.
    pub(super) fn sync(&mut self) -> Result {
        self.save()?;
        let Some(log) = &self.log else { return Ok(()) };
        log.file.sync_data().map_err(|error| failure(&log.path, error))
    }

    fn claim(&self, key: &[u8]) -> Claim {
        self.claims.get(key).copied().unwrap_or_default()
    }

    fn set(&mut self, key: &[u8], claim: Claim) {
        if claim == self.claim(key) {
            return;
        }
        // A slice would keep the whole response in memory.
        let key = Bytes::copy_from_slice(key);
        if let Some(log) = &mut self.log {
            log.unsaved.extend(encode(&key, claim));
            log.records += 1;
        }
        if claim == Claim::default() {
            self.claims.remove(&key);
        } else {
            self.claims.insert(key, claim);
        }
    }
}

impl Log {
    /// Atomically replaces the file with one record per key.
    fn rewrite(&mut self, claims: &BTreeMap<Bytes, Claim>) -> io::Result<()> {
        let mut temporary = self.path.clone().into_os_string();
        temporary.push(".tmp");
        let file = open_file(temporary.as_ref())?;
        file.try_lock()?;
        file.set_len(0)?;

        let mut writer = BufWriter::new(file);
        writer.write_all(self.header.as_bytes())?;
        claims.iter().try_for_each(|(key, &claim)| writer.write_all(&encode(key, claim)))?;
        let file = writer.into_inner()?;
        file.sync_data()?;
        fs::rename(&temporary, &self.path)?;
        (self.file, self.records) = (file, claims.len());
        self.path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }
}

/// The name depends on the endpoints, because a restore changes a cluster's id, and unrelated
/// clusters can have the same one.
fn open_default_file(identity: &Identity<'_>) -> io::Result<(PathBuf, File)> {
    let base =
        std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let base = base.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    let dir = base.ok_or_else(|| io::Error::other("$HOME is not set"))?.join("quorate");
    let endpoints = identity.endpoints.map(BTreeSet::from_iter);
    let name = hash(format!("{endpoints:?} {:?}", identity.prefixes));
    let path = dir.join(format!("mirror-{name:016x}"));
    let opened =
        DirBuilder::new().recursive(true).mode(0o700).create(&dir).and_then(|()| open_file(&path));
    match opened {
        Ok(file) => Ok((path, file)),
        Err(error) => Err(io::Error::other(format!("{}: {error}", path.display()))),
    }
}

fn open_file(path: &Path) -> io::Result<File> {
    File::options().read(true).append(true).create(true).mode(0o600).open(path)
}

fn failure(path: &Path, error: io::Error) -> Error {
    Error::failed(format!("cannot use {} as the --state-file: {error}", path.display()))
}

fn encode(key: &Bytes, claim: Claim) -> Vec<u8> {
    Record { key: key.clone(), claim: Some(claim) }.encode_length_delimited_to_vec()
}

fn hash(bytes: impl AsRef<[u8]>) -> u64 {
    XxHash3_128::oneshot(bytes.as_ref()) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDENTITY: Identity<'_> = Identity { endpoints: [&[], &[]], prefixes: [b"a/", b"b/"] };

    fn stored(value: &'static str, mod_revision: i64) -> KeyValue {
        KeyValue { key: "k".into(), value: value.into(), mod_revision, ..Default::default() }
    }

    #[test]
    fn only_the_confirmed_and_the_pending_put_are_recognized_after_a_crash() {
        let dir = tempfile::tempdir().expect("create temp dir");
        for (value, revision, is_own) in [
            ("old", 5, true),
            ("new", 8, true),
            ("old", 8, false),
            ("new", 7, false),
            ("other", 5, false),
        ] {
            let path = dir.path().join(format!("{value}-{revision}"));
            let mut state = State::open(Some(&path), &IDENTITY).expect("create");
            state.confirm(b"k", b"old", 5);
            state.intend(b"k", b"new", 7);
            state.sync().expect("sync");
            drop(state);

            let mut state = State::open(Some(&path), &IDENTITY).expect("open");
            assert_eq!(state.observe(&stored(value, revision)), is_own, "{value} at {revision}");
            assert_eq!(state.has(b"k"), is_own);
        }
    }

    #[test]
    fn log_stays_short_and_survives_an_incomplete_record() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let path = dir.path().join("state");
        let mut state = State::open(Some(&path), &IDENTITY).expect("create");
        for revision in 0..=REWRITE_RECORDS_MIN as i64 {
            state.confirm(b"k", b"v", revision);
        }
        state.save().expect("rewrite");
        state.confirm(b"torn", b"v", 1);
        state.save().expect("append");
        drop(state);
        let content = fs::read(&path).expect("read");
        assert!(content.len() < 200);
        fs::write(&path, &content[..content.len() - 1]).expect("truncate");

        let state = State::open(Some(&path), &IDENTITY).expect("open");
        assert_eq!((state.len(), state.revision(b"k")), (1, Some(REWRITE_RECORDS_MIN as i64)));
    }

    #[test]
    fn file_of_another_mirror_or_program_is_rejected() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let path = dir.path().join("state");
        let error = |identity| State::open(Some(&path), identity).err().expect("rejected").message;
        let state = State::open(Some(&path), &IDENTITY).expect("create");
        assert!(error(&IDENTITY).contains("another mirror is using it"));
        drop(state);
        assert!(error(&Identity { prefixes: [b"", b"b/"], ..IDENTITY }).contains("other prefixes"));

        fs::write(&path, "notes").expect("write");
        assert!(error(&IDENTITY).contains("not the state of a mirror"));
        assert_eq!(fs::read(&path).expect("read"), b"notes");
    }
}
