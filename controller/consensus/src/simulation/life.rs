//! One process of a simulated controller, from its start to its crash. All tasks of the process know it.

use std::any::Any;
use std::cell::RefCell;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use tokio::task::{AbortHandle, JoinHandle};
use tokio_util::sync::CancellationToken;

use super::events::Event;
use super::lock;
use super::world::World;

thread_local! {
    // The process whose task is being polled.
    static CURRENT: RefCell<Option<Arc<Life>>> = const { RefCell::new(None) };
}

pub(super) struct Life {
    /// Number of the controller, from 0.
    pub(super) node: usize,
    /// 1 for the first start of this controller, 2 for the second …
    pub(super) number: u32,
    pub(super) world: Arc<World>,
    /// Cancelled when the process ends.
    pub(super) ended: CancellationToken,
    /// Set when the process was told to stop: then its consensus may end.
    pub(super) stopping: AtomicBool,
    scheduling: Mutex<Scheduling>,
}

#[derive(Default)]
struct Scheduling {
    ended: bool,
    paused: bool,
    parked: Vec<Waker>,
    tasks: Vec<AbortHandle>,
}

impl Life {
    pub(super) fn new(world: Arc<World>, node: usize, number: u32) -> Arc<Self> {
        Arc::new(Self {
            node,
            number,
            world,
            ended: CancellationToken::new(),
            stopping: AtomicBool::new(false),
            scheduling: Mutex::default(),
        })
    }

    /// The process whose task is running; none outside of a simulated controller.
    pub(super) fn current() -> Option<Arc<Life>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Starts a task of this process.
    pub(super) fn spawn<T>(self: &Arc<Self>, task: T) -> JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        let handle = pontoon_kit::spawn(LifeTask { life: self.clone(), task: Box::pin(task) });
        let mut scheduling = lock(&self.scheduling);
        if scheduling.ended {
            handle.abort();
        } else {
            scheduling.tasks.push(handle.abort_handle());
            if scheduling.tasks.len().is_power_of_two() {
                scheduling.tasks.retain(|task| !task.is_finished());
            }
        }
        handle
    }

    /// Kills the process: none of its tasks is polled again.
    pub(super) fn end(&self) {
        let tasks = {
            let mut scheduling = lock(&self.scheduling);
            scheduling.ended = true;
            scheduling.parked.clear();
            std::mem::take(&mut scheduling.tasks)
        };
        self.ended.cancel();
        tasks.iter().for_each(AbortHandle::abort);
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.scheduling).ended
    }

    /// Like SIGSTOP: time passes, but the process does not run.
    pub(super) fn pause(&self) {
        lock(&self.scheduling).paused = true;
    }

    /// Like SIGCONT.
    pub(super) fn resume(&self) {
        let parked = {
            let mut scheduling = lock(&self.scheduling);
            scheduling.paused = false;
            std::mem::take(&mut scheduling.parked)
        };
        parked.into_iter().for_each(Waker::wake);
    }
}

/// A task that runs only while its process does.
struct LifeTask<T> {
    life: Arc<Life>,
    task: Pin<Box<T>>,
}

impl<T: Future> Future for LifeTask<T> {
    type Output = T::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T::Output> {
        {
            let mut scheduling = lock(&self.life.scheduling);
            if scheduling.ended {
                return Poll::Pending;
            }
            if scheduling.paused {
                scheduling.parked.push(context.waker().clone());
                return Poll::Pending;
            }
        }
        let _running = RunningLife { before: CURRENT.replace(Some(self.life.clone())) };
        let polled = catch_unwind(AssertUnwindSafe(|| self.task.as_mut().poll(context)));
        polled.unwrap_or_else(|panic| {
            // tokio reports a panic only to whoever awaits the task, which mostly nobody does.
            if !is_harmless(&*panic) {
                let (node, life) = (self.life.node, self.life.number);
                let why = "one of its tasks panicked".to_owned();
                self.life.world.observe(Event::Failed { node, life, why });
            }
            resume_unwind(panic)
        })
    }
}

/// Whether the panic is an openraft assertion that is too strict: a controller that has just lost leadership may still
/// have a stream to a follower, and find its own log shorter than what it has sent, since the next leader replaced
/// those entries. The stream checks for another leader right after that, and sends nothing.
fn is_harmless(panic: &(dyn Any + Send)) -> bool {
    panic.downcast_ref::<String>().is_some_and(|said| said.contains("read_log_entries received reversed range"))
}

/// Marks a process as the running one until dropped.
struct RunningLife {
    /// The process that was running before; polls may be nested.
    before: Option<Arc<Life>>,
}

impl Drop for RunningLife {
    fn drop(&mut self) {
        CURRENT.set(self.before.take());
    }
}
