//! Runs a connection's futures until its worker asks it to shut down.

use std::pin::Pin;

use crate::proxy::client::activity::{Activity, Shutdown};

/// The output of `future`, or none if the worker ends the connection first.
pub(crate) async fn unless_shut_down<T>(activity: &Activity, future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        done = future => Some(done),
        _ = activity.shutdown_requested() => None,
    }
}

/// Runs a connection until it ends or its worker aborts it. `finish` starts a graceful shutdown.
pub(crate) async fn drive<C>(
    mut connection: Pin<&mut C>,
    activity: &Activity,
    finish: impl Fn(Pin<&mut C>),
) -> hyper::Result<()>
where
    C: Future<Output = hyper::Result<()>>,
{
    loop {
        tokio::select! {
            biased;
            result = connection.as_mut() => return result,
            shutdown = activity.shutdown_requested() => match shutdown {
                Shutdown::Graceful => finish(connection.as_mut()),
                Shutdown::Abort => return Ok(()),
            },
        }
    }
}
