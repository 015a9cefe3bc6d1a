//! The settings with which git reads a repository elsewhere.

use data_encoding::BASE64;

use crate::builds::download::Downloads;
use crate::rest::error::ApiResult;

/// Bitbucket wants this user name with a token; others take any.
const USER: &str = "x-token-auth";

/// Git's settings for a repository that somebody else has named.
pub(crate) async fn remote_settings(downloads: &Downloads, url: &str) -> ApiResult<Vec<(&'static str, String)>> {
    Ok(vec![
        // Only the addresses that were checked.
        ("http.curloptResolve", downloads.pinned(url).await?),
        ("http.followRedirects", "false".to_owned()),
        ("http.lowSpeedLimit", "1000".to_owned()),
        ("http.lowSpeedTime", "30".to_owned()),
    ])
}

/// Git's setting for a token, or for `USER:PASSWORD`.
pub(crate) fn login_setting(given: &str) -> (&'static str, String) {
    ("http.extraHeader", format!("Authorization: {}", basic_login(given)))
}

pub(crate) fn basic_login(given: &str) -> String {
    let login = if given.contains(':') { given.to_owned() } else { format!("{USER}:{given}") };
    format!("Basic {}", BASE64.encode(login.as_bytes()))
}
