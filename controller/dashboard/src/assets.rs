//! Styles and scripts, which are part of the binary.

use std::sync::LazyLock;

use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use pontoon_model::Digest;

use crate::pages;

const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript";

/// Name, type and content.
const FILES: [(&str, &str, &str); 6] = [
    (
        "style.css",
        CSS,
        concat!(
            include_str!("../assets/style/base.css"),
            include_str!("../assets/style/layout.css"),
            include_str!("../assets/style/components.css"),
            include_str!("../assets/style/forms.css"),
            include_str!("../assets/style/figures.css")
        ),
    ),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
    // One module, so that a page needs one request for it.
    (
        "pages.js",
        SCRIPT,
        concat!(
            include_str!("../assets/script/updates.js"),
            include_str!("../assets/script/forms.js"),
            include_str!("../assets/script/search.js"),
            include_str!("../assets/script/charts.js"),
            include_str!("../assets/script/logs.js")
        ),
    ),
    ("terminal.js", SCRIPT, include_str!("../assets/terminal.js")),
    ("xterm.js", SCRIPT, include_str!("../assets/xterm.min.js")),
    ("xterm.css", CSS, include_str!("../assets/xterm.css")),
];

static VERSION: LazyLock<String> =
    LazyLock::new(|| Digest::of(FILES.map(|(_, _, content)| content).concat().as_bytes()).short());

/// Browsers keep a file for ever, so its URL changes with the content.
pub(crate) fn url(name: &str) -> String {
    format!("/assets/{name}?{}", *VERSION)
}

pub(crate) async fn serve(Path(name): Path<String>) -> Response {
    match FILES.into_iter().find(|(known, ..)| *known == name) {
        Some((_, kind, content)) => {
            ([(CONTENT_TYPE, kind), (CACHE_CONTROL, "public, max-age=31536000, immutable")], content).into_response()
        }
        None => pages::missing().await,
    }
}
