//! Drives the runner with a leadership that the test sets, in paused time.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};

use super::*;
use crate::error::ControllerError;

const STEP: Duration = Duration::from_secs(10);
/// In paused time, every task has reached its next wait before a sleep returns.
const MOMENT: Duration = Duration::from_millis(1);

#[derive(Clone, Copy)]
enum Work {
    Interruptible,
    Uninterrupted,
    Nothing,
    Panic,
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    fn push(&self, line: String) {
        self.0.lock().unwrap().push(line);
    }
}

struct Probe(Work, Log);

impl LeaderTask for Probe {
    const NAME: &'static str = "the probe";

    async fn lead(&mut self, term: &Term) {
        self.1.push(format!("lead {}", term.number));
        for number in 1..u32::MAX {
            let step = async {
                sleep(STEP).await;
                self.1.push(format!("step {number}"));
            };
            match self.0 {
                Work::Interruptible => step.await,
                Work::Uninterrupted => term.uninterrupted(step).await,
                Work::Nothing => return,
                Work::Panic => panic!("planted"),
            }
        }
    }

    fn step_down(&mut self, term: &Term) {
        self.1.push(format!("step down {}", term.number));
    }
}

struct Controller {
    tasks: Tasks,
    leadership: watch::Sender<Leadership>,
    stopping: CancellationToken,
    log: Log,
}

impl Controller {
    fn follower(works: &[Work]) -> Self {
        let leadership =
            watch::Sender::new(Leadership { leader: None, leading: false, term: 0, since: Instant::now() });
        let (mut tasks, stopping, log) = (Tasks::default(), CancellationToken::new(), Log::default());
        let state = watch::channel(pontoon_core::State::default().at_level(pontoon_core::level::NEWEST).into()).1;
        let mut runner = Runner {
            tasks: &mut tasks,
            feed: pontoon_consensus::StateFeed::of(state),
            leadership: leadership.subscribe(),
            stopping: stopping.clone(),
        };
        works.iter().for_each(|work| runner.add(Probe(*work, log.clone())));
        Self { tasks, leadership, stopping, log }
    }

    fn set(&self, leading: bool, term: u64) {
        self.leadership.send_modify(|now| (now.leading, now.term) = (leading, term));
    }

    /// What the tasks do in the next `time`.
    async fn during(&self, time: Duration) -> Vec<String> {
        sleep(time + MOMENT).await;
        std::mem::take(&mut *self.log.0.lock().unwrap())
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_runs_only_while_leading_and_starts_over_in_each_term() {
    let controller = Controller::follower(&[Work::Interruptible]);
    assert_eq!(controller.during(STEP * 3).await, [""; 0]);
    controller.set(true, 1);
    assert_eq!(controller.during(STEP * 2).await, ["lead 1", "step 1", "step 2"]);
    controller.set(false, 1);
    assert_eq!(controller.during(STEP * 3).await, ["step down 1"]);
    controller.set(true, 2);
    assert_eq!(controller.during(STEP).await, ["lead 2", "step 1"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_new_term_restarts_the_task_of_a_leader() {
    let controller = Controller::follower(&[Work::Interruptible]);
    controller.set(true, 1);
    assert_eq!(controller.during(Duration::ZERO).await, ["lead 1"]);
    controller.set(true, 1);
    assert_eq!(controller.during(STEP).await, ["step 1"]);
    controller.set(false, 2);
    controller.set(true, 3);
    assert_eq!(controller.during(Duration::ZERO).await, ["step down 1", "lead 3"]);
}

#[tokio::test(start_paused = true)]
async fn uninterrupted_work_is_completed_and_no_more_begins() {
    let controller = Controller::follower(&[Work::Uninterrupted]);
    controller.set(true, 1);
    assert_eq!(controller.during(STEP / 2).await, ["lead 1"]);
    controller.set(false, 1);
    assert_eq!(controller.during(STEP * 3).await, ["step 1", "step down 1"]);
}

#[tokio::test(start_paused = true)]
async fn uninterrupted_work_delays_the_next_term_of_its_own_task_only() {
    let controller = Controller::follower(&[Work::Uninterrupted, Work::Nothing]);
    controller.set(true, 1);
    assert_eq!(controller.during(STEP / 2).await, ["lead 1", "lead 1"]);
    controller.set(true, 2);
    assert_eq!(controller.during(Duration::ZERO).await, ["step down 1", "lead 2"]);
    assert_eq!(controller.during(STEP / 2).await, ["step 1", "step down 1", "lead 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_task_that_is_done_waits_for_the_next_term() {
    let mut controller = Controller::follower(&[Work::Nothing]);
    controller.set(true, 1);
    assert_eq!(controller.during(STEP).await, ["lead 1"]);
    assert!(timeout(STEP, controller.tasks.first_end()).await.is_err(), "the controller keeps running");
    controller.set(true, 2);
    assert_eq!(controller.during(STEP).await, ["step down 1", "lead 2"]);
}

#[tokio::test(start_paused = true)]
async fn stopping_does_not_wait_for_uninterrupted_work() {
    let mut controller = Controller::follower(&[Work::Uninterrupted]);
    controller.set(true, 1);
    assert_eq!(controller.during(STEP / 2).await, ["lead 1"]);
    controller.stopping.cancel();
    timeout(MOMENT, controller.tasks.first_end()).await.expect("the task has stopped");
}

#[tokio::test(start_paused = true)]
async fn the_end_of_consensus_stops_the_task_of_a_leader() {
    let controller = Controller::follower(&[Work::Interruptible]);
    controller.set(true, 1);
    assert_eq!(controller.during(Duration::ZERO).await, ["lead 1"]);
    let Controller { mut tasks, leadership, log, .. } = controller;
    drop(leadership);
    let ended = timeout(MOMENT, tasks.first_end()).await.expect("the task has stopped");
    assert!(matches!(ended, ControllerError::TaskEnded { task: Probe::NAME, .. }), "{ended}");
    assert_eq!(*log.0.lock().unwrap(), ["step down 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_panic_stops_the_controller() {
    let mut controller = Controller::follower(&[Work::Panic]);
    controller.set(true, 1);
    let ended = timeout(MOMENT, controller.tasks.first_end()).await.expect("the task has stopped");
    assert!(ended.to_string().contains("planted"), "{ended}");
}
