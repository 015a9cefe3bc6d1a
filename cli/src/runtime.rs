//! The asynchronous runtime of client commands.

use std::pin::{Pin, pin};

use anyhow::Context as _;

/// Runs a client command on the current thread.
pub(crate) fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let mut result = None;
    run(pin!(async { result = Some(work.await) }))?;
    result.expect("the work has ended")
}

/// Not generic: tokio's schedulers would be compiled once for each command.
fn run(work: Pin<&mut dyn Future<Output = ()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the asynchronous runtime")?;
    runtime.block_on(work);
    Ok(())
}
