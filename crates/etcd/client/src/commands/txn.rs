//! `txn`, which reads a transaction in etcdctl's syntax.
//!
//! ```text
//!   mod("k") = "5"           comparisons, which must all be true
//!
//!   put k v --lease 1234     requests on success
//!   del --prefix old/
//!
//!   get k                    requests on failure
//! ```

use super::Context;
use super::kv::{delete_request, put_request, range_request};
use crate::args::arguments_of;
use crate::args::kv::{DelArgs, GetArgs, PutArgs, lease_id};
use crate::args::options::QuorateOptions;
use crate::error::{Error, Result};
use clap::Parser;
use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::{Compare, RequestOp, TxnRequest};

pub(super) async fn run(ctx: &Context) -> Result {
    let input = std::io::read_to_string(std::io::stdin());
    let input = input.map_err(|error| Error::usage(format!("cannot read the transaction from standard input: {error}")))?;
    let request = parse(&input).map_err(Error::usage)?;
    ctx.printer.txn(&ctx.client()?.write(async |rpc| rpc.kv().txn(request.clone()).await).await?)
}

/// Parses three sections separated by empty lines. Trailing sections may be omitted.
fn parse(input: &str) -> Result<TxnRequest, String> {
    let mut sections = input.lines().map(str::trim).collect::<Vec<_>>();
    while sections.last().is_some_and(|line| line.is_empty()) {
        sections.pop();
    }
    let mut sections = sections.split(|line| line.is_empty());
    let mut section = || sections.next().unwrap_or_default().iter();
    let compare = section().map(|line| comparison(line)).collect::<Result<_, _>>()?;
    let success = section().map(|line| operation(line)).collect::<Result<_, _>>()?;
    let failure = section().map(|line| operation(line)).collect::<Result<_, _>>()?;
    match section().next() {
        Some(line) => Err(format!("{line:?} follows the third section; a transaction has three: comparisons, success, failure")),
        None => Ok(TxnRequest { compare, success, failure }),
    }
}

/// Parses a line such as `mod("k") > "5"`.
fn comparison(line: &str) -> Result<Compare, String> {
    let invalid =
        || format!("invalid comparison {line:?}: expected a form such as mod(\"key\") > \"5\" or value(\"key\") = \"text\"");
    let (target, rest) = line.split_once('(').ok_or_else(invalid)?;
    let (key, rest) = quoted(rest).ok_or_else(invalid)?;
    let rest = rest.strip_prefix(')').ok_or_else(invalid)?.trim_start();
    let (operator, rest) = rest.split_once(char::is_whitespace).ok_or_else(invalid)?;
    let (value, rest) = quoted(rest.trim_start()).ok_or_else(invalid)?;
    let result = match operator {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        _ => return Err(invalid()),
    };
    let number = || value.parse::<i64>().map_err(|_| format!("{line:?}: {value:?} is not an integer"));
    let (target, union) = match target {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number()?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number()?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number()?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.clone().into())),
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(lease_id(&value)?)),
        _ => return Err(invalid()),
    };
    if !rest.trim().is_empty() {
        return Err(invalid());
    }
    Ok(Compare { result: result.into(), target: target.into(), key: key.into(), target_union: Some(union), ..Default::default() })
}

/// A request within a transaction. Connection and output options are accepted and ignored.
#[derive(Parser)]
#[command(args = arguments_of::<QuorateOptions>().into_iter().map(|arg| arg.global(true)))]
enum Operation {
    Put(PutArgs),
    Get(GetArgs),
    Del(DelArgs),
}

/// Parses a line such as `put k v`, which has the syntax of the command of that name.
fn operation(line: &str) -> Result<RequestOp, String> {
    let words = words(line).ok_or_else(|| format!("{line:?} has an unterminated quote"))?;
    let parsed = Operation::try_parse_from(std::iter::once("quorate".to_owned()).chain(words));
    let request = match parsed {
        Ok(Operation::Put(PutArgs { value: None, ignore_value: false, .. })) => {
            return Err(format!("{line:?} has no value"));
        }
        Ok(Operation::Put(options)) => Request::RequestPut(put_request(&options)),
        Ok(Operation::Get(options)) => Request::RequestRange(range_request(&options)),
        Ok(Operation::Del(options)) => Request::RequestDeleteRange(delete_request(&options)),
        Err(error) => {
            let message = error.to_string();
            let first = message.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned();
            return Err(format!("{line:?} is not a valid request ({first}); expected put, get or del with their arguments"));
        }
    };
    Ok(RequestOp { request: Some(request) })
}

/// Splits at whitespace outside quotes. Backslash escapes apply only within double quotes.
fn words(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut rest = line;
    while let Some(first) = rest.chars().next() {
        if first == '"' {
            let (text, remainder) = quoted(rest)?;
            word.get_or_insert_default().push_str(&text);
            rest = remainder;
            continue;
        }
        rest = &rest[first.len_utf8()..];
        match first {
            '\'' => {
                let (text, remainder) = rest.split_once('\'')?;
                word.get_or_insert_default().push_str(text);
                rest = remainder;
            }
            _ if first.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(first),
        }
    }
    words.extend(word);
    Some(words)
}

/// Parses a leading double-quoted string, and returns it with the remaining text.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut inner = String::new();
    let mut chars = text.strip_prefix('"')?.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '"' => return Some((inner, &text[at + 2..])),
            '\\' => inner.push(match chars.next()?.1 {
                'n' => '\n',
                't' => '\t',
                other => other,
            }),
            _ => inner.push(char),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_all_three_sections() {
        let input = "mod(\"k 1\") > \"5\"\nvalue(\"k\") = \"a\\\"b\"\n\nput 'k 1' \"a b\" --lease 1f\ndel --prefix old/\n\nget k -w json\n\n";
        let request = parse(input).expect("valid transaction");
        assert_eq!(
            (request.compare[0].key.as_ref(), &request.compare[0].target_union),
            (&b"k 1"[..], &Some(TargetUnion::ModRevision(5)))
        );
        assert_eq!(request.compare[1].target_union, Some(TargetUnion::Value("a\"b".into())));
        let Some(Request::RequestPut(put)) = &request.success[0].request else { panic!("expected a put") };
        assert_eq!((put.key.as_ref(), put.value.as_ref(), put.lease), (&b"k 1"[..], &b"a b"[..], 31));
        let Some(Request::RequestDeleteRange(del)) = &request.success[1].request else { panic!("expected a delete") };
        assert_eq!((del.key.as_ref(), del.range_end.as_ref()), (&b"old/"[..], &b"old0"[..]));
        assert!(matches!(&request.failure[..], [RequestOp { request: Some(Request::RequestRange(_)) }]));
        assert_eq!(parse("\nput k v").expect("comparisons are optional").success.len(), 1);
    }

    #[test]
    fn errors_describe_the_invalid_line() {
        for (input, message) in [
            ("mod(k) = \"5\"", "invalid comparison"),
            ("mod(\"k\") = \"x\"", "\"x\" is not an integer"),
            ("\nput k", "has no value"),
            ("\nput \"k v", "has an unterminated quote"),
            ("\nstatus", "expected put, get or del"),
            ("\npot k v", "is not a valid request (unrecognized subcommand 'pot')"),
            ("\n\n\nput k v", "follows the third section"),
        ] {
            let error = parse(input).expect_err(input);
            assert!(error.contains(message), "{input}: {error}");
        }
    }
}
