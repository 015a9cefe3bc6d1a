//! Waits until the apps answer. The requests go through the balancers, as right after a start the controllers still
//! have the states of servos from before the last stop.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_api::App;
use pontoon_model::{AppName, ProcessName};
use reqwest::header::HOST;
use tokio::time::Instant;

use crate::progress::Progress;
use crate::scale;

/// How long to wait for the apps. Servos of existing releases start within seconds, and a broken one may never start.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between two rounds.
const POLL: Duration = Duration::from_millis(100);
/// Header of responses that a balancer generates itself, e.g. if there is no servo.
const BALANCER_ERROR_HEADER: &str = "x-pontoon-error";

/// Whether the app is live and scaled to at least one web servo.
pub(super) fn takes_traffic(app: &App) -> bool {
    app.live.is_some() && app.scale.get(&ProcessName::web()).is_some_and(|web| scale::total(web) > 0)
}

/// Waits until each app that takes traffic answers through every balancer. Returns those that do not answer before the
/// `timeout`.
pub(super) async fn not_answering(
    apps: &[App],
    balancers: &[SocketAddr],
    timeout: Duration,
    progress: &Progress,
) -> reqwest::Result<Vec<AppName>> {
    let http = pontoon_kit::tls::http_client()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(REQUEST_TIMEOUT)
        .build()?;
    let deadline = Instant::now() + timeout;
    let mut left: Vec<&App> = apps.iter().filter(|app| takes_traffic(app)).collect();
    loop {
        let answered = join_all(left.iter().map(|app| answers(&http, app, balancers))).await;
        left = left.into_iter().zip(answered).filter(|(_, answered)| !answered).map(|(app, _)| app).collect();
        if left.is_empty() || Instant::now() > deadline {
            return Ok(left.into_iter().map(|app| app.name.clone()).collect());
        }
        let names: Vec<_> = left.iter().map(|app| app.name.as_str()).collect();
        progress.now(&format!("waiting for {} to answer", names.join(", ")));
        tokio::time::sleep(POLL).await;
    }
}

/// Whether the app answers, with any status. HEAD requests have no side effects.
async fn answers(http: &reqwest::Client, app: &App, balancers: &[SocketAddr]) -> bool {
    let Some(host) = app.domains.first() else { return true };
    let ask = async |balancer: &SocketAddr| {
        let answer = http.head(format!("http://{balancer}/")).header(HOST, host).send().await;
        answer.is_ok_and(|answer| !answer.headers().contains_key(BALANCER_ERROR_HEADER))
    };
    join_all(balancers.iter().map(ask)).await.into_iter().all(|answered| answered)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::Router;
    use axum::http::{HeaderMap, StatusCode};
    use axum::response::IntoResponse;
    use pontoon_api::AppScale;
    use pontoon_model::{CpuMillis, MemoryBytes};

    use super::*;

    fn app(name: &str, web: u32) -> App {
        let scale = AppScale { count: web, sites: BTreeMap::new(), memory: MemoryBytes::mib(128), cpu: CpuMillis(500) };
        App {
            locked: false,
            protected: false,
            members: None,
            released_at: None,
            newest: None,
            failed_build: None,
            commit: None,
            name: name.parse().unwrap(),
            created_at: 0,
            domains: vec![format!("{name}.localhost")],
            urls: Vec::new(),
            live: Some("v1".parse().unwrap()),
            deployment: None,
            labels: Default::default(),
            scale: BTreeMap::from([(ProcessName::web(), scale)]),
            ready: 1,
            waiting: Vec::new(),
            project: None,
        }
    }

    /// A balancer with a servo for `late` from the third request on, and none for `down`.
    async fn balancer() -> SocketAddr {
        let requests = Arc::new(AtomicUsize::new(0));
        let handler = move |headers: HeaderMap| {
            let requests = requests.clone();
            async move {
                match headers[HOST].to_str().unwrap() {
                    "late.localhost" if requests.fetch_add(1, Ordering::Relaxed) >= 2 => StatusCode::OK.into_response(),
                    "broken.localhost" => StatusCode::SERVICE_UNAVAILABLE.into_response(),
                    _ => (StatusCode::SERVICE_UNAVAILABLE, [(BALANCER_ERROR_HEADER, "no-servo")]).into_response(),
                }
            }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        pontoon_kit::spawn(async move { axum::serve(listener, Router::new().fallback(handler)).await });
        address
    }

    #[tokio::test]
    async fn apps_that_do_not_answer_in_time_are_returned() {
        let balancers = [balancer().await, balancer().await];
        let progress = Progress::start();
        let apps = [app("late", 1), app("broken", 1), app("scaled-down", 0)];
        let left = not_answering(&apps, &balancers, ANSWER_TIMEOUT, &progress).await.unwrap();
        assert!(left.is_empty(), "{left:?}");
        let left = not_answering(&[app("down", 1)], &balancers, Duration::ZERO, &progress).await.unwrap();
        assert_eq!(left, ["down".parse().unwrap()]);
    }
}
