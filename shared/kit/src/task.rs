//! Spawns tasks with their types erased. `clippy.toml` forbids tokio's own functions.
//!
//! tokio compiles several hundred functions for each type of future or closure that it is given. A box is one type.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use tokio::task::{AbortHandle, JoinError, JoinHandle, JoinSet};

/// Like `tokio::spawn`.
#[expect(clippy::disallowed_methods)]
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(work.boxed())
}

/// Like `tokio::task::spawn_blocking`: `work` starts now, and runs to its end even if nobody waits for it.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking { task: spawn_erased(Box::new(|| Box::new(work()))), output: PhantomData }
}

type Output = Box<dyn Any + Send>;

#[expect(clippy::disallowed_methods)]
fn spawn_erased(work: Box<dyn FnOnce() -> Output + Send>) -> JoinHandle<Output> {
    tokio::task::spawn_blocking(work)
}

/// Work that runs on a blocking thread. As a future, it gives the work's result, or the panic.
#[derive(Debug)]
pub struct Blocking<T> {
    task: JoinHandle<Output>,
    output: PhantomData<fn() -> T>,
}

impl<T> Blocking<T> {
    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }
}

impl<T: 'static> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.task.poll_unpin(context).map_ok(|output| *output.downcast().expect("the work returns a T"))
    }
}

/// [`spawn`] for a `JoinSet`.
pub trait SpawnBoxed<T> {
    fn spawn_boxed(&mut self, work: impl Future<Output = T> + Send + 'static) -> AbortHandle;
}

impl<T: Send + 'static> SpawnBoxed<T> for JoinSet<T> {
    #[expect(clippy::disallowed_methods)]
    fn spawn_boxed(&mut self, work: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.spawn(work.boxed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn blocking_work_starts_at_once_and_reports_its_result_or_panic() {
        let (started, has_started) = tokio::sync::oneshot::channel();
        drop(spawn_blocking(move || started.send(())));
        has_started.await.unwrap();
        assert_eq!(spawn_blocking(|| vec![7]).await.unwrap(), [7]);
        assert!(spawn_blocking::<u8>(|| panic!("on purpose")).await.unwrap_err().is_panic());
    }
}
