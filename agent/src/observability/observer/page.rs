//! Visits the first page of an app, with its redirects and assets. Links and forms are read, but never followed.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use hyper::Response;
use hyper::header::{LOCATION, SEC_WEBSOCKET_VERSION, SET_COOKIE, UPGRADE};
use pontoon_proto::observed::Symptom;
use reqwest::Url;

use super::html::{self, Use};
use super::visitor::{Get, Visitor, content_type};

const MOST_REDIRECTS: usize = 8;
const MOST_ASSETS: usize = 20;
/// Of wrong addresses in a page.
const MOST_NAMED: usize = 3;
/// A longer page may only write about errors.
const ERROR_PAGE_BYTES: usize = 4 * 1024;
const PAGE_BYTES: usize = 256 * 1024;

/// Which statuses of the first page are a failure, besides a server error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    Nothing,
    /// An API need not have that page.
    PageOrApi,
    Page,
}

/// Where the way from `/` ends.
pub(super) enum Landing {
    NoAnswer,
    Failure(Symptom),
    Html { url: Url, page: String, cookies: String },
    Other,
}

/// Without `expects_page`, only a server error at `/` counts.
pub(super) async fn visit(visitor: &Visitor<'_>, expects_page: bool) -> Vec<Symptom> {
    match land(visitor, if expects_page { Expected::PageOrApi } else { Expected::Nothing }).await {
        Landing::Failure(symptom) => vec![symptom],
        Landing::Html { url, page, cookies } => check_content(visitor, url, &page, &cookies).await,
        Landing::NoAnswer | Landing::Other => Vec::new(),
    }
}

pub(super) async fn land(visitor: &Visitor<'_>, expected: Expected) -> Landing {
    let Some(mut url) = visitor.home() else { return Landing::NoAnswer };
    let mut jar = BTreeMap::new();
    let header = |jar: &BTreeMap<String, String>| Vec::from_iter(jar.values().cloned()).join("; ");
    for _ in 0..=MOST_REDIRECTS {
        let get = Get { url: &url, accept: "text/html,*/*;q=0.8", cookies: &header(&jar), kept: PAGE_BYTES };
        let Some(response) = visitor.get(get).await else { return Landing::NoAnswer };
        let set = response.headers().get_all(SET_COOKIE).iter().filter_map(|one| one.to_str().ok()?.split(';').next());
        jar.extend(set.filter_map(|pair| Some((pair.split_once('=')?.0.to_owned(), pair.to_owned()))));
        if is_failure(&response, expected) {
            return Landing::Failure(Symptom::PageFails { path: path_of(&url), status: response.status().as_u16() });
        }
        if response.status().is_success() && content_type(&response).contains("html") {
            return Landing::Html { url, page: String::from_utf8_lossy(response.body()).into(), cookies: header(&jar) };
        }
        match response.headers().get(LOCATION).and_then(|location| url.join(location.to_str().ok()?).ok()) {
            Some(next) if is_local(visitor, &next) => return Landing::Failure(Symptom::LocalUrl { url: shown(&next) }),
            Some(next) if is_installer(next.path()) => return Landing::Other,
            Some(next) if response.status().is_redirection() && is_own(visitor, &next) => url = next,
            _ => return Landing::Other,
        }
        // As the balancer's own redirect would.
        let _ = url.set_scheme("https");
    }
    Landing::Failure(Symptom::RedirectLoop { path: path_of(&url) })
}

pub(super) async fn visit_with_http(visitor: &Visitor<'_>) -> Option<Symptom> {
    let url = &format!("http://{}/", visitor.host).parse().ok()?;
    let response = visitor.get(Get { url, accept: "text/html", cookies: "", kept: 0 }).await?;
    let next = url.join(response.headers().get(LOCATION)?.to_str().ok()?).ok()?;
    (is_own(visitor, &next) && next.scheme() == "https").then_some(Symptom::InsistsOnHttps)
}

/// An installer may give itself to its first visitor, who must be the app's owner.
pub(crate) fn is_installer(path: &str) -> bool {
    let names = ["setup", "install", "installer", "installation"];
    path.split(['/', '.', '-', '?']).any(|word| names.iter().any(|name| word.eq_ignore_ascii_case(name)))
}

fn is_failure(response: &Response<Vec<u8>>, expected: Expected) -> bool {
    let wants_upgrade = [UPGRADE, SEC_WEBSOCKET_VERSION].iter().any(|name| response.headers().contains_key(name));
    let is_api = wants_upgrade || content_type(response).contains("json");
    let asks_for_password = response.body().windows(8).any(|word| word.eq_ignore_ascii_case(b"password"));
    match response.status().as_u16() {
        200 => response.body().len() < ERROR_PAGE_BYTES && shows_fatal_error(response.body()),
        400 | 404 if expected == Expected::Page => !wants_upgrade,
        400 | 404 => expected != Expected::Nothing && !is_api,
        403 => expected != Expected::Nothing && !is_api && !asks_for_password,
        status => status >= 500,
    }
}

/// PHP, and apps that imitate it, do that without changing the status.
fn shows_fatal_error(page: &[u8]) -> bool {
    let page = String::from_utf8_lossy(page);
    page.split(['>', '\n']).any(|text| text.starts_with("Fatal error:") || text == "Fatal error</b")
}

async fn check_content(visitor: &Visitor<'_>, mut base: Url, page: &str, cookies: &str) -> Vec<Symptom> {
    let (mut wrong, mut assets) = (Vec::new(), Vec::new());
    for (kind, text) in BTreeSet::from_iter(html::urls(page)) {
        let Ok(url) = base.join(&text) else { continue };
        match kind {
            Use::Base => base = url,
            _ if is_local(visitor, &url) => wrong.push(Symptom::LocalUrl { url: shown(&url) }),
            _ if !is_own(visitor, &url) => {}
            // Browsers upgrade images, and follow links.
            Use::Module | Use::Style | Use::Script | Use::Form if url.scheme() == "http" => {
                wrong.push(Symptom::InsecureUrl { url: shown(&url) });
            }
            Use::Form | Use::Link => {}
            _ => assets.push((kind, url)),
        }
    }
    wrong.truncate(MOST_NAMED);
    let checks = assets.iter().take(MOST_ASSETS).map(|(kind, url)| check_asset(visitor, *kind, url, cookies));
    wrong.extend(join_all(Vec::from_iter(checks)).await.into_iter().flatten());
    wrong
}

async fn check_asset(visitor: &Visitor<'_>, kind: Use, url: &Url, cookies: &str) -> Option<Symptom> {
    let accept = if kind == Use::Style { "text/css,*/*;q=0.1" } else { "*/*" };
    let response = visitor.get(Get { url, accept, cookies, kept: 64 }).await?;
    let (path, status, content_type) = (path_of(url), response.status().as_u16(), content_type(&response));
    let is_refused_by_browsers = match kind {
        Use::Module => !content_type.ends_with("script"),
        Use::Style => !content_type.is_empty() && content_type != "text/css",
        _ => content_type == "text/html" && response.body().trim_ascii_start().starts_with(b"<"),
    };
    match status {
        200 if is_refused_by_browsers => Some(Symptom::AssetOfWrongType { path, content_type }),
        400 | 403 | 404 | 500.. => Some(Symptom::AssetMissing { path, status }),
        _ => None,
    }
}

fn is_own(visitor: &Visitor<'_>, url: &Url) -> bool {
    url.host_str() == Some(visitor.host) && ["http", "https"].contains(&url.scheme())
}

fn is_local(visitor: &Visitor<'_>, url: &Url) -> bool {
    if is_own(visitor, url) {
        return url.port() == Some(visitor.address.port());
    }
    matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "0.0.0.0" | "[::1]" | "[::]"))
}

fn path_of(url: &Url) -> String {
    format!("{:.150}", url.path())
}

fn shown(url: &Url) -> String {
    format!("{}{}", url.origin().ascii_serialization(), path_of(url))
}

#[cfg(test)]
pub(super) mod tests {
    use std::net::SocketAddr;
    use std::sync::{Arc, Mutex};

    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    use super::*;

    /// Sends the first answer whose text is in the request, or 404. Also returns the first lines of the requests.
    pub(in super::super) async fn serve(answers: &[(&str, &str)]) -> (SocketAddr, Arc<Mutex<Vec<String>>>) {
        let answers =
            Vec::from_iter(answers.iter().map(|(text, answer)| (text.to_string(), answer.replace('|', "\r\n"))));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, asked) = (listener.local_addr().unwrap(), Arc::<Mutex<Vec<String>>>::default());
        let log = Arc::clone(&asked);
        pontoon_kit::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut stream, mut head) = (BufReader::new(stream), String::new());
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                log.lock().unwrap().extend(head.lines().next().map(str::to_owned));
                let answer = answers.iter().find(|(text, _)| head.contains(text)).map_or("404 X\r\n\r\n", |one| &one.1);
                stream.write_all(format!("HTTP/1.1 {answer}").as_bytes()).await.unwrap();
            }
        });
        (address, asked)
    }

    fn page(body: &str) -> String {
        format!("200 X|content-type: text/html||{body}")
    }

    #[tokio::test]
    async fn what_would_stop_a_visitor_is_a_symptom() {
        let style = "200 X|content-type: text/css; charset=utf-8||";
        let cases: [(&[(&str, &str)], &str); 14] = [
            (&[("", &page("<h2>Fatal error: no database</h2>"))], "status: 200"),
            (&[("", &page("<h2>On PHP's Fatal error: a story</h2>"))], "[]"),
            (&[("GET / ", "302 X|location: setup.php||"), ("", "500 X||")], "[]"),
            (&[("proto: https", "500 X||"), ("", "301 X|location: https://shop/||")], "PageFails"),
            (&[("", "301 X|location: https://shop/||")], "RedirectLoop"),
            (&[("cookie: a=1", &page("")), ("", "302 X|set-cookie: a=1; Secure|location: /||")], "[]"),
            (&[("", "302 X|location: http://localhost:3000/in?token=1||")], "\"http://localhost:3000/in\""),
            (&[("", "302 X|location: https://other.example/||")], "[]"),
            (&[("", "404 X|content-type: application/json||")], "[]"),
            (&[("GET / ", &page("<script src=a.js></script>"))], "AssetMissing { path: \"/a.js\", status: 404"),
            (&[("", &page("<script type=module src=/docs/a.js></script>"))], "AssetOfWrongType"),
            (&[("GET / ", &page("<base href=/b/><link rel=stylesheet href=a.css>")), ("/b/a.css", style)], "[]"),
            (&[("", &page("<form action=http://shop/in>"))], "InsecureUrl"),
            (&[("", &page("<a href=//127.0.0.1:8000/>"))], "LocalUrl"),
        ];
        for (answers, expected) in cases {
            let found = format!("{:?}", visit(&Visitor::new(serve(answers).await.0, "shop"), true).await);
            assert!(found.contains(expected), "{answers:?}: {found}");
        }
    }

    #[tokio::test]
    async fn only_the_first_assets_of_the_app_itself_are_asked_for() {
        let (other, asked_elsewhere) = serve(&[]).await;
        let images = String::from_iter((0..100).map(|number| format!("<img src=/image/{number}>")));
        let body = page(&format!("<a href=/delete><form action=/delete><img src=http://{other}/>{images}"));
        let (address, asked) = serve(&[("GET / ", &body)]).await;
        visit(&Visitor::new(address, "shop"), true).await;
        let asked = asked.lock().unwrap();
        assert!(asked[1..].iter().all(|line| line.starts_with("GET /image/")), "{asked:?}");
        assert_eq!((asked.len(), asked_elsewhere.lock().unwrap().len()), (1 + MOST_ASSETS, 0));
    }

    #[tokio::test]
    async fn a_redirect_to_https_is_seen() {
        for (to, expected) in [("https://shop/", Some(Symptom::InsistsOnHttps)), ("/login", None)] {
            let (address, _) = serve(&[("proto: http\r", &format!("301 X|location: {to}||"))]).await;
            assert_eq!(visit_with_http(&Visitor::new(address, "shop")).await, expected);
        }
    }
}
