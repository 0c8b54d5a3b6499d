//! Disk threads, and group commit for the log: all pending writes are batched under one fsync.

use consensus::Persist;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Builder, JoinHandle};
use storage::{LogSchedule, LogStep};

/// A thread that executes commands in order. Once all senders are dropped, it drains its queue and
/// exits.
pub struct DiskThread<Command> {
    /// The thread's command queue.
    pub commands: Sender<Command>,
    /// The thread's join handle.
    pub handle: JoinHandle<()>,
}

impl<Command: Send + 'static> DiskThread<Command> {
    /// Spawns the thread. Calls `on_failure` with the error if `work` fails, or with `None` if it
    /// panics, so that the server does not wait for the disk forever.
    pub fn start<E>(
        name: String,
        on_failure: impl Fn(Option<E>) + Send + 'static,
        work: impl FnOnce(&Receiver<Command>) -> Result<(), E> + Send + 'static,
    ) -> io::Result<DiskThread<Command>> {
        let (commands, receiver) = channel();
        let handle = Builder::new().name(name).spawn(move || {
            let guard = PanicGuard(|| on_failure(None));
            if let Err(error) = work(&receiver) {
                on_failure(Some(error));
            }
            drop(guard);
        })?;
        Ok(DiskThread { commands, handle })
    }
}

struct PanicGuard<F: Fn()>(F);

impl<F: Fn()> Drop for PanicGuard<F> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (self.0)();
        }
    }
}

/// The operations of a log's disk thread.
pub trait LogWriter {
    /// A command for the thread.
    type Command;
    /// An error that stops the thread.
    type Error;

    /// Extracts the records from a write command. Returns any other command as `Err`.
    fn writes(command: Self::Command) -> Result<Vec<Persist>, Self::Command>;
    /// Writes the batch, syncs once, and reports it as durable.
    fn persist(&mut self, batch: &[Persist]) -> Result<(), Self::Error>;
    /// Executes a command other than a write.
    fn execute(&mut self, command: Self::Command) -> Result<(), Self::Error>;
    /// Removes one obsolete file, if any. Returns whether more remain.
    fn remove_one(&mut self) -> Result<bool, Self::Error>;
}

/// Runs the log writer until all command senders are dropped.
pub fn write_log<W: LogWriter>(
    writer: &mut W,
    commands: &Receiver<W::Command>,
) -> Result<(), W::Error> {
    let mut schedule = LogSchedule::default();
    loop {
        if !step(writer, &mut schedule, commands)? {
            let Ok(command) = commands.recv() else { return Ok(()) };
            schedule.resume_with(command);
        }
    }
}

/// Runs one step. Returns false if the writer is idle until the next command.
pub fn step<W: LogWriter>(
    writer: &mut W,
    schedule: &mut LogSchedule<W::Command>,
    commands: &Receiver<W::Command>,
) -> Result<bool, W::Error> {
    match schedule.next(|| commands.try_recv().ok(), W::writes) {
        LogStep::Write(batch) => writer.persist(&batch)?,
        LogStep::Execute(command) => writer.execute(command)?,
        LogStep::Remove => schedule.removed(writer.remove_one()?),
        LogStep::Wait => return Ok(false),
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[test]
    fn reports_errors_and_panics_but_not_clean_exit() {
        static FAILURES: Mutex<Vec<Option<u32>>> = Mutex::new(Vec::new());
        let on_failure = |error| FAILURES.lock().expect("lock is not poisoned").push(error);
        for result in [Ok(()), Err(7)] {
            let thread = DiskThread::<()>::start("test".to_owned(), on_failure, move |_| result)
                .expect("spawn thread");
            thread.handle.join().expect("join thread");
        }
        let thread =
            DiskThread::<()>::start("test".to_owned(), on_failure, |_| panic!("intentional panic"))
                .expect("spawn thread");
        assert!(thread.handle.join().is_err());
        assert_eq!(*FAILURES.lock().expect("lock is not poisoned"), [Some(7), None]);
    }
}
