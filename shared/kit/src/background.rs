//! Long work that must not slow down requests.

use std::io;

use tokio::sync::oneshot;

/// A thread with this niceness gets about a tenth of the processor time of others that compete with it: requests hardly
/// notice it, and its work still ends on a machine that is never idle.
const NICE: i32 = 10;

/// Runs `work` on a thread of its own with low priority. The process does not wait for it when it exits.
pub async fn in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    std::thread::Builder::new().name("background".to_owned()).spawn(move || {
        // On Linux this sets the priority of the calling thread, not of the whole process.
        if let Err(error) = rustix::process::setpriority_process(None, NICE) {
            tracing::debug!(%error, "could not lower the priority of a background thread");
        }
        // The caller may have stopped waiting.
        let _ = done.send(work());
    })?;
    result.await.map_err(|_| io::Error::other("a background thread panicked"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_thread_of_the_work_gets_the_lower_priority() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let before = niceness();
        assert!(in_background(niceness).await.unwrap() >= NICE);
        assert_eq!(niceness(), before);
    }
}
