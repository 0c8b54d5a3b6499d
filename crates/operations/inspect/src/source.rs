//! Recognizes a source, and loads its state at a point.

mod archived;
mod keys;
mod server_dir;
mod tree;

pub use archived::{Archive, MANIFEST_LOST, REPEATS_MAX, parse_location};
pub use keys::{EtcdLoader, EtcdMachine};
pub(crate) use server_dir::{Base, LogItem, ServerDir};
pub use tree::{TreeLoader, TreeMachine};

use crate::point::parse_target;
use anyhow::{Context, Result, anyhow, bail};
use archive::{Moment, Product, Restored, Target};
use cli::progress::with_progress;
use cli::source::{SourceArgs, SourceOptions};
use consensus::StateMachine;
use etcd_migrate::stored::{StoredKeys, StoredMember, is_member_dir};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use znodes::Tree;

/// The starts of a ZooKeeper snapshot: plain, gzip and Snappy.
const SNAPSHOT_MAGICS: [&[u8]; 3] = [b"ZKSN", b"\x1f\x8b", b"\x82SNA"];
const LOG_MAGIC: &[u8] = b"ZKLG";

pub struct Source {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) options: SourceOptions,
}

pub(crate) enum Kind {
    Archive(Box<Archive>),
    /// An etcd snapshot, or a member's `member/snap/db`.
    KeysFile(PathBuf),
    MemberDir(PathBuf),
    TreeFile(PathBuf),
    /// A ZooKeeper server's directories, or one of its log files.
    ServerDir(ServerDir),
}

/// The state of a source at one point.
pub struct Loaded<T> {
    pub state: T,
    /// The revision or the zxid.
    pub point: u64,
    /// The timeline and the time, if the source is an archive.
    pub archived: Option<(u64, Moment)>,
}

/// Loads the keys that the options of a reading command select. `revision` is the one that the
/// command will read, or 0.
pub fn open_keys(args: &SourceArgs, revision: i64, scratch: &Path) -> Result<StoredKeys> {
    let (source, target) = open(args)?;
    let is_implied = target == Target::Latest && revision > 0;
    let target = if is_implied { Target::Point(revision.cast_unsigned()) } else { target };
    Ok(source.read_keys(target, scratch)?.state)
}

/// Loads the tree that the options of a reading command select.
pub fn open_tree(args: &SourceArgs) -> Result<Tree> {
    let (source, target) = open(args)?;
    Ok(source.read_tree(target)?.state)
}

fn open(args: &SourceArgs) -> Result<(Source, Target)> {
    let parse = |at: &str| parse_target(at).with_context(|| format!("invalid --at {at:?}"));
    let target = args.at.as_deref().map(parse).transpose()?;
    let source = Source::open(args.source.as_deref().unwrap_or_default(), &args.options)?;
    source.check_options()?;
    Ok((source, target.unwrap_or(Target::Latest)))
}

impl Source {
    /// Reads only enough to determine the kind of source.
    pub fn open(name: &str, options: &SourceOptions) -> Result<Source> {
        let kind = Kind::of(name, options)?;
        Ok(Source { name: name.to_owned(), kind, options: options.clone() })
    }

    /// Fails if an option has no effect on this source.
    pub fn check_options(&self) -> Result<()> {
        if self.options.timeline.is_some() && !self.is_archive() {
            bail!("--timeline applies only to an archive, and {} is none", self.name);
        }
        if self.options.wal_dir.is_some() && !self.is_data_dir() {
            bail!("--wal-dir applies only to a data directory, and {} is none", self.name);
        }
        Ok(())
    }

    pub fn is_archive(&self) -> bool {
        matches!(self.kind, Kind::Archive(_))
    }

    pub(crate) fn is_data_dir(&self) -> bool {
        matches!(self.kind, Kind::MemberDir(_) | Kind::ServerDir(_))
            && Path::new(&self.name).is_dir()
    }

    pub fn product(&self) -> Product {
        match &self.kind {
            Kind::Archive(archive) => archive.product(),
            Kind::KeysFile(_) | Kind::MemberDir(_) => Product::Etcd,
            Kind::TreeFile(_) | Kind::ServerDir(_) => Product::ZooKeeper,
        }
    }

    /// The result may have files in `scratch`.
    pub fn read_keys(&self, target: Target, scratch: &Path) -> Result<Loaded<StoredKeys>> {
        let keys = match &self.kind {
            Kind::Archive(archive) if archive.product() == Product::Etcd => {
                let loader = EtcdLoader(scratch.join("archived"));
                let restored = archive.restore(target, self.options.timeline, loader)?;
                return Ok(Loaded::of(restored, |machine| StoredKeys::latest(machine.0)));
            }
            Kind::KeysFile(_) | Kind::MemberDir(_) if matches!(target, Target::Time(_)) => {
                return Err(self.without_times());
            }
            Kind::KeysFile(path) => {
                with_progress("reading the snapshot", || StoredKeys::read_file(path, scratch))
                    .map_err(anyhow::Error::msg)?
            }
            Kind::MemberDir(dir) => {
                let read = || StoredMember::read(dir, self.options.wal_dir.as_deref(), scratch);
                let member = with_progress("reading the data directory", read);
                let member = member.map_err(anyhow::Error::msg)?;
                if target == Target::Latest {
                    warn_of_uncommitted(&member);
                }
                member.keys
            }
            _ => bail!("{} contains ZooKeeper data; read it with `quorate zk`", self.name),
        };

        let keys = match target {
            Target::Point(0) => bail!("there is no revision 0; omit it to read the latest"),
            Target::Point(point) => keys.at(point.cast_signed()).map_err(anyhow::Error::msg)?,
            _ => keys,
        };
        Ok(Loaded { point: keys.revision.cast_unsigned(), state: keys, archived: None })
    }

    /// The tree checks no permissions.
    pub fn read_tree(&self, target: Target) -> Result<Loaded<Tree>> {
        let stored =
            |tree: Tree| Loaded { point: tree.applied().zxid(), state: tree, archived: None };
        let mut loaded = match &self.kind {
            Kind::Archive(archive) if archive.product() == Product::ZooKeeper => {
                let restored = archive.restore(target, self.options.timeline, TreeLoader)?;
                Loaded::of(restored, |machine| machine.0)
            }
            Kind::TreeFile(path) => {
                let loaded = stored(with_progress("reading the snapshot", || tree::load(path))?);
                if ![Target::Latest, Target::Point(loaded.point)].contains(&target) {
                    bail!(
                        "{} has only the state at zxid {:#x}; for another point, read the data \
                         directory or an archive",
                        self.name,
                        loaded.point
                    );
                }
                loaded
            }
            Kind::ServerDir(dir) => {
                stored(with_progress("reading the data directory", || dir.read_tree(target))?)
            }
            _ => bail!("{} contains etcd data; read it with `quorate get`", self.name),
        };

        loaded.state.settings_mut().skip_acl = true;
        Ok(loaded)
    }

    pub(crate) fn without_times(&self) -> anyhow::Error {
        anyhow!(
            "{} records no times: of etcd's data, only an archive does. Give a revision, which \
             `quorate changes` lists",
            self.name
        )
    }
}

pub(crate) fn warn_of_uncommitted(member: &StoredMember) {
    if member.committed_revision < member.keys.revision {
        eprintln!(
            "Note: the member had not yet recorded the commit of the revisions after {}",
            member.committed_revision
        );
    }
}

impl Kind {
    fn of(name: &str, options: &SourceOptions) -> Result<Kind> {
        let archive = || Archive::open(name).map(|archive| Kind::Archive(Box::new(archive)));
        if name.contains("://") {
            return archive();
        }

        let path = Path::new(name);
        let cannot_read = || format!("cannot read {name}");
        let metadata = fs::metadata(path).with_context(cannot_read)?;
        if metadata.is_file() {
            let mut start = Vec::new();
            let read = File::open(path).and_then(|file| file.take(4).read_to_end(&mut start));
            read.with_context(cannot_read)?;
            if path.parent().is_some_and(|parent| parent.ends_with("wal")) {
                bail!("{name} is a part of etcd's WAL; pass the whole data directory");
            }
            return Ok(if start == LOG_MAGIC {
                Kind::ServerDir(ServerDir::of_log(path))
            } else if SNAPSHOT_MAGICS.iter().any(|magic| start.starts_with(magic)) {
                Kind::TreeFile(path.to_owned())
            } else {
                Kind::KeysFile(path.to_owned())
            });
        }
        if !metadata.is_dir() {
            bail!("{name} is neither a file nor a directory; save a stream to a file first");
        }

        fs::read_dir(path).with_context(cannot_read)?;
        if is_member_dir(path) {
            Ok(Kind::MemberDir(path.to_owned()))
        } else if etcd_storage::is_data_file(path) {
            Ok(Kind::KeysFile(path.to_owned()))
        } else if let Some(dir) = ServerDir::find(path, options.wal_dir.as_deref())? {
            Ok(Kind::ServerDir(dir))
        } else {
            archive().with_context(|| format!("{name} is no data directory of etcd or ZooKeeper"))
        }
    }
}

impl<T> Loaded<T> {
    fn of<M>(restored: Restored<M>, convert: impl FnOnce(M) -> T) -> Loaded<T> {
        let Restored { machine, moment, timeline, .. } = restored;
        Loaded { state: convert(machine), point: moment.point, archived: Some((timeline, moment)) }
    }
}
