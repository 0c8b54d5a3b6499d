use super::syntax::{self, Parsed};
use super::{etcdctl, etcdutl};
use crate::args::cluster::EndpointCommand;
use crate::args::go_flags::is_bool;
use crate::args::kv::LeaseCommand;
use crate::args::{Etcdctl, EtcdctlCommand, SharedCommand};
use crate::error::ErrorKind::{Failed, Unsupported, Usage};
use crate::error::Result;
use crate::output::Format;

fn parse(line: &str) -> Result<Parsed<Etcdctl>> {
    let words: Vec<_> = line.split(' ').map(Into::into).collect();
    syntax::parse(
        &etcdctl::definition(),
        &words,
        &[("ETCDCTL_ENDPOINTS".to_owned(), "a:1".into())].into(),
    )
}

#[test]
fn flags_are_accepted_in_any_position_and_form() {
    let parsed =
        parse("--limit 3 -w=json get a --keys-only --prefix --prefix=false --rev=2 -- --order");
    let Ok(Parsed::Command(Etcdctl {
        command: EtcdctlCommand::Shared(SharedCommand::Get(get)),
        options,
    })) = parsed
    else {
        panic!("expected get")
    };
    assert_eq!(get.keys.bounds(), ("a".into(), "--order".into()));
    assert_eq!(
        (get.limit, get.rev, get.keys_only, get.keys.prefix, options.write_out),
        (3, 2, true, false, Format::Json)
    );
    assert_eq!(options.connection.endpoints, ["a:1"]);

    let Ok(Parsed::Command(Etcdctl { command, options })) =
        parse("lease keep-alive 1 --once --endpoints b:1 -wfields --endpoints c:1")
    else {
        panic!("expected a command")
    };
    assert!(matches!(
        command,
        EtcdctlCommand::Shared(SharedCommand::Lease(LeaseCommand::KeepAlive { id: 1, once: true }))
    ));
    assert_eq!(options.connection.endpoints, ["b:1", "c:1"]);
}

#[test]
fn a_unique_prefix_selects_a_command() {
    assert!(matches!(
        parse("end healt"),
        Ok(Parsed::Command(Etcdctl {
            command: EtcdctlCommand::Endpoint(EndpointCommand::Health(_)),
            ..
        }))
    ));
    assert!(matches!(parse("me"), Ok(Parsed::Help(help)) if help.contains("promote")));
    assert!(
        matches!(parse("endpoint"), Ok(Parsed::Help(help)) if help.contains("health") && !help.contains("promote"))
    );
}

#[test]
fn errors_explain_the_problem_and_select_the_exit_code() {
    for (line, kind, message) in [
        ("gte a", Failed, "unknown command \"gte\" for \"etcdctl\"; did you mean get?"),
        ("member lsit", Failed, "for \"etcdctl member\"; did you mean list?"),
        ("get a --prefx", Failed, "unknown flag: --prefx; did you mean --prefix?"),
        ("--prefix put a b", Failed, "unknown flag: --prefix"),
        ("watch a --puts-only", Failed, "unknown flag: --puts-only"),
        ("get a --limit=x", Failed, "invalid value 'x' for '--limit"),
        ("get a --limit", Failed, "flag needs an argument: --limit"),
        ("get a --command-timeout=5", Failed, "expected a duration"),
        ("get a --order=up", Unsupported, "ascend"),
        ("lease revoke zz", Usage, "hexadecimal"),
        ("del a b c", Usage, "unexpected argument"),
    ] {
        let error = parse(line).err().expect(line);
        assert!(error.kind == kind && error.message.contains(message), "{line}: {error:?}");
    }
}

/// The compiler rejects a flag whose field is never read, so a flag that is defined is also used.
#[test]
fn every_command_and_flag_of_go_is_defined() {
    let roots = [etcdctl::definition(), etcdutl::definition()];
    roots.iter().for_each(|root| root.clone().debug_assert());
    for line in include_str!("go_commands.txt").lines().filter(|line| !line.starts_with('#')) {
        let (flags, path): (Vec<_>, Vec<_>) =
            line.split(' ').partition(|word| word.starts_with('-'));
        let root = roots.iter().find(|root| root.get_name() == path[0]).expect(line);
        let command =
            path[1..].iter().fold(root, |parent, name| parent.find_subcommand(name).expect(line));
        let spelling = |arg: &clap::Arg| {
            let short = arg.get_short().map(|letter| format!("-{letter},")).unwrap_or_default();
            Some(format!("{short}--{}{}", arg.get_long()?, if is_bool(arg) { "" } else { "=" }))
        };
        let ours: Vec<_> =
            command.get_arguments().filter(|arg| !arg.is_hide_set()).filter_map(spelling).collect();
        assert!(
            flags.iter().all(|flag| ours.iter().any(|ours| ours == flag)),
            "{line}: found {ours:?}"
        );
    }
}
