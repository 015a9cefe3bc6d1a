//! An app's logins for registries.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use pontoon_model::{BuildSpec, CollectMap};
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};

/// By the names of the registries in Docker's configuration.
#[derive(Default, Serialize)]
pub(in crate::runtime::docker) struct Logins(BTreeMap<String, Login>);

#[derive(Clone, Default, Serialize)]
pub(in crate::runtime::docker) struct Login {
    pub(in crate::runtime::docker) username: String,
    pub(in crate::runtime::docker) password: String,
}

impl Logins {
    /// `text` is the value of the app's variable, if it has one.
    pub(in crate::runtime::docker) fn parse(text: Option<&str>) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Config {
            #[serde(default)]
            auths: BTreeMap<String, Encoded>,
        }
        #[derive(Deserialize)]
        struct Encoded {
            auth: String,
        }
        let wrong =
            || format!("the variable {} is not valid; `pontoon registry login` writes it", BuildSpec::REGISTRY_LOGINS);
        let config: Config = serde_json::from_str(text.unwrap_or("{}")).map_err(|_| wrong())?;
        let login = |(registry, login): (String, Encoded)| {
            let login = String::from_utf8(BASE64.decode(login.auth.as_bytes()).ok()?).ok()?;
            let (username, password) = login.split_once(':')?;
            Some((registry, Login { username: username.into(), password: password.into() }))
        };
        config.auths.into_iter().map(|given| login(given).ok_or_else(wrong)).try_collect_map().map(Self)
    }

    /// As a `config.json` for the command `docker`. It has only the logins: other keys of an app's variable could name
    /// programs for that command to run.
    pub(super) fn to_config(&self) -> Option<String> {
        let encoded = |Login { username, password }: &Login| BASE64.encode(format!("{username}:{password}").as_bytes());
        let auths = self.0.iter().map(|(registry, login)| (registry.clone(), json!({ "auth": encoded(login) })));
        (!self.0.is_empty()).then(|| json!({ "auths": Map::from_iter(auths) }).to_string())
    }

    /// A name in the configuration may be a URL.
    pub(in crate::runtime::docker) fn for_host(&self, host: &str) -> Option<&Login> {
        let host = if host == "registry-1.docker.io" { "index.docker.io" } else { host };
        let is_meant = |name: &str| name.rsplit("://").next().and_then(|rest| rest.split('/').next()) == Some(host);
        self.0.iter().find(|(name, _)| is_meant(name)).map(|(_, login)| login)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_for_registries_are_those_of_docker() {
        let text = r#"{"auths":{"a.example":{"auth":"bWU6YTpi","email":"a@b"},"https://index.docker.io/v1/":{"auth":"aHViOng="}},"credsStore":"x"}"#;
        let known = Logins::parse(Some(text)).unwrap();
        let login = |host| known.for_host(host).map(|login| format!("{} {}", login.username, login.password));
        assert_eq!([login("a.example"), login("registry-1.docker.io")], [Some("me a:b".into()), Some("hub x".into())]);
        assert_eq!([login("a.example:5000"), login("b.a.example")], [None, None]);
        assert!(Logins::parse(None).unwrap().0.is_empty());
        for wrong in ["", "secret", r#"{"auths":{"a":{"auth":"secret!"}}}"#, r#"{"auths":{"a":{}}}"#] {
            let error = Logins::parse(Some(wrong)).err().unwrap();
            assert!(error.contains("pontoon registry login") && !error.contains("secret"), "{error}");
        }
    }
}
