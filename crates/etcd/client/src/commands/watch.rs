//! `quorate watch` and `etcdctl watch`.

use super::{Context, child};
use crate::args::etcdctl::WatchCommandArgs;
use crate::args::kv::{KeyRangeArgs, WatchArgs};
use crate::args::{go_flags, words};
use crate::connection::watcher::{Watcher, cancel_reason};
use crate::error::{Error, ErrorKind, Result};
use crate::output::{self, Format, Response, go};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::watch_create_request::FilterType;
use etcd_wire::pb::etcdserverpb::{WatchCreateRequest, WatchResponse};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::ffi::OsString;
use std::io::BufRead;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use tokio::sync::mpsc;

pub(crate) const RANGE_VARIABLES: [&str; 2] = ["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"];

pub(crate) async fn quorate(ctx: &Context, args: &WatchArgs) -> Result {
    let filters = [(args.deletes_only, FilterType::Noput), (args.puts_only, FilterType::Nodelete)];
    let filters = filters
        .into_iter()
        .filter(|(enabled, _)| *enabled)
        .map(|(_, filter)| filter.into())
        .collect();
    let (key, range_end) = args.keys.bounds();
    let &WatchArgs { rev: start_revision, progress_notify, prev_kv, .. } = args;
    let request = WatchCreateRequest {
        key,
        range_end,
        start_revision,
        progress_notify,
        filters,
        prev_kv,
        ..Default::default()
    };
    let mut watcher = Watcher::open(&ctx.streaming_client()?, request).await?;
    let limit = args.limit.unwrap_or(usize::MAX);
    let mut printed = 0;
    while printed < limit {
        let mut response = watcher.next().await?;
        response.events.truncate(limit - printed);
        if !response.canceled || ctx.printer.format == Format::Json {
            ctx.printer.watch(&response, printed == 0)?;
        }
        if response.canceled {
            let next = watcher.next_revision();
            return Err(Error::failed(match response.compact_revision {
                0 => cancel_reason(&response).to_owned(),
                oldest if next == args.rev => {
                    format!(
                        "revision {next} has been compacted; the oldest available is --rev {oldest}"
                    )
                }
                oldest => format!(
                    "cannot resume at revision {next}: events before revision {oldest} have been \
                     compacted; read the keys again, then watch from the revision of that response \
                     + 1"
                ),
            }));
        }
        printed += response.events.len();
    }
    Ok(())
}

pub(crate) async fn etcdctl(ctx: &Context, args: WatchCommandArgs) -> Result {
    if args.interactive {
        if args.prefix
            || args.prev_kv
            || args.progress_notify
            || args.rev != 0
            || args.range.len() + args.command.len() > 0
        {
            eprintln!(
                "Warning: with --interactive, the key, command and flags of a watch apply only on \
                 its input line"
            );
        }
        return interactive(ctx).await;
    }
    let request = create_request(&args)?;
    follow(ctx, Watcher::open(&ctx.client()?, request).await?, args.command).await?;
    Err(Error::new(ErrorKind::Interrupted, "watch is canceled by the server"))
}

async fn interactive(ctx: &Context) -> Result {
    let client = ctx.client()?;
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin().lock().split(b'\n').try_for_each(|line| sender.blocking_send(line))
    });
    let unreadable = |reason: String| {
        Error::invalid_input(format!("error reading watch request line: {reason}"))
    };
    let mut watches = FuturesUnordered::new();
    let mut progress = Vec::new();
    loop {
        let line = tokio::select! {
            line = lines.recv() => line.ok_or_else(|| unreadable("EOF".to_owned()))?.map_err(|error| unreadable(error.to_string()))?,
            Some(result) = watches.next() => match result {
                Ok(()) => continue,
                Err(error) => return Err(error),
            },
        };
        let text = String::from_utf8_lossy(&line);
        match words::split(&line).map_err(Error::invalid_input)?.split_first() {
            Some((verb, words)) if verb == "watch" => {
                let args: WatchCommandArgs = go_flags::parse_line(words).map_err(Error::usage)?;
                match create_request(&args) {
                    Ok(request) => {
                        let watcher = Watcher::open(&client, request).await?;
                        progress.push(watcher.progress.clone());
                        watches.push(follow(ctx, watcher, args.command));
                    }
                    Err(error) => eprintln!("Invalid command {text} ({error})"),
                }
            }
            Some((verb, _)) if verb == "progress" => {
                progress.iter().for_each(|progress| progress.notify_one())
            }
            Some(_) => eprintln!("Invalid command {text} (only support watch)"),
            None => eprintln!("Invalid command: {text} (watch and progress supported)"),
        }
    }
}

fn create_request(args: &WatchCommandArgs) -> Result<WatchCreateRequest> {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(|value| Bytes::from(value.into_vec()))
    };
    let (key, range_end) = match (&args.range[..], RANGE_VARIABLES.map(variable)) {
        (_, [None, Some(end)]) => {
            return Err(Error::usage(format!(
                "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={}",
                go::quote(&end)
            )));
        }
        ([], [Some(key), end]) => (key, end),
        (_, [Some(_), _]) => {
            return Err(Error::usage(
                "bad number of arguments (found conflicting environment key)",
            ));
        }
        ([], _) => return Err(Error::usage("bad number of arguments")),
        ([key], _) => (key.clone(), None),
        ([key, end], _) => (key.clone(), Some(end.clone())),
        _ => {
            return Err(Error::usage(
                "bad number of arguments (expected KEY [RANGE_END] [-- COMMAND])",
            ));
        }
    };
    let &WatchCommandArgs { prefix, rev: start_revision, progress_notify, prev_kv, .. } = args;
    if prefix && range_end.is_some() {
        return Err(Error::usage("`range_end` and `--prefix` are mutually exclusive"));
    }
    let (key, range_end) = KeyRangeArgs { key, range_end, prefix, from_key: false }.bounds();
    Ok(WatchCreateRequest {
        key,
        range_end,
        start_revision,
        progress_notify,
        prev_kv,
        ..Default::default()
    })
}

/// Prints events and runs the command for each, until the watch is canceled.
async fn follow(ctx: &Context, mut watcher: Watcher, command: Vec<OsString>) -> Result {
    loop {
        let canceled =
            |cancel_reason| WatchResponse { canceled: true, cancel_reason, ..Default::default() };
        let response = match watcher.next().await {
            Ok(response) if response.created => canceled(response.cancel_reason),
            Ok(response) => response,
            Err(error) => canceled(error.message),
        };
        if response.canceled {
            eprintln!("watch was canceled ({})", cancel_reason(&response));
            return ctx.printer.watch(&response, false);
        }
        if response.events.is_empty() {
            output::write(format!("progress notify: {}\n", response.header().revision))?;
        }
        ctx.printer.watch(&response, false)?;
        if !command.is_empty() {
            run_for_each_event(&command, &response).await?;
        }
    }
}

async fn run_for_each_event(command: &[OsString], response: &WatchResponse) -> Result {
    for event in &response.events {
        let kv = event.kv.clone().unwrap_or_default();
        let variables = [
            ("ETCD_WATCH_REVISION", response.header().revision.to_string().into()),
            ("ETCD_WATCH_EVENT_TYPE", go::quote(event.r#type().as_str_name().as_bytes()).into()),
            ("ETCD_WATCH_KEY", go::quote(&kv.key).into()),
            ("ETCD_WATCH_VALUE", go::quote(&kv.value).into()),
        ];
        if let Err(error) = child::run(command, &variables).await {
            let words: Vec<_> = command.iter().map(|word| go::quote(word.as_bytes())).collect();
            eprintln!("command [{}] error ({error})", words.join(" "));
            return Err(Error::reported());
        }
    }
    Ok(())
}
