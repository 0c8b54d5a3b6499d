//! The changes in ZooKeeper's transaction log. A tree follows the log, and provides the previous
//! values and the ephemeral nodes of a session.

use super::record::{Printer, Record};
use super::walk_archive;
use crate::source::{Base, Kind, LogItem, ServerDir, Source, TreeLoader};
use anyhow::{Result, bail};
use bytes::Bytes;
use consensus::{Position, StateMachine};
use std::collections::{BTreeMap, BTreeSet};
use znodes::{Acl, Change, ErrorCode, OpResponse, QueryOp, Tree, Txn, TxnOpCode};
use zookeeper_client::acl_entry;

pub(super) fn print(source: &Source, printer: &mut Printer) -> Result<()> {
    match &source.kind {
        Kind::Archive(archive) => {
            let timeline = source.options.timeline;
            walk_archive(archive, timeline, TreeLoader, printer, |machine, entry, _, printer| {
                let txn = zookeeper_wire::txn::decode(&entry.data)?;
                print_txn(&txn, Some(&machine.0), printer)?;
                archive::Machine::apply(machine, entry).map_err(anyhow::Error::from_boxed)
            })
        }
        Kind::ServerDir(dir) => print_log(dir, printer),
        _ => bail!(
            "{} is a ZooKeeper snapshot, which has no history; read the data directory or an \
             archive, or compare two snapshots with `quorate diff`",
            source.name
        ),
    }
}

/// Prints all readable transactions. Fails at the end if some were corrupt.
fn print_log(dir: &ServerDir, printer: &mut Printer) -> Result<()> {
    dir.check_log_dir()?;
    let snapshots = &dir.files.snapshots;
    let first = snapshots.iter().rposition(|it| it.position.zxid() < printer.first_point());
    let start = first.map_or(Position::ZERO, |first| snapshots[first].position);
    let mut snapshots = snapshots[first.unwrap_or(0)..].iter().peekable();

    let mut base: Option<Base> = None;
    let mut previous: Option<Position> = None;
    let mut corruption = None;
    dir.visit_log(start, |item| {
        let txn = match item {
            LogItem::Txn(txn) => txn,
            LogItem::Corrupt(detail) => {
                base = None;
                corruption.get_or_insert(detail);
                return Ok(true);
            }
        };

        let position = txn.header.position;
        let gap = previous.and_then(|previous| dir.find_gap(previous, Some(position)));
        if previous.is_none() || gap.is_some() {
            base = None;
            printer.lines.flush()?;
            match gap {
                Some(gap) => eprintln!("Warning: {gap}"),
                None if first.is_some() => {}
                None => eprintln!("Note: the log begins with zxid {:#x}", position.zxid()),
            }
            printer.lines.show_progress("reading the log");
        }
        previous = Some(position);

        while let Some(snapshot) = snapshots.next_if(|snapshot| snapshot.position < position) {
            if base.is_none() && snapshot.position.precedes_zxid(position) {
                base = Base::load(snapshot).ok();
            }
        }

        let exact = base.as_ref().filter(|base| base.fuzzy_until < position);
        print_txn(&txn, exact.map(|base| &base.tree), printer)?;
        if let Some(base) = &mut base {
            let _ = base.tree.apply(position, txn, &mut Vec::new());
        }
        Ok(!printer.has_passed_range)
    })?;

    if !printer.has_passed_range
        && let Some(gap) = dir.find_gap(previous.unwrap_or(start), None)
    {
        printer.lines.flush()?;
        eprintln!("Warning: {gap}");
    }
    match corruption {
        Some(detail) => bail!("{detail}, so changes are missing; read another server's directory"),
        None => Ok(()),
    }
}

/// `tree` is the state before the transaction, if that is known.
fn print_txn(txn: &Txn, tree: Option<&Tree>, printer: &mut Printer) -> Result<()> {
    let header = Record {
        point: txn.header.position.zxid(),
        time_ms: txn.header.time.try_into().ok(),
        session: txn.header.session,
        ..Record::default()
    };
    let mut writer = TxnPrinter { header, tree, written: BTreeMap::new(), printer };

    let Change::Multi(changes) = &txn.change else {
        return writer.print(txn.header.kind, &txn.change);
    };
    // The log has the operations before a failed one, although none was applied.
    match changes.iter().find(|(_, change)| matches!(change, Change::Error { code } if *code != 0))
    {
        Some((kind, error)) => writer.print(*kind, error),
        None => changes.iter().try_for_each(|(kind, change)| writer.print(*kind, change)),
    }
}

struct TxnPrinter<'a, 'p> {
    header: Record,
    tree: Option<&'a Tree>,
    /// The data that earlier operations of the transaction have left.
    written: BTreeMap<String, Option<Bytes>>,
    printer: &'a mut Printer<'p>,
}

impl TxnPrinter<'_, '_> {
    fn print(&mut self, kind: TxnOpCode, change: &Change) -> Result<()> {
        let data = |data: &Option<Bytes>| Some(data.clone().unwrap_or_default());
        match change {
            Change::Create { path, data: value, ephemeral, .. } => {
                self.print_write("create", path, data(value), ephemeral.then_some("ephemeral"))
            }
            Change::SetData { path, data: value, .. } => {
                let operation = if kind == TxnOpCode::RECONFIG { "reconfig" } else { "set" };
                self.print_write(operation, path, data(value), None)
            }
            Change::Delete { path } => {
                let is_expired = kind == TxnOpCode::DELETE_CONTAINER;
                self.print_write("delete", path, None, is_expired.then_some("expired"))
            }
            Change::SetAcl { path, acl, .. } => self.print_acl(path, acl),
            Change::CreateSession { timeout } => {
                self.print_other("open-session", Some(format!("timeout {timeout} ms")))
            }
            Change::CloseSession { paths } => {
                // Before 3.6, the transaction does not list the nodes.
                let owned = self.tree.and_then(|tree| tree.ephemerals().get(&self.header.session));
                let owned = owned.into_iter().flatten().map(|path| &**path);
                for path in paths.iter().map(String::as_str).chain(owned).collect::<BTreeSet<_>>() {
                    self.print_write("delete", path, None, Some("session ended"))?;
                }
                self.print_other("close-session", None)
            }
            Change::Error { code } => {
                let name = ErrorCode::from_number(*code).map(|error| format!("{error:?}"));
                self.print_other("error", Some(name.unwrap_or_else(|| code.to_string())))
            }
            Change::Check { .. } | Change::Multi(_) => Ok(()),
        }
    }

    fn print_write(
        &mut self,
        operation: &'static str,
        path: &str,
        value: Option<Bytes>,
        detail: Option<&str>,
    ) -> Result<()> {
        let mut previous = None;
        if self.printer.wants_values() && self.printer.selection.contains(path.as_bytes()) {
            let stored = || match self.tree?.get_data(path, &[]) {
                Ok(OpResponse::Data { data, .. }) => Some(data.unwrap_or_default()),
                _ => None,
            };
            previous = self.written.insert(path.to_owned(), value.clone()).unwrap_or_else(stored);
        }

        let key = Some(Bytes::copy_from_slice(path.as_bytes()));
        let detail = detail.map(str::to_owned);
        self.printer.print(&Record {
            operation,
            key,
            detail,
            value,
            previous,
            ..self.header.clone()
        })
    }

    fn print_acl(&mut self, path: &str, acl: &[Acl]) -> Result<()> {
        let text =
            |acl: &[Acl]| Bytes::from(acl.iter().map(acl_entry).collect::<Vec<_>>().join(","));
        let query = QueryOp::GetAcl { path: path.to_owned() };
        let previous = match self.tree.map(|tree| tree.query(0, &[], &query)) {
            Some(Ok(OpResponse::Acl { acl, .. })) => Some(text(&acl)),
            _ => None,
        };

        self.printer.print(&Record {
            operation: "set-acl",
            key: Some(Bytes::copy_from_slice(path.as_bytes())),
            value: Some(text(acl)),
            previous,
            ..self.header.clone()
        })
    }

    fn print_other(&mut self, operation: &'static str, detail: Option<String>) -> Result<()> {
        self.printer.print(&Record { operation, detail, ..self.header.clone() })
    }
}
