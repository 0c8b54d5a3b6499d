//! What the project does with itself: `cargo xtask <command>`.
//!
//! Plain Rust beside the product, so that a fresh clone needs nothing but cargo. `test` and `prove` never write to tracked
//! files; `fix` and `bench` do.

mod apart;
mod bench;
mod compiler;
mod deny;
mod dist;
mod fuzz;
mod image;
mod incidents;
mod lint;
mod messages;
mod peers;
mod prove;
mod screenshots;
mod script_lint;
mod search;
mod shell;
mod ships;
mod stages;
mod test;
mod tidy;

use stages::Stages;
use std::ffi::OsString;
use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask <command>

  test [NAME]…
           every test that needs nothing but Rust and a C compiler, or those with NAME in their names
  test --all
           what must hold before a change goes in: lints, every test, also beside the original servers and
           clients, and half a minute of search
  prove    `test --all` with an hour of search, Rust's clients, damage in every sector, and libFuzzer; then the
           figures of failover
  incidents [SEED]
           do to real clusters what happens to them at night, and show what `quorate why` says of it; with a seed, on
           other members, for other times, and under load
  fuzz     look for bytes that harm, with libFuzzer, for QUORATE_FUZZ_SECONDS (180)
  bench    measure ours beside the originals and write the comparison into docs/; takes about two hours;
           `bench etcd`, `bench zookeeper` and `bench cores` do one page; ours is the last commit, built as for a release,
           or the file after `--binary`
  fix      format, apply what clippy can fix by itself, and write docs/reference/ and the Rust of etcd's messages
  tidy     check the arrows between crates, the state of the files, and links
  lint-scripts
           lint JavaScript and Python files with ESLint, Ruff and mypy
  deny     check the dependencies' licenses, sources, duplicates and advisories with cargo-deny
  dist     make what people install, in target/dist; `dist --check` then installs it in fresh Debians in the place of
           the originals; `dist --quick` does that with the tests' binary, on a copy of this machine;
           `dist --profdata FILE` builds a release again, from its commit and its profile
  image    make only the container image, of the binary that `dist` made or of a named one, in target/image;
           `image --check` starts it, also as the compose files of docs/deploy say; `image --check FILE` tries others
  peers    fetch the original servers and clients that tests talk to into target/peers
  screenshots
           write the pictures of the pages that README.md and the manuals show into docs/screenshots
";

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    if let Some(why) = compiler::called_by_cargo(&arguments) {
        eprintln!("xtask: {why}");
        return ExitCode::FAILURE;
    }
    let arguments: Vec<String> = arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let result = match arguments.first().map(String::as_str) {
        Some("test") => test::test(&arguments[1..]),
        Some("prove") => prove::prove(),
        Some("incidents") => all_incidents(arguments.get(1).map(String::as_str)),
        Some("bench") => bench::bench(&arguments[1..]),
        Some("fuzz") => fuzz::fuzz(),
        Some("fix") => lint::fix(),
        Some("lint-scripts") => script_lint::check(),
        Some("tidy") => tidy::tidy(),
        Some("deny") => deny::check(true),
        Some("dist") => dist::dist(&arguments[1..]),
        Some("image") => image::image(&arguments[1..]),
        Some("peers") => peers::fetch(),
        Some("screenshots") => screenshots::take(),
        Some("help" | "--help" | "-h") => {
            print!("{USAGE}");
            Ok(())
        }
        Some(other) => Err(format!("there is no command {other:?}\n\n{USAGE}")),
        None => Err(USAGE.to_owned()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("xtask: {}", why.trim_end());
            ExitCode::FAILURE
        }
    }
}

fn all_incidents(seed: Option<&str>) -> Result<(), String> {
    let mut stages = Stages::default();
    stages.run("fetching the originals", peers::fetch);
    stages.run("incidents", || incidents::incidents(seed));
    stages.report()
}
