//! `get`, `put`, `del` and `compact`.

use super::Context;
use crate::args::kv::{CompactArgs, DelArgs, GetArgs, Order, PutArgs, SortBy};
use crate::error::{Error, Result};
use crate::output::{Format, Selection};
use etcd_wire::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_wire::pb::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest};
use std::io::Read;

pub(super) async fn get(ctx: &Context, args: &GetArgs) -> Result {
    let response = ctx.client()?.read(async |rpc| rpc.kv().range(range_request(args)).await).await?;
    if ctx.is_etcdctl() && args.count_only && ctx.printer.format != Format::Fields {
        return Err(Error::usage("--count-only is only for `--write-out=fields`"));
    }
    if ctx.is_etcdctl() && args.print_value_only && ctx.printer.format != Format::Simple {
        return Err(Error::usage("print-value-only is only for `--write-out=simple`"));
    }
    let selection = match args {
        GetArgs { count_only: true, .. } => Selection::Count,
        GetArgs { print_value_only: true, .. } => Selection::Values,
        // etcdctl prints an empty line in place of each value.
        GetArgs { keys_only: true, .. } if !ctx.is_etcdctl() => Selection::Keys,
        _ => Selection::Pairs,
    };
    ctx.printer.range(&response, selection)?;
    if !ctx.is_etcdctl() && response.count == 0 && !args.count_only {
        match &args.keys {
            keys if keys.prefix => eprintln!("quorate: no key has the prefix {:?}", keys.key),
            keys if keys.range_end.is_some() || keys.from_key => eprintln!("quorate: there are no keys in that range"),
            keys => eprintln!("quorate: no such key: {:?}", keys.key),
        }
    }
    Ok(())
}

pub(super) async fn put(ctx: &Context, args: &PutArgs) -> Result {
    let mut request = put_request(args);
    if args.value.is_none() && !args.ignore_value {
        let mut value = Vec::new();
        let read = std::io::stdin().read_to_end(&mut value);
        read.map_err(|error| Error::usage(format!("cannot read the value from standard input: {error}")))?;
        if value.is_empty() && ctx.is_etcdctl() {
            return Err(Error::usage("put command needs 1 argument and input from stdin or 2 arguments"));
        }
        request.value = value.into();
    }
    ctx.printer.put(&ctx.client()?.write(async |rpc| rpc.kv().put(request.clone()).await).await?)
}

pub(super) async fn delete(ctx: &Context, args: &DelArgs) -> Result {
    ctx.printer.delete(&ctx.client()?.write(async |rpc| rpc.kv().delete_range(delete_request(args)).await).await?)
}

pub(super) async fn compact(ctx: &Context, &CompactArgs { revision, physical }: &CompactArgs) -> Result {
    let response = ctx.client()?.write(async |rpc| rpc.kv().compact(CompactionRequest { revision, physical }).await).await?;
    ctx.printer.notice(&response, &format!("compacted revision {revision}"))
}

pub(super) fn put_request(args: &PutArgs) -> PutRequest {
    let &PutArgs { lease, prev_kv, ignore_value, ignore_lease, .. } = args;
    let value = args.value.clone().unwrap_or_default().into();
    PutRequest { key: args.key.clone().into(), value, lease, prev_kv, ignore_value, ignore_lease }
}

pub(super) fn delete_request(args: &DelArgs) -> DeleteRangeRequest {
    let (key, range_end) = args.keys.bounds();
    DeleteRangeRequest { key, range_end, prev_kv: args.prev_kv }
}

pub(super) fn range_request(args: &GetArgs) -> RangeRequest {
    let target = match args.sort_by {
        None | Some(SortBy::Key) => SortTarget::Key,
        Some(SortBy::Version) => SortTarget::Version,
        Some(SortBy::Create) => SortTarget::Create,
        Some(SortBy::Modify) => SortTarget::Mod,
        Some(SortBy::Value) => SortTarget::Value,
    };
    let order = match args.order {
        None => SortOrder::None,
        Some(Order::Ascend) => SortOrder::Ascend,
        Some(Order::Descend) => SortOrder::Descend,
    };
    let (key, range_end) = args.keys.bounds();
    RangeRequest {
        key,
        range_end,
        limit: args.limit,
        revision: args.rev,
        sort_order: order.into(),
        sort_target: target.into(),
        serializable: args.consistency == "s",
        keys_only: args.keys_only,
        count_only: args.count_only,
        ..Default::default()
    }
}
