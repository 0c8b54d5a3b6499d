use super::*;
use crate::args::cluster::EndpointCommand;
use crate::error::ErrorKind::{Failed, Unsupported, Usage};
use crate::frontend::go_flags::is_bool;

fn parse(line: &str) -> Result<Parsed> {
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    syntax::parse("etcdctl", &words, |name| (name == "ETCDCTL_ENDPOINTS").then(|| "a:1".to_owned()))
}

#[test]
fn flags_are_accepted_in_any_position_and_form() {
    let parsed = parse("--limit 3 -w=json get a --keys-only --prefix --prefix=false --rev=2 -- --order");
    let Ok(Parsed::Command(EtcdctlCommand::Shared(SharedCommand::Get(get)), options)) = parsed else { panic!("expected get") };
    assert_eq!((get.keys.key.as_str(), get.keys.range_end.as_deref()), ("a", Some("--order")));
    assert_eq!((get.limit, get.rev, get.keys_only, get.keys.prefix, options.write_out), (3, 2, true, false, Format::Json));
    assert_eq!(options.connection.endpoints, ["a:1"]);

    let Ok(Parsed::Command(command, options)) = parse("lease keep-alive 1 --once --endpoints b:1 -wfields") else {
        panic!("expected a command")
    };
    assert!(matches!(command, EtcdctlCommand::Shared(SharedCommand::Lease(LeaseCommand::KeepAlive { id: 1, once: true }))));
    assert_eq!(options.connection.endpoints, ["b:1"]);
}

#[test]
fn a_unique_prefix_selects_a_command() {
    assert!(matches!(parse("end healt"), Ok(Parsed::Command(EtcdctlCommand::Endpoint(EndpointCommand::Health(_)), _))));
    assert!(matches!(parse("me"), Ok(Parsed::Help(help)) if help.contains("promote")));
    assert!(matches!(parse("endpoint"), Ok(Parsed::Help(help)) if help.contains("health") && !help.contains("promote")));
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

/// A flag may precede its command, so whether it consumes the next word must not depend on the command.
#[test]
fn flags_of_the_same_name_have_the_same_arity() {
    let root = syntax::definition("etcdctl");
    root.clone().debug_assert();
    let commands = root.get_subcommands().flat_map(|command| command.get_subcommands().chain([command])).chain([&root]);
    let flags: Vec<_> = commands.flat_map(clap::Command::get_arguments).filter(|arg| !arg.is_positional()).collect();
    for flag in &flags {
        assert!(flags.iter().all(|other| flag.get_long() != other.get_long() || is_bool(flag) == is_bool(other)), "{flag:?}");
    }
}
