//! Reads the snapshots and the transaction log of a ZooKeeper server.
//!
//! The log does not record which transactions are committed, so its end is read as the server would
//! read it at startup.

use super::tree;
use anyhow::{Context, Error, Result, anyhow, bail};
use archive::{Moment, Target};
use cli::paths::resolved;
use consensus::{Position, StateMachine};
use std::path::{Path, PathBuf};
use znodes::{Tree, Txn};
use zookeeper_storage::{Files, NamedFile};

const VERSION_DIR: &str = "version-2";
const SALVAGE_HINT: &str = "read another server's directory, or see `quorate salvage --help`";

pub(crate) struct ServerDir {
    path: PathBuf,
    /// Whether the user has said where the log is.
    has_log_dir: bool,
    pub(crate) files: Files,
}

pub(crate) enum LogItem {
    Txn(Txn),
    /// A description of bytes that are not transactions.
    Corrupt(String),
}

/// A snapshot's tree at the zxid of its name.
pub(crate) struct Base {
    pub(crate) tree: Tree,
    /// Java keeps writing during a snapshot, so the tree may have parts of the transactions up to
    /// this one.
    pub(crate) fuzzy_until: Position,
}

impl ServerDir {
    /// Accepts a `dataDir` or its `version-2`. Returns `None` if `dir` has none of ZooKeeper's files.
    pub(super) fn find(dir: &Path, log_dir: Option<&Path>) -> Result<Option<ServerDir>> {
        let list = |dir: &Path| {
            let version_dir = Some(dir.join(VERSION_DIR)).filter(|dir| dir.is_dir());
            Files::list(version_dir.as_deref().unwrap_or(dir)).map_err(Error::msg)
        };
        let mut files = list(dir)?;
        if files.snapshots.is_empty() && files.logs.is_empty() {
            return Ok(None);
        }

        if let Some(log_dir) = log_dir {
            let logs = list(log_dir)?.logs;
            if logs.is_empty() && resolved(log_dir) != resolved(dir) {
                bail!("{} has no transaction log; check --data-log-dir", log_dir.display());
            }
            files.logs = logs;
        }
        Ok(Some(ServerDir { path: dir.to_owned(), has_log_dir: log_dir.is_some(), files }))
    }

    pub(super) fn of_log(path: &Path) -> ServerDir {
        let files = Files { snapshots: Vec::new(), logs: vec![NamedFile::log(path)] };
        ServerDir { path: path.to_owned(), has_log_dir: true, files }
    }

    pub(super) fn read_tree(&self, target: Target) -> Result<Tree> {
        self.check_log_dir()?;
        let last = match target {
            Target::Latest => None,
            Target::Point(zxid) => Some(Position::from_zxid(zxid)),
            Target::Time(time_ms) => Some(self.last_before(time_ms)?),
        };
        let Base { mut tree, .. } = self.base_before(last)?;
        tree.set_response_awaited(false);

        let mut corruption = None;
        let mut next = None;
        self.visit_log(tree.applied(), |item| {
            let txn = match item {
                _ if Some(tree.applied()) == last => return Ok(false),
                LogItem::Txn(txn) => txn,
                LogItem::Corrupt(detail) => {
                    corruption = Some(detail);
                    return Ok(false);
                }
            };

            let position = txn.header.position;
            if let Some(gap) = self.find_gap(tree.applied(), Some(position)) {
                bail!("{gap}; {SALVAGE_HINT}");
            }
            if last.is_some_and(|last| position > last) {
                next = Some(position);
                return Ok(false);
            }
            let _ = tree.apply(position, txn, &mut Vec::new());
            Ok(true)
        })?;

        let end = tree.applied().zxid();
        if let Some(corruption) = corruption {
            bail!("{corruption}; read it at zxid {end:#x} or earlier, or {SALVAGE_HINT}");
        }
        if last.is_none()
            && let Some(gap) = self.find_gap(tree.applied(), None)
        {
            bail!("{gap}; {SALVAGE_HINT}");
        }
        match (last.filter(|last| *last != tree.applied()), next) {
            // Clients see the zxid that starts an epoch, although no transaction has it.
            (None, _) | (Some(Position { index: 0, .. }), Some(_)) => {}
            (Some(last), Some(next)) => bail!(
                "no transaction has zxid {:#x}; the nearest are {end:#x} and {:#x}",
                last.zxid(),
                next.zxid()
            ),
            (Some(last), None) => {
                bail!("zxid {:#x} is after the end of the source, zxid {end:#x}", last.zxid())
            }
        }
        if let (_, Some(mismatch)) = tree.digest_mismatches() {
            eprintln!(
                "Warning: from zxid {:#x} on, the tree differs from the leader's, so a log file may \
                 be missing; compare it with another server",
                mismatch.zxid()
            );
        }
        Ok(tree)
    }

    /// Without its log, a `dataDir` would silently yield an old state.
    pub(crate) fn check_log_dir(&self) -> Result<()> {
        if self.files.logs.is_empty() && !self.has_log_dir {
            let name = self.path.display();
            bail!(
                "{name} has no transaction log; pass its dataLogDir as --data-log-dir, or {name} \
                 if it has none"
            );
        }
        Ok(())
    }

    /// Visits the transactions after `after` in order, until `visit` returns false.
    pub(crate) fn visit_log(
        &self,
        mut after: Position,
        mut visit: impl FnMut(LogItem) -> Result<bool>,
    ) -> Result<()> {
        let logs = &self.files.logs;
        let first = logs.iter().rposition(|log| log.position.zxid() <= after.zxid() + 1);
        for (index, log) in logs.iter().enumerate().skip(first.unwrap_or(0)) {
            let survey = log.read_log(after, logs.get(index + 1)).map_err(Error::msg)?;
            let start = after;
            let is_needed = |before: Option<Position>| {
                before.is_none_or(|before| before > start && !start.precedes_zxid(before))
            };
            let mut corrupt = survey.corrupt.iter().filter(|it| is_needed(it.before)).peekable();

            for transaction in survey.transactions.into_iter().map(Some).chain([None]) {
                let position = transaction.as_ref().map(|(position, _)| *position);
                while let Some(range) =
                    corrupt.next_if(|it| position.is_none_or(|at| it.after < at))
                {
                    let detail = format!("{} is corrupt at byte {}", range.file, range.offset);
                    if !visit(LogItem::Corrupt(detail))? {
                        return Ok(());
                    }
                }

                let Some((position, payload)) = transaction else { break };
                let txn = zookeeper_wire::txn::decode(&payload).with_context(|| {
                    format!("cannot decode zxid {:#x} in {}", position.zxid(), log.path.display())
                })?;
                after = position;
                if !visit(LogItem::Txn(txn))? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Describes the transactions that are missing between `after` and the next logged one, or the
    /// end of the data.
    pub(crate) fn find_gap(&self, after: Position, next: Option<Position>) -> Option<String> {
        // A leader's snapshot can replace the end of an epoch, which the zxids do not reveal.
        let is_between =
            |it: &&NamedFile| after < it.position && next.is_none_or(|next| it.position < next);
        // No transaction has the zxid that starts an epoch, so only the nodes show what is missing.
        let has_more = |it: &&NamedFile| {
            it.position.index > 0
                || !tree::load(&it.path).is_ok_and(|tree| tree.max_zxid() <= after)
        };
        let before = match next {
            Some(next) if !after.precedes_zxid(next) => next,
            Some(next) if next.epoch == after.epoch => return None,
            _ => self.files.snapshots.iter().filter(is_between).find(has_more)?.position,
        };

        Some(format!(
            "the log of {} lacks the transactions between zxid {:#x} and zxid {:#x}",
            self.path.display(),
            after.zxid(),
            before.zxid()
        ))
    }

    /// The last transaction before the first one that is later than `time_ms`.
    fn last_before(&self, time_ms: u64) -> Result<Position> {
        let mut last: Option<Position> = None;
        let mut next = None;
        let mut uncertainty = None;
        self.visit_log(Position::ZERO, |item| {
            let header = match item {
                LogItem::Txn(txn) => txn.header,
                LogItem::Corrupt(detail) => {
                    uncertainty = Some(detail);
                    return Ok(true);
                }
            };

            if header.time.cast_unsigned() <= time_ms {
                last = Some(header.position);
                uncertainty = None;
                return Ok(true);
            }
            next = Some(header.position);
            Ok(false)
        })?;

        let time = Moment { time_ms, point: 0 }.time();
        if let Some(uncertainty) = uncertainty.or_else(|| self.find_gap(last?, next)) {
            bail!("the state at {time} is unknown, because {uncertainty}; {SALVAGE_HINT}");
        }
        last.with_context(|| {
            format!("the log of {} begins after {time}; read an archive", self.path.display())
        })
    }

    /// The newest valid snapshot that has no part of a transaction after `last`.
    fn base_before(&self, last: Option<Position>) -> Result<Base> {
        let is_early = |position: Position| last.is_none_or(|last| position <= last);
        let mut failure = None;
        for snapshot in self.files.snapshots.iter().rev().filter(|it| is_early(it.position)) {
            match Base::load(snapshot) {
                Ok(base) if is_early(base.fuzzy_until) => return Ok(base),
                Ok(_) => {}
                // Java writes a snapshot in place, so the newest may be incomplete.
                Err(error) => failure = failure.or(Some(error)),
            }
        }

        let name = self.path.display();
        Err(failure.unwrap_or_else(|| match self.files.snapshots.first() {
            Some(oldest) => anyhow!(
                "{name} has no snapshot before that point; the oldest is at zxid {:#x}",
                oldest.position.zxid()
            ),
            None => anyhow!(
                "{name} has a transaction log but no snapshot; pass the dataDir, with \
                 --data-log-dir, or list the log with `quorate changes`"
            ),
        }))
    }
}

impl Base {
    pub(crate) fn load(snapshot: &NamedFile) -> Result<Base> {
        let tree = tree::read(&snapshot.path, snapshot.position)?;
        Ok(Base { fuzzy_until: tree.max_zxid(), tree })
    }
}
