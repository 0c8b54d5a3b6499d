use super::*;
use crate::Rng;
use alloc::vec::Vec;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A follower and its link to the leader, in steps of one millisecond.
struct Follower {
    detector: FailureDetector,
    now: Instant,
    leader: MonitoredLeader,
    rng: Rng,
    sends_heartbeats: bool,
    is_connected: bool,
    reports_outcomes: bool,
    loss_percent: u64,
    round_trip: Duration,
    outcomes: Vec<(Instant, HostProbe, ProbeOutcome)>,
    probes: u32,
}

impl Follower {
    fn new(interval: u64, round_trip: u64) -> Follower {
        Follower {
            detector: FailureDetector::default(),
            now: Instant::ZERO,
            leader: MonitoredLeader {
                id: NodeId(1),
                last_contact: Instant::ZERO,
                interval: ms(interval),
            },
            rng: Rng::new(1),
            sends_heartbeats: true,
            is_connected: true,
            reports_outcomes: true,
            loss_percent: 0,
            round_trip: ms(round_trip),
            outcomes: Vec::new(),
            probes: 0,
        }
    }

    fn settled(interval: u64, round_trip: u64) -> Follower {
        let mut follower = Follower::new(interval, round_trip);
        assert_eq!(follower.run(10 * interval), None);
        follower
    }

    fn delivers(&mut self) -> bool {
        self.rng.below(100) >= self.loss_percent
    }

    /// Runs until the first suspicion, polling only when a driver must.
    fn run(&mut self, millis: u64) -> Option<Suspicion> {
        for step in 0..millis {
            self.now = self.now + ms(1);
            let now = self.now;
            let mut must_poll = step == 0 || self.detector.deadline() <= now;
            let is_heartbeat_due =
                u128::from(now.as_nanos()).is_multiple_of(self.leader.interval.as_nanos());
            if is_heartbeat_due && self.sends_heartbeats && self.delivers() {
                self.leader.last_contact = now;
                must_poll = true;
            }
            for (_, probe, outcome) in
                self.outcomes.extract_if(.., |(at, ..)| *at <= now && self.reports_outcomes)
            {
                self.detector.on_probe(now, probe, outcome);
                must_poll = true;
            }
            match must_poll
                .then(|| self.detector.poll(now, Some(self.leader), self.is_connected))
                .flatten()
            {
                Some(DetectorAction::Suspect(suspicion)) => return Some(suspicion),
                Some(DetectorAction::Probe(probe)) => self.probe(probe),
                None => {}
            }
            assert!(self.detector.deadline() > now, "a driver would spin");
        }
        None
    }

    fn probe(&mut self, probe: HostProbe) {
        self.probes += 1;
        let is_answered = (0..2).all(|_direction| self.delivers());
        if !is_answered || self.round_trip > probe.timeout {
            self.outcomes.push((self.now + probe.timeout, probe, ProbeOutcome::Unanswered));
        }
        if is_answered {
            self.outcomes.push((
                self.now + self.round_trip,
                probe,
                ProbeOutcome::Accepted(self.round_trip),
            ));
        }
    }

    /// Cuts the link until the leader is suspected, and returns the silence that this took.
    fn detection_time(&mut self) -> Duration {
        self.loss_percent = 100;
        let suspicion = self.run(10_000).expect("the leader is suspected");
        self.loss_percent = 0;
        suspicion.silence
    }
}

#[test]
fn dead_host_is_suspected_once() {
    let mut follower = Follower::settled(100, 1);
    follower.loss_percent = 100;
    let suspicion = Suspicion {
        leader: NodeId(1),
        silence: ms(205),
        unanswered: 6,
        refused: 0,
        disconnected: false,
    };
    assert_eq!(follower.run(1_000), Some(suspicion));
    assert_eq!(follower.run(10_000), None);
}

#[test]
fn detection_time_scales_with_interval_and_round_trip() {
    assert_eq!(Follower::settled(500, 1).detection_time(), ms(5 * 205));
    assert_eq!(Follower::settled(100, 80).detection_time(), ms(300));
    assert_eq!(Follower::settled(10, 1).detection_time(), ms(205));
}

#[test]
fn healthy_leader_is_rarely_probed() {
    let mut follower = Follower::settled(100, 1);
    follower.probes = 0;
    assert_eq!((follower.run(60_000), follower.probes), (None, 12));
}

#[test]
fn paused_process_is_not_suspected_until_its_host_dies() {
    let mut follower = Follower::settled(100, 1);
    follower.sends_heartbeats = false;
    assert_eq!(follower.run(10_000), None);
    assert!(follower.detection_time() <= ms(10_205));
}

#[test]
fn packet_loss_raises_no_suspicion_in_ten_minutes() {
    for (loss_percent, round_trip) in [(10, 1), (10, 80), (20, 1)] {
        let mut follower = Follower::settled(100, round_trip);
        follower.loss_percent = loss_percent;
        assert_eq!(follower.run(600_000), None, "{loss_percent}% loss, {round_trip} ms");
    }
}

#[test]
fn late_answers_raise_the_probe_timeout() {
    let mut follower = Follower::settled(100, 1);
    follower.round_trip = ms(300);
    assert_eq!(follower.run(20_000), None);
    follower.sends_heartbeats = false;
    assert_eq!(follower.run(10_000), None);
}

#[test]
fn false_alarms_slow_the_detector_down_temporarily() {
    let mut follower = Follower::settled(100, 1);
    for expected in [205, 409, 1_249, 1_249] {
        assert_eq!(follower.detection_time(), ms(expected));
        assert_eq!(follower.run(1_000), None);
    }
    assert_eq!(follower.run(310_000), None);
    assert_eq!(follower.detection_time(), ms(205));
}

#[test]
fn long_outage_is_not_a_false_alarm() {
    let mut follower = Follower::settled(100, 1);
    follower.detection_time();
    for loss_percent in [100, 0] {
        follower.loss_percent = loss_percent;
        assert_eq!(follower.run(2_000), None);
    }
    assert_eq!(follower.detection_time(), ms(205));
}

#[test]
fn leader_that_never_answered_a_probe_is_not_suspected() {
    let mut follower = Follower::new(100, 1);
    follower.loss_percent = 100;
    follower.is_connected = false;
    assert_eq!(follower.run(10_000), None);
}

#[test]
fn missing_and_outdated_outcomes_are_no_evidence() {
    let mut follower = Follower::settled(100, 1);
    follower.loss_percent = 100;
    follower.reports_outcomes = false;
    assert_eq!(follower.run(2_000), None);
    follower.loss_percent = 0;
    assert_eq!(follower.run(200), None);
    follower.reports_outcomes = true;
    assert_eq!(follower.run(2_000), None);
}

#[test]
fn closed_link_is_suspected_although_a_proxy_accepts_probes() {
    let mut follower = Follower::settled(100, 1);
    follower.sends_heartbeats = false;
    follower.is_connected = false;
    let suspicion = Suspicion {
        leader: NodeId(1),
        silence: ms(276),
        unanswered: 0,
        refused: 0,
        disconnected: true,
    };
    assert_eq!(follower.run(1_000), Some(suspicion));
}

#[test]
fn stray_messages_during_a_long_outage_do_not_slow_down_the_next_detection() {
    let mut follower = Follower::settled(100, 1);
    follower.detection_time();
    follower.loss_percent = 100;
    for millis in [2_000, 500, 500] {
        assert_eq!(follower.run(millis), None);
        follower.leader.last_contact = follower.now;
    }
    follower.loss_percent = 0;
    assert_eq!(follower.run(600), None);
    assert_eq!(follower.detection_time(), ms(205));
}
