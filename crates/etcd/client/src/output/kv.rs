//! Keys, transactions and watch events.

use super::table::{cell, columns};
use super::{Format, Printer, Response, json, lines};
use crate::dialect::Dialect;
use crate::error::Result;
use etcd_wire::pb::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse, WatchResponse, response_op,
};
use etcd_wire::pb::mvccpb::{Event, KeyValue};

/// The parts of a range response that the simple format shows.
#[derive(Clone, Copy)]
pub(crate) enum Selection {
    Pairs,
    Keys,
    Values,
    Count,
}

impl Printer {
    pub(crate) fn range(&self, response: &RangeResponse, selection: Selection) -> Result {
        let RangeResponse { kvs, more, count, .. } = response;
        match self.format {
            Format::Simple => self.print(match selection {
                Selection::Pairs => self.pairs("", kvs),
                Selection::Keys => self.byte_lines("", kvs.iter().map(|kv| &kv.key[..])),
                Selection::Values => self.byte_lines("", kvs.iter().map(|kv| &kv.value[..])),
                Selection::Count => format!("{count}\n").into_bytes(),
            }),
            Format::Columns if matches!(selection, Selection::Count) => {
                self.print(format!("{count}\n"))
            }
            Format::Columns => match count - kvs.len() as i64 {
                omitted @ 1.. => self.print(format!("{}{omitted} more\n", key_table(kvs))),
                _ => self.print(key_table(kvs)),
            },
            Format::Fields => self.print(
                self.fields(response).pairs("", kvs).plain("More", more).plain("Count", count),
            ),
            _ => self.encoded(response),
        }
    }

    /// Like [`Printer::range`], for a response whose keys come in chunks until an empty one. Only a
    /// table keeps them all in memory.
    pub(crate) fn chunked_range(
        &self,
        response: &RangeResponse,
        selection: Selection,
        mut next_chunk: impl FnMut() -> Result<Vec<KeyValue>>,
    ) -> Result {
        let with_keys = |kvs| RangeResponse { kvs, ..response.clone() };
        let mut chunk = next_chunk()?;
        match self.format {
            _ if chunk.is_empty() => self.range(response, selection),
            Format::Simple => {
                while !chunk.is_empty() {
                    self.range(&with_keys(chunk), selection)?;
                    chunk = next_chunk()?;
                }
                Ok(())
            }
            Format::Json => {
                // The keys are the only array, and contain no brackets.
                let mut end = Vec::new();
                while !chunk.is_empty() {
                    let mut json =
                        self.capture(|printer| printer.range(&with_keys(chunk), selection))?;
                    let find = |bracket| json.iter().position(|byte| *byte == bracket);
                    let (open, close) = find(b'[').zip(find(b']')).expect("the chunk has keys");

                    let start = if end.is_empty() { 0 } else { open };
                    json[open] = if end.is_empty() { b'[' } else { b',' };
                    end = json.split_off(close);
                    self.print(&json[start..])?;
                    chunk = next_chunk()?;
                }
                self.print(end)
            }
            _ => {
                let mut kvs = Vec::new();
                while !chunk.is_empty() {
                    kvs.append(&mut chunk);
                    chunk = next_chunk()?;
                }
                self.range(&with_keys(kvs), selection)
            }
        }
    }

    pub(crate) fn put(&self, response: &PutResponse) -> Result {
        let previous = response.prev_kv.as_slice();
        match self.format {
            Format::Simple => self.print(self.pairs("OK\n", previous)),
            Format::Columns => self.print(write_summary("written", response, previous)),
            Format::Fields => self.print(self.fields(response).pairs("Prev", previous)),
            _ => self.encoded(response),
        }
    }

    pub(crate) fn delete(&self, response: &DeleteRangeResponse) -> Result {
        let DeleteRangeResponse { deleted, prev_kvs, .. } = response;
        let noun = if *deleted == 1 { "key" } else { "keys" };
        match self.format {
            Format::Simple => self.print(self.pairs(&format!("{deleted}\n"), prev_kvs)),
            Format::Columns => {
                self.print(write_summary(&format!("{deleted} {noun} deleted"), response, prev_kvs))
            }
            Format::Fields => {
                self.print(self.fields(response).plain("Deleted", deleted).pairs("Prev", prev_kvs))
            }
            _ => self.encoded(response),
        }
    }

    pub(crate) fn txn(&self, response: &TxnResponse) -> Result {
        let (heading, separator) = match self.format {
            Format::Simple | Format::Columns => {
                (if response.succeeded { b"SUCCESS\n" } else { b"FAILURE\n" }.to_vec(), "\n")
            }
            Format::Fields => {
                (self.fields(response).plain("Succeeded", response.succeeded).as_ref().to_vec(), "")
            }
            _ => return self.encoded(response),
        };
        self.batch(|printer| {
            printer.print(heading)?;
            response.responses.iter().filter_map(|op| op.response.as_ref()).try_for_each(|op| {
                printer.print(separator)?;
                match op {
                    response_op::Response::ResponseRange(range) => {
                        printer.range(range, Selection::Pairs)
                    }
                    response_op::Response::ResponsePut(put) => printer.put(put),
                    response_op::Response::ResponseDeleteRange(delete) => printer.delete(delete),
                    response_op::Response::ResponseTxn(txn) => printer.txn(txn),
                }
            })
        })
    }

    pub(crate) fn watch(&self, response: &WatchResponse, with_headings: bool) -> Result {
        let WatchResponse { events, compact_revision, canceled, created, .. } = response;
        match self.format {
            Format::Json => {
                let events = json::array(events, |event| json::message("mvccpb.Event", event));
                // clientv3 reports a rejected watch without a header or events.
                let events = if response.header.is_none() { "null" } else { &events };
                let state = format!(
                    r#""CompactRevision":{compact_revision},"Canceled":{canceled},"Created":{created}"#
                );
                self.json(format!(
                    r#"{{"Header":{},"Events":{events},{state}}}"#,
                    json::header(response)
                ))
            }
            Format::Fields => self.print(self.fields(response).each(events, |fields, event| {
                fields
                    .plain("Type", event.r#type().as_str_name())
                    .pairs("Prev", event.prev_kv.as_slice())
                    .pairs("", event.kv.as_slice())
            })),
            Format::Protobuf => self.encoded(&WatchResponse {
                watch_id: 0,
                cancel_reason: String::new(),
                ..response.clone()
            }),
            _ if events.is_empty() && self.dialect == Dialect::Quorate => {
                self.print(format!("progress notify: {}\n", response.header().revision))
            }
            Format::Simple => {
                let format = |event: &Event| {
                    self.pairs(
                        &lines([event.r#type().as_str_name()]),
                        event.prev_kv.iter().chain(&event.kv),
                    )
                };
                self.print(events.iter().map(format).collect::<Vec<_>>().concat())
            }
            Format::Columns => {
                let headings = with_headings
                    .then(|| event_row(["REVISION", "EVENT", "KEY", "VALUE", "BEFORE"]));
                let rows = events.iter().map(|event| {
                    let [kv, previous] =
                        [&event.kv, &event.prev_kv].map(|kv| kv.clone().unwrap_or_default());
                    let [key, value, previous] =
                        [kv.key, kv.value, previous.value].map(|bytes| cell(&bytes));
                    event_row([
                        &kv.mod_revision.to_string(),
                        event.r#type().as_str_name(),
                        &key,
                        &value,
                        &previous,
                    ])
                });
                self.print(lines(headings.into_iter().chain(rows)))
            }
            format => Err(format.unsupported()),
        }
    }

    fn pairs<'a>(&self, heading: &str, kvs: impl IntoIterator<Item = &'a KeyValue>) -> Vec<u8> {
        self.byte_lines(heading, kvs.into_iter().flat_map(|kv| [&kv.key[..], &kv.value[..]]))
    }

    fn byte_lines<'a>(&self, heading: &str, items: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
        let mut text = heading.as_bytes().to_vec();
        for item in items {
            if self.hex {
                text.extend(item.iter().flat_map(|byte| format!("\\x{byte:02x}").into_bytes()));
            } else {
                text.extend_from_slice(item);
            }
            text.push(b'\n');
        }
        text
    }
}

fn write_summary(outcome: &str, response: &impl Response, previous: &[KeyValue]) -> String {
    let table = if previous.is_empty() { String::new() } else { key_table(previous) };
    format!("{outcome} at revision {}\n{table}", response.header().revision)
}

fn key_table(kvs: &[KeyValue]) -> String {
    let rows = kvs.iter().map(|kv| {
        let [created, modified, version] =
            [kv.create_revision, kv.mod_revision, kv.version].map(|number| number.to_string());
        let lease = if kv.lease == 0 { String::new() } else { format!("{:x}", kv.lease) };
        [cell(&kv.key), cell(&kv.value), created, modified, version, lease]
    });
    columns(["key", "value", "created", "modified", "version", "lease"], rows)
}

/// The widths are fixed because later events are not known yet.
fn event_row([revision, kind, key, value, previous]: [&str; 5]) -> String {
    format!("{revision:>10}  {kind:6}  {key:24}  {value:24}  {previous}").trim_end().to_owned()
}
