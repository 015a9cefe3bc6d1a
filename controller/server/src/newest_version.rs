//! Whether the server that has published this release has a newer one.
//!
//! The answer only becomes a problem. `pontoon upgrade` checks the signature before it installs anything.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_kit::release;

const ASK_EVERY: Duration = Duration::from_hours(24);
const RETRY: Duration = Duration::from_hours(1);
const TIMEOUT: Duration = Duration::from_secs(30);

/// Clones share it.
#[derive(Clone, Default)]
pub(crate) struct NewestVersion(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    problem: Option<Problem>,
    next_question: Option<Instant>,
}

impl NewestVersion {
    /// From the last answer. It never waits: a new one is for a later call.
    pub(crate) fn problem(&self) -> Option<Problem> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.next_question.is_none_or(|at| at <= Instant::now())
            && let Some(url) = release::url()
        {
            known.next_question = Some(Instant::now() + RETRY);
            pontoon_kit::spawn(self.clone().ask(url));
        }
        known.problem.clone()
    }

    async fn ask(self, url: String) {
        match download_list(&url).await {
            Ok(list) => {
                let problem = compared(pontoon_model::version::VERSION, &list);
                let known = Known { problem, next_question: Some(Instant::now() + ASK_EVERY) };
                *self.0.lock().unwrap_or_else(PoisonError::into_inner) = known;
            }
            Err(error) => tracing::warn!(%error, "cannot find out whether there is a newer version of Pontoon"),
        }
    }
}

async fn download_list(url: &str) -> reqwest::Result<String> {
    let http = pontoon_kit::tls::http_client_of_system().timeout(TIMEOUT).build()?;
    let url = format!("{}/{}", url.trim_end_matches('/'), release::LIST);
    let (mut response, mut list) = (http.get(url).send().await?.error_for_status()?, Vec::new());
    while list.len() < release::LONGEST_LIST
        && let Some(part) = response.chunk().await?
    {
        list.extend_from_slice(&part);
    }
    Ok(String::from_utf8_lossy(&list).into_owned())
}

fn compared(own: &str, list: &str) -> Option<Problem> {
    let offered = release::version_in(list).filter(|offered| own.parse().is_ok_and(|own| *offered > own))?;
    let message = format!("Pontoon {offered} is available, and this cluster runs {own}");
    let problem = Problem::new(Severity::Warning, ProblemKind::NewerVersion, Problem::CLUSTER, message);
    Some(problem.next_step("run `pontoon upgrade`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_version_is_a_problem() {
        let offers = |version: &str| compared("1.9.0", &format!("ab  install.sh\ncd  pontoon_{version}-1_amd64.deb\n"));
        assert!(offers("1.10.0").unwrap().message.starts_with("Pontoon 1.10.0 is available"));
        assert!(["1.9.0", "1.2.0", "new"].into_iter().all(|version| offers(version).is_none()));
    }
}
