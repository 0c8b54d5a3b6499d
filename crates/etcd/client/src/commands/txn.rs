//! `txn`, which reads a transaction in etcdctl's syntax.
//!
//! ```text
//!   mod("k") = "5"           comparisons, which must all be true
//!
//!   put k v --lease 1234     requests on success
//!   del --prefix old/
//!
//!   get k                    requests on failure
//!                            a final empty line
//! ```

use super::Context;
use super::kv::{delete_request, put_request, range_request, warn_about_range};
use crate::args::kv::{DelArgs, GetArgs, PutArgs, lease_id};
use crate::args::options::QuorateOptions;
use crate::args::words::{self, quoted, split_once};
use crate::args::{arguments_of, go_flags};
use crate::dialect::Dialect;
use crate::error::{Error, Result};
use anyhow::{Context as _, anyhow, bail};
use clap::{CommandFactory, FromArgMatches, Parser};
use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::{Compare, RequestOp, TxnRequest};
use std::io::BufRead;

const PROMPTS: [&str; 3] =
    ["compares:", "success requests (get, put, del):", "failure requests (get, put, del):"];

const UNREADABLE: &str = "cannot read the transaction";

pub(super) async fn run(ctx: &Context, interactive: bool) -> Result {
    let client = ctx.client()?;
    let request = read(std::io::stdin().lock(), ctx.policy.dialect, interactive)
        .map_err(Error::invalid_input)?;
    ctx.printer.txn(&client.write(async |rpc| rpc.kv().txn(request.clone()).await).await?)
}

/// Reads three sections, each ended by an empty line. Only the last empty line proves that the
/// writer has not died halfway.
fn read(
    mut input: impl BufRead,
    dialect: Dialect,
    interactive: bool,
) -> anyhow::Result<TxnRequest> {
    let mut request = TxnRequest::default();
    for (section, prompt) in PROMPTS.into_iter().enumerate() {
        if interactive {
            println!("{prompt}");
        }
        loop {
            let line = read_line(&mut input)?;
            match (line.as_deref().map(<[u8]>::trim_ascii), section) {
                (None, _) if dialect == Dialect::Etcdctl => bail!("EOF"),
                (None, _) => {
                    bail!(
                        "the input ends in section {} of 3, so nothing was committed; end the \
                         comparisons, the requests on success and the requests on failure each \
                         with an empty line",
                        section + 1
                    );
                }
                (Some([]), _) => break,
                (Some(line), 0) => request.compare.push(comparison(line)?),
                (Some(line), 1) => request.success.push(operation(line, dialect)?),
                (Some(line), _) => request.failure.push(operation(line, dialect)?),
            }
        }
    }

    // etcdctl commits without waiting for the end of its input.
    if dialect == Dialect::Quorate && !interactive {
        let mut rest = Vec::new();
        input.read_to_end(&mut rest).context(UNREADABLE)?;
        if let Some(line) = String::from_utf8_lossy(rest.trim_ascii()).lines().next() {
            bail!(
                "{line:?} follows the third section; a transaction has three: comparisons, \
                 success, failure"
            );
        }
    }
    Ok(request)
}

/// Returns `None` at the end of the input, and for a line without a newline.
fn read_line(input: &mut impl BufRead) -> anyhow::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    input.read_until(b'\n', &mut line).context(UNREADABLE)?;
    if line.pop() != Some(b'\n') {
        return Ok(None);
    }
    Ok(Some(line))
}

/// Parses a line such as `mod("k") > "5"`.
fn comparison(line: &[u8]) -> anyhow::Result<Compare> {
    let text = String::from_utf8_lossy(line);
    let invalid = || {
        anyhow!(
            r#"malformed comparison: {text}; expected a form such as mod("key") > "5" or value("key") = "text""#
        )
    };
    let (target, rest) = split_once(line, b'(').ok_or_else(invalid)?;
    let (key, rest) = quoted(rest.trim_ascii_start()).ok_or_else(invalid)?;
    let (result, rest) = match rest.strip_prefix(b")").ok_or_else(invalid)?.trim_ascii_start() {
        [b'=', rest @ ..] => (CompareResult::Equal, rest),
        [b'!', b'=', rest @ ..] => (CompareResult::NotEqual, rest),
        [b'>', rest @ ..] => (CompareResult::Greater, rest),
        [b'<', rest @ ..] => (CompareResult::Less, rest),
        _ => return Err(invalid()),
    };
    let Some((value, [])) = quoted(rest.trim_ascii_start()) else { return Err(invalid()) };
    let digits = String::from_utf8_lossy(&value);
    let number = || {
        digits.parse::<i64>().map_err(|_| {
            anyhow!("invalid txn compare request: {text} ({digits:?} is not an integer)")
        })
    };
    let (target, union) = match target {
        b"ver" | b"version" => (CompareTarget::Version, TargetUnion::Version(number()?)),
        b"c" | b"create" => (CompareTarget::Create, TargetUnion::CreateRevision(number()?)),
        b"m" | b"mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number()?)),
        b"val" | b"value" => (CompareTarget::Value, TargetUnion::Value(value.clone().into())),
        b"lease" => (
            CompareTarget::Lease,
            TargetUnion::Lease(lease_id(&digits).map_err(anyhow::Error::msg)?),
        ),
        _ => return Err(invalid()),
    };
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(union),
        ..Default::default()
    })
}

/// A request within a transaction.
#[derive(Parser)]
enum Operation {
    Put(PutArgs),
    Get(GetArgs),
    Del(DelArgs),
}

/// Parses a line such as `put k v`, which has the syntax of the command of that name.
fn operation(line: &[u8], dialect: Dialect) -> anyhow::Result<RequestOp> {
    let invalid = |reason: &str| {
        anyhow!(
            "invalid txn request: {} ({reason}); expected put, get or del with their arguments",
            String::from_utf8_lossy(line)
        )
    };
    let words = words::split(line).map_err(invalid)?;
    let parsed = match dialect {
        Dialect::Etcdctl => go_flags::parse_line(&words),
        Dialect::Quorate => {
            // A line may be a complete `quorate` command, with connection and output options.
            let options = arguments_of::<QuorateOptions>().into_iter().map(|arg| arg.global(true));
            let matches =
                Operation::command().no_binary_name(true).args(options).try_get_matches_from(words);
            matches
                .and_then(|matches| Operation::from_arg_matches(&matches))
                .map_err(|error| anyhow!(go_flags::summary(&error)))
        }
    };
    let request = match parsed.map_err(|error| invalid(&format!("{error:#}")))? {
        Operation::Put(PutArgs { value: None, ignore_value: false, .. }) => {
            return Err(invalid("the put has no value"));
        }
        Operation::Put(args) => Request::RequestPut(put_request(&args)),
        Operation::Get(args) => {
            if args.print_value_only || args.stream {
                eprintln!(
                    "Warning: --print-value-only and --stream have no effect in a transaction"
                );
            }
            Request::RequestRange(range_request(&args)?)
        }
        Operation::Del(args) => {
            if dialect == Dialect::Etcdctl {
                warn_about_range(&args);
            }
            Request::RequestDeleteRange(delete_request(&args))
        }
    };
    Ok(RequestOp { request: Some(request) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(input: &str) -> anyhow::Result<TxnRequest> {
        read(format!("{input}\n\n\n").as_bytes(), Dialect::Quorate, false)
    }

    #[test]
    fn input_that_is_cut_anywhere_is_rejected() {
        let input =
            b"value(\"from\") = \"9\"\n\nput from 0\nput to 9\n\nput failed 1\nget from\n\n";
        for length in 0..input.len() {
            assert_eq!(
                read(&input[..length], Dialect::Etcdctl, false).unwrap_err().to_string(),
                "EOF",
                "{length}"
            );
            assert!(
                read(&input[..length], Dialect::Quorate, false)
                    .unwrap_err()
                    .to_string()
                    .contains("nothing was committed"),
                "{length}"
            );
        }
        for dialect in [Dialect::Etcdctl, Dialect::Quorate] {
            assert_eq!(read(&input[..], dialect, false).expect("complete input").failure.len(), 2);
        }
    }

    #[test]
    fn parses_all_three_sections() {
        let input = "mod(\"k 1\") > \"5\"\nvalue(\"k\") = \"a\\\"b\"\n\nput 'k 1' \"a b\" --lease 1f\ndel \
             --prefix old/\n\nget k -w json\n\n";
        let request = parse(input).expect("valid transaction");
        assert_eq!(
            (request.compare[0].key.as_ref(), &request.compare[0].target_union),
            (&b"k 1"[..], &Some(TargetUnion::ModRevision(5)))
        );
        assert_eq!(request.compare[1].target_union, Some(TargetUnion::Value("a\"b".into())));
        let Some(Request::RequestPut(put)) = &request.success[0].request else {
            panic!("expected a put")
        };
        assert_eq!(
            (put.key.as_ref(), put.value.as_ref(), put.lease),
            (&b"k 1"[..], &b"a b"[..], 31)
        );
        let Some(Request::RequestDeleteRange(del)) = &request.success[1].request else {
            panic!("expected a delete")
        };
        assert_eq!((del.key.as_ref(), del.range_end.as_ref()), (&b"old/"[..], &b"old0"[..]));
        assert!(matches!(
            &request.failure[..],
            [RequestOp { request: Some(Request::RequestRange(_)) }]
        ));
        assert_eq!(parse("\nput k v").expect("comparisons are optional").success.len(), 1);
    }

    #[test]
    fn errors_describe_the_invalid_line() {
        for (input, message) in [
            ("mod(k) = \"5\"", "malformed comparison"),
            ("mod(\"k\") = \"x\"", "\"x\" is not an integer"),
            ("\nput k", "has no value"),
            ("\nput \"k v", "unterminated quote"),
            ("\nstatus", "expected put, get or del"),
            ("\npot k v", "(unrecognized subcommand 'pot')"),
            ("\n\n\nput k v", "follows the third section"),
        ] {
            let error = parse(input).expect_err(input).to_string();
            assert!(error.contains(message), "{input}: {error}");
        }
    }
}
