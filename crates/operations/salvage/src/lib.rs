//! `quorate verify` and `quorate salvage`: check the files of a stopped member, and build a new
//! member from what is left of them.
//!
//! # Invariants
//!
//! - The source is opened read-only.
//! - Every salvaged value is covered by a checksum, unless the operator passes
//!   `--include-unverified`.
//! - A value that a lost write may have replaced is reported as uncertain.
//! - If permissions may be outdated, nothing is written without `--allow-auth-loss`.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod args;
mod etcd;
mod output;
mod report;
mod zookeeper;

pub use args::{SALVAGE_HELP, SalvageArgs, VERIFY_HELP, VerifyArgs};

use anyhow::{Result, anyhow, bail};
use cli::progress::with_progress;
use output::OutputDir;
use report::Report;
use std::process::ExitCode;

/// The exit code if the command could not do its job.
const EXIT_ERROR: u8 = 2;

/// Runs `quorate verify`.
pub fn verify(args: &VerifyArgs) -> ExitCode {
    let report = with_progress("verifying", || {
        if is_zookeeper(args)? { zookeeper::verify(args) } else { etcd::verify(args) }
    });
    finish(report, args.format.is_json())
}

/// Runs `quorate salvage`.
pub fn salvage(args: &SalvageArgs) -> ExitCode {
    finish(with_progress("salvaging", || write_member(args)), args.source.format.is_json())
}

fn write_member(args: &SalvageArgs) -> Result<Report> {
    let salvage = if is_zookeeper(&args.source)? { zookeeper::salvage } else { etcd::salvage };
    let output = OutputDir::create(args)?;
    let report = salvage(args, &output)?;
    if !args.allow_auth_loss
        && report.salvage.as_ref().is_some_and(|salvage| salvage.auth_uncertain)
    {
        bail!(
            "the lost data may include changes to users, roles or ACLs, so the result could grant \
             access that was revoked. Nothing was written. Pass --allow-auth-loss, and review the \
             permissions before clients connect"
        );
    }
    output.publish(&report)?;
    Ok(report)
}

fn is_zookeeper(args: &VerifyArgs) -> Result<bool> {
    for dir in args.dirs() {
        dir.read_dir()
            .map_err(|error| anyhow!("cannot read the directory {}: {error}", dir.display()))?;
    }
    Ok(args.dirs().any(|dir| dir.join(zookeeper::VERSION_DIR).is_dir()))
}

fn finish(report: Result<Report>, is_json: bool) -> ExitCode {
    match (&report, is_json) {
        (Ok(report), false) => print!("{report}"),
        (Ok(report), true) => println!("{}", report.json()),
        // Not `{:#}`: a `DataError` displays its own source. So every message in this crate must
        // include its cause.
        (Err(error), _) => eprintln!("quorate: {error}"),
    }
    ExitCode::from(report.map_or(EXIT_ERROR, |report| u8::from(!report.is_success())))
}
