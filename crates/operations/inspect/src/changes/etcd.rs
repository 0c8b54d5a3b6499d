//! The changes in etcd's data. The keys' history has the revisions and the values, and the WAL has
//! the users.
//!
//! ```text
//!   history                 ├─ compacted ─┼──────── revisions ────────┤
//!   WAL              ├─ requests only ────┼─── joined by `authors` ───┤
//! ```
//!
//! An archive is replayed instead, which pairs each entry with its revision.

mod authors;
mod requests;

use super::record::{Author, Printer, Record};
use super::walk_archive;
use crate::source::{EtcdLoader, EtcdMachine, Kind, Source, warn_of_uncommitted};
use anyhow::{Context, Error, Result, anyhow};
use authors::Authors;
use bytes::Bytes;
use cli::progress::with_progress;
use cli::scratch::ScratchDir;
use consensus::{Entry, StateMachine};
use etcd_migrate::stored::{StoredError, StoredMember, StoredWal};
use etcd_storage::Machine;
use keyspace::{
    Command, KeyChange, KeyValue, KeyspaceError, KeyspaceResponse, Query, RangeRequest, ReadValues,
    Revision,
};
use std::iter::Peekable;

const LEASE_ENDED: &str = "lease expired or revoked";

type Changes<'a> = Box<dyn Iterator<Item = Result<(Revision, KeyChange)>> + 'a>;

/// Prints the stored revisions in order.
struct History<'a> {
    machine: &'a Machine,
    changes: Peekable<Changes<'a>>,
    /// The last revision that was reached.
    revision: i64,
}

pub(super) fn print(source: &Source, printer: &mut Printer) -> Result<()> {
    let scratch = ScratchDir::inside(&std::env::temp_dir())?;
    let wal_dir = source.options.wal_dir.as_deref();
    match &source.kind {
        Kind::Archive(archive) => {
            let loader = EtcdLoader(scratch.path().join("archived"));
            walk_archive(archive, source.options.timeline, loader, printer, print_archived)
        }
        Kind::MemberDir(dir) => {
            let read = || StoredMember::read(dir, wal_dir, scratch.path());
            match with_progress("reading the data directory", read) {
                Ok(member) => print_member(&member, printer),
                Err(StoredError::Busy(_)) if !printer.has_range() => {
                    eprintln!(
                        "Note: Go etcd is writing to its database, so only the requests in its WAL \
                         are listed"
                    );
                    print_wal(&StoredWal::read_go(dir, wal_dir).map_err(Error::msg)?, printer)
                }
                Err(error) => Err(Error::msg(error)),
            }
        }
        _ => {
            let machine = source.read_keys(archive::Target::Latest, scratch.path())?.state.machine;
            note_compaction(&machine, printer);
            printer.lines.show_progress("reading the history");
            History::new(&machine, printer.first_point()).print(
                i64::MAX,
                &Record::default(),
                printer,
            )
        }
    }
}

fn print_archived(
    machine: &mut EtcdMachine,
    entry: &Entry,
    time_ms: Option<u64>,
    printer: &mut Printer,
) -> Result<()> {
    let before = machine.0.revision().cast_unsigned();
    archive::Machine::apply(machine, entry).map_err(Error::from_boxed)?;
    let Some(command) = decode(entry)? else { return Ok(()) };

    let request = Record { time_ms, ..requests::header(entry, &command, before) };
    requests::print_without_keys(&command, &request, printer)?;
    if machine.0.revision().cast_unsigned() == before {
        return Ok(());
    }

    let is_revoked = matches!(command.inner(), Command::LeaseRevoke { .. });
    let detail = is_revoked.then(|| LEASE_ENDED.to_owned());
    let header = Record { index: None, detail, ..request };
    History::new(&machine.0, before + 1).print(i64::MAX, &header, printer)
}

fn print_member(member: &StoredMember, printer: &mut Printer) -> Result<()> {
    let StoredMember { keys, wal, .. } = member;
    let Authors { revisions, first_index } =
        with_progress("reading the WAL", || Authors::find(&keys.machine, wal))?;
    note_compaction(&keys.machine, printer);
    warn_of_uncommitted(member);
    printer.lines.show_progress("reading the history");

    let mut history = History::new(&keys.machine, printer.first_point());
    let mut revisions = revisions.into_iter().peekable();
    let last_without_entry = revisions.peek().map_or(i64::MAX, |first| first.revision - 1);
    history.print(last_without_entry, &Record::default(), printer)?;

    let compacted = keys.machine.status().compacted;
    wal.visit(0, |entry| {
        let index = entry.position.index;
        if let Some(command) = decode(&entry)? {
            let is_compacted = index < first_index;
            let point = history.revision.max(compacted).cast_unsigned();
            let request = requests::header(&entry, &command, point);
            requests::print_without_keys(&command, &request, printer)?;
            if is_compacted {
                requests::print_writes(&command, &request, printer)?;
            }
        }

        let Some(found) = revisions.next_if(|found| found.index == index) else { return Ok(()) };
        let detail = found.is_revoked.then(|| LEASE_ENDED.to_owned());
        let author = if found.is_revoked { revoker(found.author) } else { found.author };
        let header = Record { author, detail, ..Record::default() };
        history.print(found.revision, &header, printer)
    })
}

fn print_wal(wal: &StoredWal, printer: &mut Printer) -> Result<()> {
    printer.lines.show_progress("reading the WAL");
    wal.visit(0, |entry| {
        let Some(command) = decode(&entry)? else { return Ok(()) };
        let request = requests::header(&entry, &command, 0);
        requests::print_without_keys(&command, &request, printer)?;
        requests::print_writes(&command, &request, printer)
    })
}

fn note_compaction(machine: &Machine, printer: &Printer) {
    let compacted = machine.status().compacted;
    if compacted >= printer.first_point().cast_signed() {
        eprintln!("Note: a compaction has removed most revisions up to {compacted}");
    }
}

impl<'a> History<'a> {
    fn new(machine: &'a Machine, first: u64) -> History<'a> {
        History { machine, changes: scan(machine, first.cast_signed()).peekable(), revision: 0 }
    }

    /// Prints the changes up to revision `last`, with the time and the author of `header`.
    fn print(&mut self, last: i64, header: &Record, printer: &mut Printer) -> Result<()> {
        let is_due =
            |change: &Result<(Revision, _)>| change.as_ref().map_or(true, |it| it.0.main <= last);
        while !printer.has_passed_range
            && let Some(change) = self.changes.next_if(is_due)
        {
            let (at, change) = change?;
            self.revision = at.main;
            if !printer.selection.contains(change.key()) {
                continue;
            }

            let key = change.key().clone();
            let (operation, current) = match change {
                KeyChange::Put(kv) => ("put", Some(kv)),
                KeyChange::Delete { .. } => ("delete", None),
            };
            let is_created = current.as_ref().is_some_and(|kv| kv.version == 1);
            let needs_previous = current.is_none() || printer.wants_values() && !is_created;
            let previous = if needs_previous { read_before(self.machine, &key, at)? } else { None };

            printer.print(&Record {
                point: at.main.cast_unsigned(),
                operation,
                key: Some(key),
                session: current.as_ref().or(previous.as_ref()).map_or(0, |kv| kv.lease),
                value: current.map(|kv| kv.value),
                previous: previous.map(|kv| kv.value),
                ..header.clone()
            })?;
        }
        Ok(())
    }
}

/// The changes from revision `first` on. The empty key is omitted, because it only marks skipped
/// revisions.
fn scan(machine: &Machine, first: i64) -> Changes<'_> {
    let changes = machine.values().scan(Revision::new(first, 0));
    let changes = changes.filter(|change| !change.as_ref().is_ok_and(|it| it.1.key().is_empty()));
    Box::new(changes.map(|change| change.map_err(|_| read_error(machine))))
}

/// The key before the revision of `at`. `None` if it did not exist, or if that is compacted.
fn read_before(machine: &Machine, key: &Bytes, at: Revision) -> Result<Option<KeyValue>> {
    let request = RangeRequest { key: key.clone(), revision: at.main - 1, ..Default::default() };
    match machine.read(Query::Range(request)) {
        Ok(KeyspaceResponse::Range(mut result)) => Ok(result.kvs.pop()),
        Err(KeyspaceError::Unreadable) => Err(read_error(machine)),
        _ => Ok(None),
    }
}

fn read_error(machine: &Machine) -> Error {
    machine.values().error().map_or_else(|| anyhow!("cannot read the data file"), Error::msg)
}

fn decode(entry: &Entry) -> Result<Option<Command>> {
    let decoded = etcd_wire::codec::decode(entry);
    Ok(decoded.with_context(|| format!("cannot decode entry {}", entry.position))?.command)
}

fn user_of(command: &Command) -> Bytes {
    command.caller().map(|caller| Bytes::copy_from_slice(&caller.user)).unwrap_or_default()
}

fn author_of(command: &Command) -> Author {
    let author = Author::of(user_of(command));
    if matches!(command.inner(), Command::LeaseRevoke { .. }) { revoker(author) } else { author }
}

/// The leader revokes an expired lease in the name of root.
fn revoker(author: Author) -> Author {
    match author {
        Author::User(user) if user == keyspace::ROOT => Author::Candidates(vec![user]),
        author => author,
    }
}
