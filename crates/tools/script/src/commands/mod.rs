//! Script commands, one module per group of related commands.

mod cluster;
mod crash;
mod cut;
mod deliver;
mod disk;
mod log;
mod members;
mod pause;
mod propose;
mod read;
mod recover;
mod refuse;
mod replica;
mod show;
mod snapshot;
mod stabilize;
mod status;
mod suspect;
mod time;
mod transfer;

pub(crate) use cluster::{MEMBERS_MAX, create_members, start_members};
pub(crate) use disk::sync_all;

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use core::fmt;
use std::error::Error;

/// Runs the command `name`.
pub(crate) fn run<P: Protocol>(
    world: &mut World<P>,
    name: &str,
    mut args: Args<'_>,
) -> CommandResult {
    match name {
        "log" | "allow-fork" if world.is_replicated() => {
            return Err(BadArgument::boxed(name, "a cluster without replica=on"));
        }
        "cluster" => cluster::cluster(world, &mut args)?,
        "log" => log::log(world, &mut args)?,
        "disk" => disk::disk(world, &mut args)?,
        "sync" => disk::sync(world, &mut args)?,

        "advance" => time::advance(world, &mut args)?,
        "run" => time::run(world, &mut args)?,
        "expire" => time::expire(world, &mut args)?,
        "deliver" => deliver::deliver(world, &mut args)?,
        "drop" => deliver::drop(world, &mut args)?,
        "copy" => deliver::copy(world, &mut args)?,
        "step" => time::step(world, &mut args)?,
        "stabilize" => stabilize::stabilize(world)?,

        "propose" => propose::propose(world, &mut args)?,
        "read" => read::read(world, &mut args)?,
        "cancel" => replica::cancel(world, &mut args)?,
        "transfer" => transfer::transfer(world, &mut args)?,
        "change" => members::change(world, &mut args)?,
        "join" => members::join(world, &mut args)?,
        "snapshot" => snapshot::snapshot(world, &mut args)?,

        "cut" => cut::cut(world, &mut args)?,
        "heal" => cut::heal(world, &mut args)?,
        "isolate" => cut::isolate(world, &mut args)?,
        "partition" => cut::partition(world, &mut args)?,
        "links" => cut::links(world, &mut args)?,
        "refuse" => refuse::refuse(world, &mut args)?,
        "suspect" => suspect::suspect(world, &mut args)?,
        "crash" => crash::crash(world, &mut args)?,
        "kill" => crash::kill(world, &mut args)?,
        "wipe" => crash::wipe(world, &mut args)?,
        "allow-fork" => world.checker.allows_fork = true,
        "save" => crash::save(world, &mut args)?,
        "revert" => crash::revert(world, &mut args)?,
        "restart" => crash::restart(world, &mut args)?,
        "pause" => pause::pause(world, &mut args)?,
        "resume" => pause::resume(world, &mut args)?,
        "replica" => replica::replica(world, &mut args)?,
        "recover" => recover::recover(world, &mut args)?,

        "status" => status::status(world, &mut args)?,
        "members" => members::members(world, &mut args)?,
        "show" => show::show(world, &mut args)?,
        "pending" => show::pending(world)?,

        _ if P::command(world, name, &mut args)? => {}
        _ => return Err(UnknownCommand { name: name.into() }.into()),
    }
    args.finish()
}

#[derive(Debug)]
struct UnknownCommand {
    name: String,
}

impl fmt::Display for UnknownCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unknown command {:?}", self.name)
    }
}

impl Error for UnknownCommand {}
