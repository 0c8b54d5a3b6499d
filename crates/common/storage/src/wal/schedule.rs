//! Schedules the work of the WAL thread.
//!
//! All queued writes share one sync. Removing a file requires a directory sync, so at most one file
//! is removed between two batches:
//!
//! ```text
//!   write, sync │ remove one │ write, sync │ remove one │ … back-to-back removals while no writes are queued
//! ```

use consensus::Persist;

/// The next step for the WAL thread.
#[derive(Debug)]
pub enum LogStep<Command> {
    /// Write the batch and sync once.
    Write(Vec<Persist>),
    /// Execute a command other than a write.
    Execute(Command),
    /// Remove one obsolete file, if any, then call [`LogSchedule::removed`].
    Remove,
    /// There is nothing to do until the next command.
    Wait,
}

/// Chooses the steps of the WAL thread.
#[derive(Debug)]
pub struct LogSchedule<Command> {
    /// A dequeued command that runs next.
    next: Option<Command>,
    /// There may be files to remove.
    removable: bool,
    /// A batch was written since the last removal or compaction.
    removal_due: bool,
}

impl<Command> Default for LogSchedule<Command> {
    fn default() -> Self {
        LogSchedule { next: None, removable: true, removal_due: false }
    }
}

impl<Command> LogSchedule<Command> {
    /// Chooses the next step. `dequeue` returns the next queued command. `into_writes` extracts a
    /// command's writes, or returns the command if it is not a write.
    pub fn next(
        &mut self,
        mut dequeue: impl FnMut() -> Option<Command>,
        into_writes: impl Fn(Command) -> Result<Vec<Persist>, Command>,
    ) -> LogStep<Command> {
        if self.removable && self.removal_due {
            self.removal_due = false;
            return LogStep::Remove;
        }
        let mut batch = Vec::new();
        while let Some(command) = self.next.take().or_else(&mut dequeue) {
            match into_writes(command) {
                Ok(persists) => batch.extend(persists),
                // The command may make files obsolete, but queued writes take priority over
                // removing them.
                Err(other) if batch.is_empty() => {
                    self.removable = true;
                    self.removal_due = false;
                    return LogStep::Execute(other);
                }
                Err(other) => {
                    self.next = Some(other);
                    break;
                }
            }
        }
        if !batch.is_empty() {
            self.removal_due = true;
            LogStep::Write(batch)
        } else if self.removable {
            LogStep::Remove
        } else {
            LogStep::Wait
        }
    }

    /// Supplies the command that ended a [`LogStep::Wait`].
    pub fn resume_with(&mut self, command: Command) {
        self.next = Some(command);
    }

    /// Completes a [`LogStep::Remove`]. `has_more` indicates whether obsolete files remain.
    pub fn removed(&mut self, has_more: bool) {
        self.removable = has_more;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::Ticket;

    enum Command {
        Write(u64),
        Other,
    }

    fn into_writes(command: Command) -> Result<Vec<Persist>, Command> {
        match command {
            Command::Write(ticket) => {
                Ok(vec![Persist { ticket: Ticket(ticket), hard_state: None, append: None }])
            }
            Command::Other => Err(Command::Other),
        }
    }

    /// Returns a short description of the next step.
    fn step(schedule: &mut LogSchedule<Command>, queue: &mut Vec<Command>) -> String {
        let dequeue = || if queue.is_empty() { None } else { Some(queue.remove(0)) };
        match schedule.next(dequeue, into_writes) {
            LogStep::Write(batch) => format!("write {}", batch.len()),
            LogStep::Execute(_) => "other".to_owned(),
            LogStep::Remove => "remove".to_owned(),
            LogStep::Wait => "wait".to_owned(),
        }
    }

    #[test]
    fn batches_writes_and_removes_one_file_between_batches() {
        let mut schedule = LogSchedule::default();
        let mut queue =
            vec![Command::Write(1), Command::Write(2), Command::Other, Command::Write(3)];
        let mut steps = Vec::new();
        for _ in 0..8 {
            steps.push(step(&mut schedule, &mut queue));
            if steps.last().is_some_and(|step| step == "remove") {
                schedule.removed(steps.len() < 7);
                queue.extend((steps.len() == 2).then_some(Command::Write(4)));
            }
        }
        assert_eq!(
            steps,
            ["write 2", "remove", "other", "write 2", "remove", "remove", "remove", "wait"]
        );
        schedule.resume_with(Command::Other);
        assert_eq!(step(&mut schedule, &mut queue), "other");
        queue.push(Command::Write(5));
        assert_eq!(step(&mut schedule, &mut queue), "write 1", "queued writes take priority");
        assert_eq!(step(&mut schedule, &mut queue), "remove", "compaction leaves files to remove");
    }
}
