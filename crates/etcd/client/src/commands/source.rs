//! `get` and `top` on stored data.

use super::{Context, kv};
use crate::args::kv::GetArgs;
use crate::error::{Error, Result};
use crate::output::{Format, Selection};
use cli::scratch::ScratchDir;
use cli::source::SourceArgs;
use etcd_migrate::stored::StoredKeys;
use etcd_wire::kv::{ResponseHeaderWithoutRevision, range_response};
use keyspace::{KeyspaceError, SpaceCursor};
use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;
use usage::{ClusterReport, KeySyntax, Query, Space, TopArgs};

/// Loads the keys that the options select, with its files in the given directory. The number is the
/// revision that the command will read, or 0.
pub type OpenSource = fn(&SourceArgs, i64, &Path) -> anyhow::Result<StoredKeys>;

pub(crate) struct Source {
    pub(crate) args: SourceArgs,
    pub(crate) open: OpenSource,
}

impl Source {
    fn open(&self, revision: i64) -> Result<(StoredKeys, ScratchDir)> {
        let scratch = ScratchDir::inside(&std::env::temp_dir()).map_err(Error::failed)?;
        let keys = (self.open)(&self.args, revision, scratch.path()).map_err(Error::failed)?;
        Ok((keys, scratch))
    }
}

pub(crate) fn get(ctx: &Context, args: &GetArgs, source: &Source) -> Result {
    let request = kv::range_request(args)?;
    let (keys, _scratch) = source.open(request.revision)?;
    let is_one_key = request.range_end.is_empty();

    let (result, mut cursor) = keys.range(request.into()).map_err(Error::failed)?;
    let response = range_response(ResponseHeaderWithoutRevision::default(), result);
    let mut next_chunk = || {
        let chunk = keys.next_chunk(&mut cursor).map_err(Error::failed)?;
        Ok(chunk.into_iter().map(Into::into).collect())
    };

    match kv::selection(ctx, args)? {
        // A decoder, or a later put, must get the value without a newline.
        Selection::Values
            if is_one_key
                && ctx.printer.format == Format::Simple
                && !std::io::stdout().is_terminal() =>
        {
            let kvs: Vec<etcd_wire::pb::mvccpb::KeyValue> = next_chunk()?;
            let Some(kv) = kvs.first() else {
                // Otherwise a pipeline would take the missing key for an empty value.
                kv::explain_empty(args);
                return Err(Error::reported());
            };
            crate::output::write(&kv.value)?;
        }
        selection => ctx.printer.chunked_range(&response, selection, next_chunk)?,
    }

    if response.count == 0 && !args.count_only {
        kv::explain_empty(args);
    }
    Ok(())
}

pub(crate) async fn top(ctx: &Context, args: &TopArgs, source: &Source) -> Result {
    let args = args.for_source().map_err(Error::usage)?;
    let mut report = ClusterReport::new(&args, KeySyntax::Bytes).map_err(Error::usage)?;
    let (keys, _scratch) = source.open(0)?;

    let view = keys.machine.read_view();
    let measure = async |query: &Query| {
        let mut cursor = SpaceCursor::new(query.prefix.clone().into(), keys.revision);
        let mut is_readable = true;
        let response = usage::measure(KeySyntax::Bytes, query, |add| {
            let mut visit =
                |key: &[u8], bytes, is_current| add(key, Space::of_revision(bytes, is_current));
            let step = view.space_step(&mut cursor, usize::MAX, &mut visit);
            is_readable = step.is_ok();
            step.unwrap_or(false)
        });
        if is_readable { Ok(response) } else { Err(keys.explain(KeyspaceError::Unreadable)) }
    };

    let name = source.args.source.clone().unwrap_or_default();
    report.add(name, Duration::MAX, measure).await;
    report.print(ctx.printer.format == Format::Json).map_err(Error::failed)
}
