//! A line of `quorate changes`, its filters, and its text and JSON forms.

use super::ChangesArgs;
use crate::output::{Lines, insert_bytes, json_line, printable_name, quoted};
use crate::selection::Selection;
use anyhow::Result;
use archive::{Moment, Product, Target};
use bytes::Bytes;
use serde_json::json;

/// One change of a key or a node, or another logged operation.
#[derive(Clone, Default)]
pub(super) struct Record {
    /// The revision or the zxid. For a request, the last revision before it, or the compaction
    /// revision.
    pub(super) point: u64,
    /// The index of an etcd request whose outcome is unknown.
    pub(super) index: Option<u64>,
    pub(super) time_ms: Option<u64>,
    pub(super) operation: &'static str,
    pub(super) key: Option<Bytes>,
    /// The end of a requested range.
    pub(super) range_end: Bytes,
    /// The subject of an operation without a key, or the cause of a deletion.
    pub(super) detail: Option<String>,
    pub(super) author: Author,
    /// The ZooKeeper session, or the key's etcd lease. 0 for none.
    pub(super) session: i64,
    pub(super) value: Option<Bytes>,
    pub(super) previous: Option<Bytes>,
}

/// The etcd user of a change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum Author {
    /// The source does not record it, or the client did not authenticate.
    #[default]
    Unknown,
    User(Bytes),
    /// These users sent requests that match the change.
    Candidates(Vec<Bytes>),
}

pub(super) struct Printer<'a> {
    args: &'a ChangesArgs,
    product: Product,
    pub(super) selection: Selection,
    pub(super) lines: Lines,
    /// Number of printed records.
    pub(super) count: u64,
    /// Whether a record was after the revision or zxid of `--to`.
    pub(super) has_passed_range: bool,
}

impl Author {
    pub(super) fn of(user: Bytes) -> Author {
        if user.is_empty() { Author::Unknown } else { Author::User(user) }
    }

    fn users(&self) -> &[Bytes] {
        match self {
            Author::Unknown => &[],
            Author::User(user) => std::slice::from_ref(user),
            Author::Candidates(users) => users,
        }
    }
}

impl<'a> Printer<'a> {
    pub(super) fn new(args: &'a ChangesArgs, product: Product, selection: Selection) -> Self {
        Printer { args, product, selection, lines: Lines::new(), count: 0, has_passed_range: false }
    }

    pub(super) fn wants_values(&self) -> bool {
        self.args.values
    }

    pub(super) fn has_range(&self) -> bool {
        self.args.from.or(self.args.to).is_some()
    }

    /// The revision or zxid of `--from`, or 0.
    pub(super) fn first_point(&self) -> u64 {
        if let Some(Target::Point(point)) = self.args.from { point } else { 0 }
    }

    pub(super) fn is_before_range(&self, moment: Moment) -> bool {
        match self.args.from {
            Some(Target::Point(from)) => moment.point < from,
            Some(Target::Time(from)) => moment.time_ms < from,
            _ => false,
        }
    }

    pub(super) fn print(&mut self, record: &Record) -> Result<()> {
        if !self.is_in_range(record) || !self.is_selected(record) {
            return Ok(());
        }

        self.count += 1;
        if self.args.format.is_json() {
            return Ok(self.lines.print(&self.json(record))?);
        }
        if self.count == 1 {
            let [point, author, key] = match self.product {
                Product::Etcd => ["REVISION", "USER", "KEY"],
                Product::ZooKeeper => ["ZXID", "SESSION", "PATH"],
            };
            self.lines.print(&row([point, "TIME", "OPERATION", author, key]))?;
        }
        Ok(self.lines.print(&self.text(record))?)
    }

    fn is_in_range(&mut self, record: &Record) -> bool {
        let moment = Moment { point: record.point, time_ms: record.time_ms.unwrap_or(u64::MAX) };
        let is_after = match self.args.to {
            Some(Target::Point(to)) => {
                self.has_passed_range |= moment.point > to;
                moment.point > to
            }
            // A later leader's clock may be behind.
            Some(Target::Time(to)) => moment.time_ms > to,
            _ => false,
        };
        !is_after && !self.is_before_range(moment)
    }

    fn is_selected(&self, record: &Record) -> bool {
        let has_key = match &record.key {
            None => self.selection.is_everything(),
            Some(key) => self.selection.overlaps(key, &record.range_end),
        };
        let is_author = |user: &std::ffi::OsString| {
            record.author.users().iter().any(|author| author == user.as_encoded_bytes())
        };
        has_key
            && self.args.user.as_ref().is_none_or(is_author)
            && self.args.session.is_none_or(|session| session == record.session)
    }

    fn text(&self, record: &Record) -> String {
        let point = match (record.index, self.product) {
            (Some(index), _) => format!("entry {index}"),
            (None, Product::Etcd) => record.point.to_string(),
            (None, Product::ZooKeeper) => format!("{:#x}", record.point),
        };
        let author = match &record.author {
            _ if self.product == Product::ZooKeeper => format!("{:#x}", record.session),
            Author::Unknown => "-".to_owned(),
            Author::User(user) => printable_name(user),
            Author::Candidates(users) => {
                let name = |user: &Bytes| format!("{}?", printable_name(user));
                users.iter().map(name).collect::<Vec<_>>().join(",")
            }
        };

        let mut subject = record.key.as_deref().map(printable_name).unwrap_or_default();
        if !record.range_end.is_empty() {
            subject += &format!(" up to {}", printable_name(&record.range_end));
        }
        match record.detail.as_ref().map(|detail| printable_name(detail.as_bytes())) {
            Some(detail) if record.key.is_some() => subject += &format!(" ({detail})"),
            detail => subject += &detail.unwrap_or_default(),
        }
        for (label, value) in [("value", &record.value), ("previous", &record.previous)] {
            if self.args.values && value.is_some() {
                subject += &format!("  {label}={}", quoted(value.as_deref()));
            }
        }

        let time = time(record).unwrap_or_else(|| "-".to_owned());
        row([&point, &time, record.operation, &author, &subject])
    }

    fn json(&self, record: &Record) -> String {
        let mut object =
            json!({"time": time(record), "operation": record.operation, "detail": record.detail});
        if self.product == Product::ZooKeeper {
            object["zxid"] = format!("{:#x}", record.point).into();
            object["session"] = format!("{:#x}", record.session).into();
            insert_bytes(&mut object, "path", record.key.as_deref());
        } else {
            object["revision"] = record.index.is_none().then_some(record.point).into();
            object["index"] = record.index.into();
            object["lease"] = (record.session != 0).then(|| format!("{:x}", record.session)).into();
            insert_bytes(&mut object, "key", record.key.as_deref());
            if !record.range_end.is_empty() {
                insert_bytes(&mut object, "range_end", Some(&record.range_end));
            }

            let names = record.author.users().iter().map(|user| String::from_utf8_lossy(user));
            let mut names: Vec<_> = names.collect();
            let is_certain = matches!(record.author, Author::User(_));
            object["user"] = names.pop_if(|_| is_certain).into();
            if !names.is_empty() {
                object["possible_users"] = names.into();
            }
        }

        if self.args.values {
            insert_bytes(&mut object, "value", record.value.as_deref());
            insert_bytes(&mut object, "previous", record.previous.as_deref());
        }
        json_line(&object)
    }
}

fn time(record: &Record) -> Option<String> {
    record.time_ms.map(|time_ms| Moment { time_ms, point: record.point }.time())
}

/// The widths are fixed, because later records are not known yet.
fn row([point, time, operation, author, subject]: [&str; 5]) -> String {
    format!("{point:12}  {time:24}  {operation:14}  {author:18}  {subject}").trim_end().to_owned()
}
