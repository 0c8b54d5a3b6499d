//! `get`, `put` and `del`.

use super::arguments::ParsedCommand;
use super::cluster::{EtcdctlClient, RetrySafety};
use super::fault::Fault;
use super::print::{OutputFormat, Printer, fields};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_wire::pb::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use std::io::Read;

/// The byte 0: as a key the first of all, as an end none.
const ZERO: &[u8] = &[0];

pub(super) async fn get(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let request = range_request(given)?;
    let cluster = EtcdctlClient::new(given)?;
    let answer = cluster.ask(RetrySafety::Read, async |channel| {
        KvClient::new(channel).max_decoding_message_size(usize::MAX).range(request.clone()).await
    });
    let answer = answer.await?;
    if given.is("count-only") && printer.form != OutputFormat::Fields {
        return Err(Fault::bad_arguments("--count-only is only for `--write-out=fields`"));
    }
    if given.is("print-value-only") && printer.form != OutputFormat::Simple {
        return Err(Fault::bad_arguments("print-value-only is only for `--write-out=simple`"));
    }
    match printer.form {
        OutputFormat::Simple => {
            let mut text = Vec::new();
            answer.kvs.iter().for_each(|kv| printer.pair(kv, given.is("print-value-only"), &mut text));
            Ok(text)
        }
        OutputFormat::Fields => {
            let pairs: String = answer.kvs.iter().map(|kv| fields::pair("", kv)).collect();
            let (more, count) = (fields::plain("More", answer.more), fields::plain("Count", answer.count));
            Ok([fields::header(answer.header.as_ref()), pairs, more, count].concat().into_bytes())
        }
        _ => printer.message("etcdserverpb.RangeResponse", &answer),
    }
}

fn range_request(given: &ParsedCommand) -> Result<RangeRequest, Fault> {
    if given.words.is_empty() {
        return Err(Fault::bad_arguments("get command needs one argument as key and an optional argument as range_end"));
    }
    if given.is("keys-only") && given.is("count-only") {
        return Err(Fault::bad_arguments("`--keys-only` and `--count-only` cannot be set at the same time, choose one"));
    }
    let serializable = match given.text("consistency") {
        "l" => false,
        "s" => true,
        other => return Err(Fault::bad_feature(format!("unknown consistency flag {other:?}; expected l or s"))),
    };
    let (key, range_end) = range(given)?;
    let order = match given.text("order").to_uppercase().as_str() {
        "" => SortOrder::None,
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        _ => return Err(Fault::bad_feature(format!("bad sort order {}; expected ASCEND or DESCEND", given.text("order")))),
    };
    let target = match given.text("sort-by").to_uppercase().as_str() {
        "" | "KEY" => SortTarget::Key,
        "CREATE" => SortTarget::Create,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => {
            let sentence = format!("bad sort target {}; expected CREATE, KEY, MODIFY, VALUE or VERSION", given.text("sort-by"));
            return Err(Fault::bad_feature(sentence));
        }
    };
    // As in clientv3: a range is already in ascending key order, and a sort by any other target defaults to ascending.
    let order = match (target, order) {
        (SortTarget::Key, SortOrder::Ascend) => SortOrder::None,
        (SortTarget::Key, order) => order,
        (_, SortOrder::None) => SortOrder::Ascend,
        (_, order) => order,
    };
    Ok(RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        limit: given.number("limit"),
        revision: given.number("rev").max(0),
        sort_order: order.into(),
        sort_target: target.into(),
        serializable,
        keys_only: given.is("keys-only"),
        count_only: given.is("count-only"),
        ..Default::default()
    })
}

/// The range that the words and --prefix or --from-key mean: its first key, and where it ends.
fn range(given: &ParsedCommand) -> Result<(Vec<u8>, Vec<u8>), Fault> {
    let (prefix, from_key) = (given.is("prefix"), given.is("from-key"));
    if prefix && from_key {
        return Err(Fault::bad_arguments("`--prefix` and `--from-key` cannot be set at the same time, choose one"));
    }
    let key = given.words[0].as_bytes().to_vec();
    match given.words.get(1) {
        Some(_) if prefix || from_key => {
            Err(Fault::bad_arguments("too many arguments, only accept one argument when `--prefix` or `--from-key` is set"))
        }
        Some(end) => Ok((key, end.as_bytes().to_vec())),
        None if !prefix && !from_key => Ok((key, Vec::new())),
        None if key.is_empty() => Ok((ZERO.to_vec(), ZERO.to_vec())),
        None if from_key => Ok((key, ZERO.to_vec())),
        None => {
            let end = after_prefix(&key);
            Ok((key, end))
        }
    }
}

/// The first key behind all that begin with `prefix`.
pub(super) fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let Some(last) = prefix.iter().rposition(|byte| *byte < 0xff) else { return ZERO.to_vec() };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end
}

pub(super) async fn put(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    const USAGE: &str = "put command needs 1 argument and input from stdin or 2 arguments";
    let key = given.words.first().ok_or_else(|| Fault::bad_arguments(USAGE))?;
    let value = match given.words.get(1) {
        Some(_) if given.is("ignore-value") => {
            return Err(Fault::bad_arguments("put command needs only 1 argument when 'ignore-value' is set"));
        }
        Some(value) => value.clone().into_bytes(),
        None if given.is("ignore-value") => Vec::new(),
        None => {
            let mut value = Vec::new();
            match std::io::stdin().read_to_end(&mut value) {
                Ok(1..) => value,
                Ok(0) | Err(_) => return Err(Fault::bad_arguments(USAGE)),
            }
        }
    };
    let request = PutRequest {
        key: key.clone().into_bytes().into(),
        value: value.into(),
        lease: lease_id(given.text("lease")).map_err(|fault| fault.within(|why| format!("bad lease ID ({why})")))?,
        prev_kv: given.is("prev-kv"),
        ignore_value: given.is("ignore-value"),
        ignore_lease: given.is("ignore-lease"),
    };
    let cluster = EtcdctlClient::new(given)?;
    let answer = cluster.ask(RetrySafety::Write, async |channel| {
        KvClient::new(channel).max_decoding_message_size(usize::MAX).put(request.clone()).await
    });
    let answer = answer.await?;
    match printer.form {
        OutputFormat::Simple => {
            let mut text = b"OK\n".to_vec();
            answer.prev_kv.iter().for_each(|kv| printer.pair(kv, false, &mut text));
            Ok(text)
        }
        OutputFormat::Fields => {
            let before: String = answer.prev_kv.iter().map(|kv| fields::pair("Prev", kv)).collect();
            Ok((fields::header(answer.header.as_ref()) + &before).into_bytes())
        }
        _ => printer.message("etcdserverpb.PutResponse", &answer),
    }
}

/// A lease, in hexadecimal.
pub(super) fn lease_id(text: &str) -> Result<i64, Fault> {
    let expected = || Fault::bad_arguments(format!("{text:?} is no hexadecimal number, as `lease list` prints them"));
    i64::from_str_radix(text, 16).map_err(|_| expected())
}

pub(super) async fn del(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    if given.words.is_empty() || given.words.len() > 2 {
        return Err(Fault::bad_arguments("del command needs one argument as key and an optional argument as range_end"));
    }
    let (key, range_end) = range(given)?;
    let request = DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: given.is("prev-kv") };
    let cluster = EtcdctlClient::new(given)?;
    let answer = cluster.ask(RetrySafety::Write, async |channel| {
        KvClient::new(channel).max_decoding_message_size(usize::MAX).delete_range(request.clone()).await
    });
    let answer = answer.await?;
    match printer.form {
        OutputFormat::Simple => {
            let mut text = format!("{}\n", answer.deleted).into_bytes();
            answer.prev_kvs.iter().for_each(|kv| printer.pair(kv, false, &mut text));
            Ok(text)
        }
        OutputFormat::Fields => {
            let before: String = answer.prev_kvs.iter().map(|kv| fields::pair("Prev", kv)).collect();
            Ok([fields::header(answer.header.as_ref()), fields::plain("Deleted", answer.deleted), before].concat().into_bytes())
        }
        _ => printer.message("etcdserverpb.DeleteRangeResponse", &answer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_behind_all_that_begin_with_it() {
        assert_eq!(after_prefix(b"a/"), b"a0");
        assert_eq!(after_prefix(b"a\xff"), b"b");
        assert_eq!(after_prefix(b"\xff"), ZERO);
    }
}
