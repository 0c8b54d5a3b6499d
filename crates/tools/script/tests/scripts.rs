//! Runs each file in `tests/scripts/raft` and `tests/scripts/zab` as a separate test.

use script::{Argument, Command, Protocol, Raft, Runner, Zab};
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./crates/tools/script/tests/scripts/raft" as raft => run::<Raft> }
test_each_file::test_each_path! { in "./crates/tools/script/tests/scripts/zab" as zab => run::<Zab> }

fn run<P: Protocol>(path: &Path) {
    if let Err(error) = goldenscript::run(&mut Golden::<P>(Runner::default()), path) {
        panic!("{}: {error}", path.display());
    }
}

/// Adapts [`Runner`] to goldenscript.
struct Golden<P: Protocol>(Runner<P>);

impl<P: Protocol> goldenscript::Runner for Golden<P> {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        given: &goldenscript::Command,
        context: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let arguments = given.args.iter().map(argument).collect();
        let command = Command { name: given.name.clone(), arguments, silent: context.silent };
        let line = if context.silent { format!("({given})") } else { given.to_string() };
        assert_eq!(
            Command::parse(&line),
            Ok(command.clone()),
            "parser disagrees with goldenscript"
        );
        self.0.run(&command)
    }
}

fn argument(given: &goldenscript::Argument) -> Argument {
    match given {
        goldenscript::Argument::KeyValue(key, value) => {
            Argument::KeyValue(key.clone(), value.clone())
        }
        goldenscript::Argument::Positional(word) => Argument::Positional(word.clone()),
        other => unreachable!("unsupported argument {other}"),
    }
}
