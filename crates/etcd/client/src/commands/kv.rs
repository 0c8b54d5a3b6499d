//! `get`, `put`, `del` and `compact`.

use super::Context;
use crate::args::kv::{CompactArgs, DelArgs, GetArgs, Order, PutArgs, SortBy};
use crate::connection::{RpcResult, Session};
use crate::error::{Error, Result};
use crate::output::{Format, Selection, go};
use etcd_wire::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_wire::pb::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse,
};
use std::io::Read;
use std::time::Duration;

/// Time for the user to interrupt the deletion of a range, whose end may have been meant as a
/// second key.
const RANGE_DELETE_DELAY: Duration = Duration::from_secs(2);

pub(super) async fn get(ctx: &Context, args: &GetArgs) -> Result {
    let request = range_request(args)?;
    let range = async |rpc: Session| {
        if args.stream {
            range_stream(rpc, request.clone()).await
        } else {
            rpc.kv().range(request.clone()).await
        }
    };
    let response = ctx.client()?.read(range).await?;
    ctx.printer.range(&response, selection(ctx, args)?)?;
    if !ctx.is_etcdctl() && response.count == 0 && !args.count_only {
        explain_empty(args);
    }
    Ok(())
}

pub(super) fn selection(ctx: &Context, args: &GetArgs) -> Result<Selection> {
    if ctx.is_etcdctl() && args.count_only && ctx.printer.format != Format::Fields {
        return Err(Error::usage("--count-only is only for `--write-out=fields`"));
    }
    if ctx.is_etcdctl() && args.print_value_only && ctx.printer.format != Format::Simple {
        return Err(Error::usage("print-value-only is only for `--write-out=simple`"));
    }
    if args.print_value_only && ctx.printer.format != Format::Simple {
        eprintln!("quorate: warning: --print-value-only has no effect without -w simple");
    }
    Ok(match args {
        GetArgs { count_only: true, .. } => Selection::Count,
        GetArgs { print_value_only: true, .. } => Selection::Values,
        // etcdctl prints an empty line in place of each value.
        GetArgs { keys_only: true, .. } if !ctx.is_etcdctl() => Selection::Keys,
        _ => Selection::Pairs,
    })
}

pub(super) fn explain_empty(args: &GetArgs) {
    match &args.keys {
        keys if keys.prefix => eprintln!("quorate: no key has the prefix {}", go::quote(&keys.key)),
        keys if keys.range_end.is_some() || keys.from_key => {
            eprintln!("quorate: there are no keys in that range")
        }
        keys => eprintln!("quorate: no such key: {}", go::quote(&keys.key)),
    }
}

/// Merges the chunks of a streamed range into one response.
async fn range_stream(rpc: Session, request: RangeRequest) -> RpcResult<RangeResponse> {
    let mut chunks = rpc.kv().range_stream(request).await?.into_inner();
    let mut merged = RangeResponse::default();
    while let Some(chunk) = chunks.message().await? {
        let RangeResponse { header, kvs, more, count } = chunk.range_response.unwrap_or_default();
        merged.kvs.extend(kvs);
        merged = RangeResponse {
            header: header.or(merged.header),
            more: more || merged.more,
            count: count.max(merged.count),
            ..merged
        };
    }
    Ok(tonic::Response::new(merged))
}

pub(super) async fn put(ctx: &Context, args: &PutArgs) -> Result {
    let mut request = put_request(args);
    if args.value.is_none() && !args.ignore_value {
        let mut value = Vec::new();
        let read = std::io::stdin().read_to_end(&mut value);
        read.map_err(|error| {
            Error::usage(format!("cannot read the value from standard input: {error}"))
        })?;
        if value.is_empty() && ctx.is_etcdctl() {
            return Err(Error::usage(
                "put command needs 1 argument and input from stdin or 2 arguments",
            ));
        }
        request.value = value.into();
    }
    ctx.printer.put(&ctx.client()?.write(async |rpc| rpc.kv().put(request.clone()).await).await?)
}

pub(super) async fn delete(ctx: &Context, args: &DelArgs) -> Result {
    if ctx.is_etcdctl() {
        warn_about_range(args);
    }
    ctx.printer.delete(
        &ctx.client()?.write(async |rpc| rpc.kv().delete_range(delete_request(args)).await).await?,
    )
}

pub(super) fn warn_about_range(args: &DelArgs) {
    if let (Some(end), false) = (&args.keys.range_end, args.range) {
        eprintln!(
            "Warning: Keys between {} and {} will be deleted. Please interrupt the command within \
             next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.",
            go::quote(&args.keys.key),
            go::quote(end)
        );
        std::thread::sleep(RANGE_DELETE_DELAY);
    }
}

pub(super) async fn compact(
    ctx: &Context,
    &CompactArgs { revision, physical }: &CompactArgs,
) -> Result {
    let response = ctx
        .client()?
        .write(async |rpc| rpc.kv().compact(CompactionRequest { revision, physical }).await)
        .await?;
    ctx.printer.notice(&response, &format!("compacted revision {revision}"))
}

pub(super) fn put_request(args: &PutArgs) -> PutRequest {
    let &PutArgs { lease, prev_kv, ignore_value, ignore_lease, .. } = args;
    let value = args.value.clone().unwrap_or_default();
    PutRequest { key: args.key.clone(), value, lease, prev_kv, ignore_value, ignore_lease }
}

pub(super) fn delete_request(args: &DelArgs) -> DeleteRangeRequest {
    let (key, range_end) = args.keys.bounds();
    DeleteRangeRequest { key, range_end, prev_kv: args.prev_kv }
}

pub(super) fn range_request(args: &GetArgs) -> Result<RangeRequest> {
    for (name, min, max) in [
        ("Create", args.min_create_rev, args.max_create_rev),
        ("Mod", args.min_mod_rev, args.max_mod_rev),
    ] {
        if 0 < max && max < min {
            return Err(Error::unsupported(format!(
                "getMin{name}Rev(={min}) > getMax{name}Rev(={max})"
            )));
        }
    }
    let target = match args.sort_by {
        None | Some(SortBy::Key) => SortTarget::Key,
        Some(SortBy::Version) => SortTarget::Version,
        Some(SortBy::Create) => SortTarget::Create,
        Some(SortBy::Modify) => SortTarget::Mod,
        Some(SortBy::Value) => SortTarget::Value,
    };
    let order = match args.order {
        // Keys are already in ascending order.
        None | Some(Order::Ascend) if target == SortTarget::Key => SortOrder::None,
        None | Some(Order::Ascend) => SortOrder::Ascend,
        Some(Order::Descend) => SortOrder::Descend,
    };
    let (key, range_end) = args.keys.bounds();
    Ok(RangeRequest {
        key,
        range_end,
        limit: args.limit,
        revision: args.rev.max(0),
        sort_order: order.into(),
        sort_target: target.into(),
        serializable: args.consistency == "s",
        keys_only: args.keys_only,
        count_only: args.count_only,
        min_create_revision: args.min_create_rev.max(0),
        max_create_revision: args.max_create_rev.max(0),
        min_mod_revision: args.min_mod_rev.max(0),
        max_mod_revision: args.max_mod_rev.max(0),
    })
}
