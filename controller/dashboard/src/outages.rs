//! The latest answer of `GET /v1/outages`. That runs the planner for each site and host, and resolves every domain, which can take
//! seconds. So pages share one answer for admins and one for readers, and do not wait long for the next.

use std::sync::Arc;
use std::time::Duration;

use pontoon_api::observability::outages::Outages;
use pontoon_kit::clock::unix_millis;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::failure::Answer;

const PATIENCE: Duration = Duration::from_millis(300);
/// After a check, the next one waits this many times as long as it took.
const REST: u32 = 10;
/// An answer that was due this long ago is not shown while the next is made.
const OUTDATED: Duration = Duration::from_secs(30);

pub(crate) struct Checked {
    /// Unix milliseconds.
    pub(crate) at: u64,
    pub(crate) found: Outages,
    due: Instant,
}

#[derive(Default)]
struct State {
    latest: Option<Arc<Checked>>,
    is_checking: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Latest(watch::Sender<State>);

impl Latest {
    /// `None` while a first check runs. A failure of `check` is listed under `unchecked`.
    pub(crate) async fn get(
        &self,
        check: impl Future<Output = Answer<Outages>> + Send + 'static,
    ) -> Option<Arc<Checked>> {
        let (began, at, shared) = (Instant::now(), unix_millis(), self.0.clone());
        let starts = self.0.send_if_modified(|state| {
            state.latest.take_if(|latest| latest.due + OUTDATED < began);
            state.latest.as_ref().is_none_or(|latest| latest.due <= began)
                && !std::mem::replace(&mut state.is_checking, true)
        });
        if starts {
            pontoon_kit::spawn(async move {
                let found = check
                    .await
                    .unwrap_or_else(|failure| Outages { unchecked: vec![failure.message], ..Outages::default() });
                let due = Instant::now() + began.elapsed() * REST;
                shared.send_replace(State { latest: Some(Checked { at, found, due }.into()), is_checking: false });
            });
        }
        let _ = timeout(PATIENCE, self.0.subscribe().wait_for(|state| !state.is_checking)).await;
        self.0.borrow().latest.clone()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_check_is_shared_and_holds_up_no_page() {
        let latest = Latest::default();
        for (pause, name, shown) in [
            (0, "a", None),
            (0, "b", None),
            (5, "c", Some("a")),
            (20, "d", Some("a")),
            (5, "e", Some("d")),
            (99, "f", None),
        ] {
            sleep(Duration::from_secs(pause)).await;
            let check = async move {
                sleep(Duration::from_secs(2)).await;
                Ok(Outages { unchecked: vec![name.to_owned()], ..Outages::default() })
            };
            assert_eq!(
                latest.get(check).await.as_ref().map(|checked| checked.found.unchecked[0].as_str()),
                shown,
                "{name}"
            );
        }
    }
}
