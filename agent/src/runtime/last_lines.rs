//! The end of a servo's output, for the report of a failure.

use std::time::Duration;

use futures_util::StreamExt;
use pontoon_model::ServoId;

use super::Runtime;

/// How far before its last lines the cause of an exit is looked for.
const SEARCHED_LINES: u32 = 200;
/// How long a report may wait for the last lines of output. Docker on a busy host can take more than a second.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(5);

/// The last lines of a servo's output; empty if they cannot be read in time.
pub(crate) async fn last_lines(runtime: &dyn Runtime, servo: ServoId) -> Vec<String> {
    let lines = runtime.logs(servo, Some(SEARCHED_LINES), None, false);
    let lines = lines.filter_map(|line| std::future::ready(line.ok())).collect::<Vec<_>>();
    match tokio::time::timeout(LAST_LINES_TIMEOUT, lines).await {
        Ok(lines) => crate::host::lines::last_with_cause(lines),
        Err(_) => Vec::new(),
    }
}
