use super::*;
use crate::threads::load::WINDOW;
use consensus::Rng;

const TICK: Duration = Duration::from_micros(10);
/// The duration of a poll that never ends.
const FOREVER: u32 = u32::MAX;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Activity {
    Polling { ticks_left: u32 },
    InReactor,
    Asleep,
}

/// Simulated threads that follow a schedule. A task's id is the duration of its poll in ticks.
struct Simulation {
    schedule: Schedule,
    now: Instant,
    alarm: Instant,
    threads: Vec<Activity>,
    /// The tasks that the reactor wakes when it runs next.
    events: Vec<TaskId>,
    /// Each poll's thread and task.
    polls: Vec<(usize, TaskId)>,
    wakeups: usize,
    reactor_runs: usize,
}

impl Simulation {
    fn new(helpers: usize) -> Simulation {
        let now = Instant::now();
        let mut simulation = Simulation {
            schedule: Schedule::new(helpers, now),
            now,
            alarm: now,
            threads: vec![Activity::Asleep; helpers + 1],
            events: Vec::new(),
            polls: Vec::new(),
            wakeups: 0,
            reactor_runs: 0,
        };
        simulation.schedule.allow_helpers();
        simulation.step(MAIN_THREAD);
        simulation
    }

    fn run(&mut self, duration: Duration) {
        (0..duration.div_duration_f64(TICK) as u32).for_each(|_| self.tick());
    }

    /// Runs with a queue that never empties.
    fn saturate(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            if self.events.len() + self.schedule.ready.len() < 100 {
                self.events.extend([TaskId(5); 100]);
            }
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.now += TICK;
        if self.now >= self.alarm {
            self.alarm = self.now + STALL_TIMEOUT;
            self.schedule.on_alarm(self.now);
            self.wake();
        }
        (0..self.threads.len()).for_each(|thread| self.tick_thread(thread));
    }

    fn tick_thread(&mut self, thread: usize) {
        match self.threads[thread] {
            Activity::Polling { ticks_left: ticks @ 2.. } => {
                self.threads[thread] = Activity::Polling { ticks_left: ticks - 1 };
                return;
            }
            Activity::Polling { .. } => self.schedule.on_polled(thread),
            Activity::Asleep if self.schedule.is_asleep(thread) => return,
            Activity::Asleep => self.schedule.on_resumed(self.now),
            Activity::InReactor => {
                self.reactor_runs += 1;
                for task in std::mem::take(&mut self.events) {
                    self.schedule.on_ready(task);
                    self.wake();
                }
                if !self.schedule.must_leave_reactor() {
                    return;
                }
                self.alarm = self.now + STALL_TIMEOUT;
                self.schedule.on_reactor_busy(self.now);
                self.schedule.on_reactor_left(self.now);
            }
        }
        self.step(thread);
    }

    fn step(&mut self, thread: usize) {
        self.threads[thread] = match self.schedule.next_step(thread, self.now) {
            Step::Poll(task) => {
                self.polls.push((thread, task));
                Activity::Polling { ticks_left: task.0 as u32 }
            }
            Step::RunReactor => {
                self.schedule.on_reactor_idle(self.now);
                Activity::InReactor
            }
            Step::Sleep => Activity::Asleep,
        };
        self.wake();
    }

    fn wake(&mut self) {
        if let Some(Wakeup::Sleeper(_)) = self.schedule.next_wakeup() {
            self.wakeups += 1;
        }
    }

    /// Sends bursts of four tasks that keep one thread busy for 60% of the time.
    fn run_light_load(&mut self, bursts: usize) {
        for _ in 0..bursts {
            self.events.extend([TaskId(15); 4]);
            self.run(100 * TICK);
        }
    }

    fn polling_threads(&self) -> usize {
        self.threads.iter().filter(|thread| matches!(thread, Activity::Polling { .. })).count()
    }
}

#[test]
fn light_load_wakes_no_helper() {
    let mut simulation = Simulation::new(4);
    simulation.run_light_load(100);
    assert_eq!((simulation.polls.len(), simulation.wakeups), (400, 0));
}

#[test]
fn heavy_load_uses_all_threads_until_it_ends() {
    for threads in [2, 4, 16] {
        let mut simulation = Simulation::new(threads);
        simulation.saturate(20 * WINDOW);
        simulation.polls.clear();
        simulation.saturate(WINDOW);
        let capacity = threads as f64 * WINDOW.div_duration_f64(5 * TICK);
        assert!(simulation.polls.len() as f64 > 0.9 * capacity, "{threads} threads");

        simulation.run_light_load(50);
        simulation.polls.clear();
        simulation.wakeups = 0;
        simulation.run_light_load(50);
        assert!(simulation.polls.iter().all(|&(thread, _)| thread == MAIN_THREAD));
        assert_eq!(simulation.wakeups, 0);
    }
}

#[test]
fn no_helper_joins_during_startup() {
    let mut simulation = Simulation::new(4);
    simulation.schedule.allows_helpers = false;
    simulation.events.push(TaskId(500));
    simulation.saturate(3 * WINDOW);
    assert_eq!(simulation.wakeups, 0);
}

#[test]
fn helper_replaces_a_stalled_thread() {
    let mut simulation = Simulation::new(4);
    simulation.events.extend([TaskId(FOREVER.into()), TaskId(1)]);
    simulation.run(STALL_TIMEOUT + 10 * TICK);
    assert_eq!(simulation.polls, [(MAIN_THREAD, TaskId(FOREVER.into())), (1, TaskId(1))]);
    assert_eq!(simulation.threads[1], Activity::InReactor);
}

#[test]
fn reactor_runs_while_all_other_threads_are_stalled() {
    let mut simulation = Simulation::new(3);
    simulation.events.extend([TaskId(FOREVER.into()); 10]);
    simulation.run(5 * STALL_TIMEOUT);
    assert_eq!(simulation.polling_threads(), 3);
    assert!(simulation.threads.contains(&Activity::InReactor));
}

#[test]
fn reactor_runs_between_the_tasks_of_a_long_queue() {
    let mut simulation = Simulation::new(2);
    simulation.events.extend([TaskId(5); 1000]);
    simulation.run(WINDOW / 2);
    assert!(simulation.reactor_runs >= 15, "{}", simulation.reactor_runs);
    assert_eq!(simulation.wakeups, 0);
}

#[test]
fn main_task_keeps_its_place_and_a_yielded_task_follows_the_reactor() {
    let mut simulation = Simulation::new(2);
    simulation.events.extend([TaskId(2), MAIN_TASK, TaskId(3)]);
    simulation.tick();
    simulation.schedule.on_yielded(TaskId(5));
    simulation.events.push(TaskId(4));
    simulation.run(30 * TICK);
    let tasks: Vec<_> = simulation.polls.iter().map(|(_, task)| task.0).collect();
    assert_eq!(tasks, [2, 0, 3, 4, 5]);
}

#[test]
fn every_task_is_polled_under_random_load() {
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let mut simulation = Simulation::new(2 + rng.below(4) as usize);
        let main_polls =
            |polls: &[(usize, TaskId)]| polls.iter().filter(|(_, task)| *task == MAIN_TASK).count();
        let mut tasks = 0;
        let mut main_tasks = 0;
        for _ in 0..200 {
            let ticks_max = [3, 30, 300][rng.below(3) as usize];
            let mut task = TaskId(rng.below(ticks_max));
            if task == MAIN_TASK && main_polls(&simulation.polls) < main_tasks {
                task = TaskId(1);
            }
            tasks += 1;
            main_tasks += usize::from(task == MAIN_TASK);

            // The task is woken by the reactor, or by another thread.
            if rng.below(2) == 0 {
                simulation.events.push(task);
            } else {
                simulation.schedule.on_ready(task);
                simulation.wake();
            }
            simulation.run(rng.below(10 + seed) as u32 * TICK);
        }

        simulation.run(20 * WINDOW);
        assert_eq!(simulation.polls.len(), tasks, "seed {seed}");
        assert!(simulation.polls.iter().all(|&(thread, task)| task != MAIN_TASK || thread == 0));
        assert!(simulation.threads.contains(&Activity::InReactor), "seed {seed}");
    }
}
