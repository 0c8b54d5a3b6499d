//! Project automation: `cargo xtask <command>`.
//!
//! Written in Rust, so that a fresh clone needs only cargo. `test` and `prove` never modify tracked
//! files; `fix`, `bench` and `mutants save` do.

mod bench;
mod chart;
mod compiler;
mod deny;
mod dist;
mod explore;
mod fuzz;
mod image;
mod incidents;
mod lint;
mod messages;
mod mutants;
mod node_project;
mod other_builds;
mod package;
mod peers;
mod prove;
mod publish;
mod release;
mod release_config;
mod screenshots;
mod script_lint;
mod shell;
mod sim;
mod stages;
mod standalone;
mod test;
mod test_run;
mod tidy;

use anyhow::{Result, anyhow};
use stages::Stages;
use std::ffi::OsString;
use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask <command>

  test [NAME]…
           run the tests that need only Rust and a C compiler, or those whose names contain NAME
  test --remaining
           after `test`, run the other pre-merge checks: lints, the tests that it has skipped, those against upstream
           servers and clients, two minutes of simulation, and `explore`
  test --all
           run `test` and `test --remaining`
  prove [--resume] [--binary FILE] [--seed N]
           run the release gate, as root: a short form of every stage, on a release build of HEAD or on FILE, from a
           random seed; `--resume` omits the stages that have passed on this commit and binary
  prove STAGE… [--gate | --resume] [--binary FILE] [--seed N]
           run these stages at full length, in the gate's form, or as part of a resumed gate; CONTRIBUTING.md lists
           them. Some have options:
             faults, combined   [--products etcd,zookeeper] [--seconds N] [--only FAULT,…]
             disks              [--products etcd,zookeeper] [--seconds N]
             corruption         [--trials 200] [--jobs 4] [--files all|data]
                                [--servers etcd,zookeeper,go-etcd,java-zookeeper]
             architectures      [--binary FILE], which here is the binary of the other architecture
             chart              [--jobs 6] [--list] [GROUP | SCENARIO | GROUP/SCENARIO]…; name this stage last
  soak STAGE… --for DURATION [--binary FILE] [--seed N]
           run each stage for a time such as 30m or 2h, from a random seed
  sim [OPTION]…
           run, replay and explain simulated clusters by seed; `sim --help` lists the options
  explore [raft | zab  exhaustive | guided | nearby | replay  [OPTION]…]
           search the protocols and the replica for faults; without arguments, run CI's searches; `explore help` lists
           the options
  mutants check | apply | save
           check that the patches apply; apply them to a copy in target/mutants/edit; regenerate them from that copy
  incidents [SEED]
           inject realistic failures into real clusters and show how `quorate why` diagnoses them; SEED varies
           the members and durations, and adds load
  fuzz     run libFuzzer on each target for 60 s, or divide QUORATE_FUZZ_SECONDS among the targets
  bench [etcd | zookeeper | cores | disk] [--binary FILE]
           benchmark Quorate against etcd and ZooKeeper and write the results to xtask/results (about 15 minutes for all
           pages); uses a release build of HEAD unless `--binary` is given
  bench backup [--binary FILE] [--quick] [--pairs 3] [--seconds 10] [--megabytes 1000] [--writes 500000]
           print the cost of the continuous backup: write throughput, a restore, and the archive's size
  bench space [--binary FILE]
           print the disk space of Quorate and Go etcd for several value sizes
  bench node [ROUNDS]
           print the throughput, latency and failover time of raft-node and openraft; 3 rounds by default
  fix      format, apply Clippy's automatic fixes, and regenerate docs/reference/ and the protobuf code
  tidy     check crate dependencies, file conventions and links
  lint-scripts
           lint JavaScript, Python and Go files with ESLint, Ruff, mypy, gofmt and go vet
  deny     check the dependencies' licenses, sources, duplicates and advisories with cargo-deny
  dist [--native] [--profdata FILE]
           build the release artifacts for amd64 and arm64 in target/dist; `--native` omits the other architecture;
           `--profdata` rebuilds a release from its commit and its profile
  dist --check | --quick [--binary FILE]
           test the image, and replacing etcd and ZooKeeper on fresh Debian systems; `--quick` tests only a package
           of the test binary or of FILE, on an overlay of this host
  package  package the libraries under their `quorate-*` names in target/crates; publishes nothing
  publish TAG (--check | --registry HOST/PATH)
           check that TAG, the chart and the changelog agree on the version; or also publish the output of `dist`
  image [BINARY]
           build only the container image in target/image, from BINARY or the output of `dist`;
           `image --check [FILE]…` runs it, including with the compose files in docs/deploy and each FILE
  peers    fetch the upstream servers and clients that the tests use into target/peers
  screenshots
           regenerate the screenshots for README.md and the manuals in docs/screenshots
";

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    if let Some(error) = compiler::exec_if_wrapper(&arguments) {
        eprintln!("xtask: {error}");
        return ExitCode::FAILURE;
    }
    let arguments: Vec<String> =
        arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let result = match arguments.first().map(String::as_str) {
        Some("test") => test::test(&arguments[1..]),
        Some("prove") => prove::prove(&arguments[1..]),
        Some("soak") => prove::soak(&arguments[1..]),
        Some("sim") => sim::command(&arguments[1..]),
        Some("explore") => explore::command(&arguments[1..]),
        Some("mutants") => mutants::mutants(&arguments[1..]),
        Some("incidents") => all_incidents(arguments.get(1).map(String::as_str)),
        Some("bench") => bench::bench(&arguments[1..]),
        Some("fuzz") => fuzz::command(),
        Some("fix") => lint::fix(),
        Some("lint-scripts") => script_lint::check(),
        Some("tidy") => tidy::tidy(),
        Some("deny") => deny::check(true),
        Some("dist") => dist::dist(&arguments[1..]),
        Some("package") => package::package().map(drop),
        Some("publish") => publish::publish(&arguments[1..]),
        Some("image") => image::image(&arguments[1..]),
        Some("peers") => peers::fetch(),
        Some("screenshots") => screenshots::take(),
        Some("help" | "--help" | "-h") => {
            print!("{USAGE}");
            Ok(())
        }
        Some(other) => Err(anyhow!("unknown command {other:?}\n\n{USAGE}")),
        None => Err(anyhow!(USAGE)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {}", format!("{error:#}").trim_end());
            ExitCode::FAILURE
        }
    }
}

fn all_incidents(seed: Option<&str>) -> Result<()> {
    let mut stages = Stages::default();
    stages.run("incidents", || incidents::incidents(seed, None));
    stages.report()
}
