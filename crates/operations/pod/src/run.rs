//! The main thread of `quorate pod etcd` and `quorate pod zookeeper`.

use crate::agent::Agent;
use crate::args::MemberArgs;
use crate::poller::Poller;
use crate::product::Product;
use crate::volume::PodDir;
use crate::{port, restore, sizes};
use anyhow::{Context, Result, anyhow, bail};
use cli::signals::Signals;
use reconciler::{Action, Pod, PodNames, Start, Volume};
use runtime::clock::random_u64;
use runtime::management;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;
use std::thread;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tracing::{error, info, warn};

/// `load` gets the pods' names, this pod's ordinal and the desired size.
pub(crate) fn run<P: Product + Send + 'static>(
    args: &MemberArgs,
    load: impl FnOnce(&PodNames, u8, u8) -> Result<P, ExitCode>,
) -> Result<ExitCode> {
    let (names, ordinal) = args.set.names()?;
    let sizes = sizes::read(&args.set)?;
    let mut poller = Poller::new(&args.set)?;
    let dir = PodDir::create(&args.dir.path)?;
    poller.check_tls()?;
    let mut product = match load(&names, ordinal, sizes.desired) {
        Ok(product) => product,
        Err(code) => return Ok(code),
    };
    check(args, &product)?;
    poller.raise_timeout(product.timer());
    if dir.is_recovery_requested() {
        let result = product.recover();
        match &result {
            Ok(()) => {
                warn!("recovered: this pod is now the only member, and the others will join it")
            }
            Err(error) => error!("cannot recover: {error:#}"),
        }
        // The settings include the stored membership.
        return Ok(restart_after(dir.finish_recovery(&result)));
    }
    dir.remove_scratch()?;
    // The high bit keeps a ticket apart from ZooKeeper's server IDs.
    let volume = if product.has_data()? {
        Volume::Data(dir.lineage()?)
    } else {
        Volume::Empty { ticket: random_u64() | 1 << 63 }
    };
    let pod = Pod::new(names.clone(), ordinal, P::JOINING, sizes, volume, dir.marks());
    let (server, management) = management::channel();
    let (main_thread, mut actions) = mpsc::unbounded_channel();
    let report = watch::Sender::new(pod.report());
    start_agent(
        args,
        Agent {
            args: args.set.clone(),
            names,
            dir: dir.clone(),
            pod,
            sizes,
            poller,
            server,
            report,
            main_thread,
            started: Instant::now(),
        },
    )?;

    let args = args.clone();
    let pod_dir = dir.clone();
    let prepared = until_signal(move || {
        let next = match actions.blocking_recv() {
            Some(Action::Start(start)) => prepare(&args, &pod_dir, &mut product, &start),
            Some(Action::SetDataAside) => {
                set_aside(&pod_dir, &product.data()).map(|()| Next::Restart)
            }
            _ => Err(anyhow!("the pod's agent has stopped")),
        };
        next.map(|next| (next, product))
    })?;
    Ok(match prepared.transpose()? {
        Some((Next::Serve, product)) => product.serve(management, &dir),
        Some((Next::Restart, _)) => cli::processes::restart(),
        None => ExitCode::SUCCESS,
    })
}

enum Next {
    Serve,
    Restart,
}

fn check(args: &MemberArgs, product: &impl Product) -> Result<()> {
    if product.has_peer_tls() && args.cert_file.is_none() {
        bail!(
            "the peers use TLS, so the pods' reports need it too; set --cert-file, --key-file and \
             --ca-file"
        );
    }
    let dir = cli::paths::resolved(&args.dir.path);
    let data_dir = cli::paths::resolved(product.data_dir());
    let device = |path: &Path| {
        path.ancestors().find_map(|path| path.metadata().ok()).map(|metadata| metadata.dev())
    };
    if dir.starts_with(&data_dir) || device(&dir) != device(&data_dir) {
        bail!(
            "invalid --dir {}: it must be on the same volume as the data directory {}, and outside \
             that directory",
            dir.display(),
            data_dir.display()
        );
    }
    Ok(())
}

fn start_agent(args: &MemberArgs, agent: Agent) -> Result<()> {
    // The port has its own thread, because the agent blocks on a slow disk.
    let port_runtime = runtime()?;
    let runtime = runtime()?;
    let state =
        port::PodState { report: agent.report.subscribe(), is_hung: agent.server.is_hung.clone() };
    port_runtime.block_on(async { port::open(args, state) })?;
    spawn("pod-port", move || port_runtime.block_on(std::future::pending()))?;
    let run = move || {
        // The channel to the main thread stays open until the process is replaced.
        let _main_thread = agent.main_thread.clone();
        // After a panic, exit: a pod without its agent would report a stale state.
        if runtime.block_on(runtime.spawn(agent.run())).is_ok() {
            // An abrupt stop is safe, and the server has either no leader or a history that was
            // replaced.
            cli::processes::restart();
        }
        cli::logging::flush();
        std::process::exit(1);
    };
    spawn("pod", run)
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<()> {
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
        .map(drop)
        .context("cannot start a thread")
}

/// Returns `None` if a signal ends the process first.
fn until_signal<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<Option<T>> {
    let (sender, result) = oneshot::channel();
    runtime()?.block_on(async {
        let mut signals = Signals::listen();
        spawn("pod-start", move || drop(sender.send(work())))?;
        tokio::select! {
            biased;
            () = signals.wait_for_shutdown() => Ok(None),
            result = result => result.map(Some).map_err(|_| anyhow!("the preparation of the start panicked")),
        }
    })
}

fn prepare<P: Product>(
    args: &MemberArgs,
    dir: &PodDir,
    product: &mut P,
    start: &Start,
) -> Result<Next> {
    product.configure(start)?;
    match start {
        Start::Resume if args.restore_from.is_some() => {
            info!("--restore-from has no effect: this volume has data")
        }
        Start::Resume => {}
        Start::Join { lineage, hosts } => {
            info!("joining the cluster of {}", hosts.join(", "));
            dir.set_lineage(*lineage)?;
        }
        Start::Bootstrap(lineage) => {
            info!("all pods have empty volumes: bootstrapping a new cluster");
            dir.set_lineage(*lineage)?;
            if let Some(url) = &args.restore_from {
                restore::run(url, args, *lineage, dir, product)?;
                // A restore installs signal handlers that exit at once, which would prevent a
                // graceful shutdown.
                return Ok(Next::Restart);
            }
        }
    }
    Ok(Next::Serve)
}

pub(crate) fn set_aside(dir: &PodDir, data: &Path) -> Result<()> {
    dir.set_aside(data)
        .map(|path| warn!("this pod is no longer a member; moved its data to {}", path.display()))
}

pub(crate) fn restart_after(result: Result<()>) -> ExitCode {
    result.map_or_else(|error| crate::fail(&error), |()| cli::processes::restart())
}

pub(crate) fn runtime() -> Result<Runtime> {
    Builder::new_current_thread().enable_all().build().context("cannot start a runtime")
}
