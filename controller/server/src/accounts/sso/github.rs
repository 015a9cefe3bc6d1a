//! GitHub, which has OAuth but no OpenID Connect for people. Its groups are `ORGANIZATION` and `ORGANIZATION/TEAM`, in lower case.

use reqwest::{RequestBuilder, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{Flow, Identity, failed, read};

/// The most that GitHub allows.
const PAGE: usize = 100;
const MAX_PAGES: usize = 20;

/// It comes with the status 200 either way.
#[derive(Deserialize)]
#[serde(untagged)]
enum Granted {
    Token { access_token: String },
    Refused { error: String },
}

#[derive(Deserialize)]
struct Account {
    id: u64,
    login: String,
}

#[derive(Deserialize)]
struct Address {
    email: String,
    primary: bool,
    verified: bool,
}

#[derive(Deserialize)]
struct Team {
    slug: String,
    organization: Account,
}

fn site<'a>(flow: &Flow<'a>) -> &'a str {
    flow.provider.url.trim_end_matches('/')
}

pub(super) fn authorization_url(flow: &Flow<'_>) -> Result<Url, String> {
    let (state, challenge) = (flow.state(), flow.challenge());
    let query = [
        ("client_id", flow.provider.client_id.as_str()),
        ("redirect_uri", &flow.redirect_url),
        ("scope", "user:email read:org"),
        ("state", &state),
        ("code_challenge", &challenge),
        ("code_challenge_method", "S256"),
    ];
    Url::parse_with_params(&format!("{}/login/oauth/authorize", site(flow)), query).map_err(failed)
}

pub(super) async fn identify(flow: &Flow<'_>, code: &str) -> Result<Identity, String> {
    let exchange = flow.http.post(format!("{}/login/oauth/access_token", site(flow))).form(&[
        ("client_id", flow.provider.client_id.as_str()),
        ("client_secret", &flow.provider.client_secret.0),
        ("redirect_uri", &flow.redirect_url),
        ("code", code),
        ("code_verifier", &flow.verifier()),
    ]);
    let token = match read(exchange).await? {
        Granted::Token { access_token } => access_token,
        Granted::Refused { error } => return Err(format!("it answered {error}")),
    };
    let api = match site(flow) {
        "https://github.com" => "https://api.github.com".to_owned(),
        enterprise => format!("{enterprise}/api/v3"),
    };
    let get = |path: &str| flow.http.get(format!("{api}{path}")).bearer_auth(&token);
    let (account, addresses, organizations, teams) = tokio::try_join!(
        read::<Account>(get("/user")),
        pages::<Address>(|| get("/user/emails")),
        pages::<Account>(|| get("/user/orgs")),
        pages::<Team>(|| get("/user/teams")),
    )?;
    let teams = teams.into_iter().map(|team| format!("{}/{}", team.organization.login, team.slug));
    Ok(Identity {
        subject: account.id.to_string(),
        email: addresses.into_iter().find(|address| address.primary && address.verified).map(|address| address.email),
        groups: organizations
            .into_iter()
            .map(|organization| organization.login)
            .chain(teams)
            .map(|name| name.to_lowercase())
            .collect(),
    })
}

async fn pages<T: DeserializeOwned>(request: impl Fn() -> RequestBuilder) -> Result<Vec<T>, String> {
    let mut all = Vec::new();
    for page in 1..=MAX_PAGES {
        all.extend(read::<Vec<T>>(request().query(&[("per_page", PAGE), ("page", page)])).await?);
        if all.len() < page * PAGE {
            return Ok(all);
        }
    }
    Err(format!("the account has {} or more teams or organizations", all.len()))
}
