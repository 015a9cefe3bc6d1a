//! Which variables are secrets, and which of these only the project's own services need to know.
//!
//! A secret counts as the project's own only if the file or its name says so. All others are asked for.

use data_encoding::BASE64URL;

use super::survey::{Survey, Use};
use super::{is_among, product_of, random, words};
use crate::compose::references::Rule;

const PASSWORDS: &str = "password pass passwd pwd pw pgpassword";
const KEYS: &str = "secret secrets key keys apikey token salt pepper passphrase credentials iv";
/// They may follow one of those.
const FORMS: &str = "base base64 b64 hex hash sha256 sha512 value id";
/// Browsers get these keys, which others issue or sign.
const PUBLIC: &str = "public publishable anon site sitekey";
/// With these, a name says that somebody else has issued the secret, or that it has a form which cannot be made up.
const FROM_OUTSIDE: &str = "smtp mail email imap ftp sftp client oauth oidc saml ldap sso bot license licence private \
    hash sha256 sha512 vapid credentials s3 aws r2 azure gcp google github gitlab stripe paypal slack discord telegram \
    twilio whatsapp meta facebook instagram supabase firebase clerk auth0 sentry cloudflare openai anthropic gemini \
    claude llm shopify resend sendgrid";
/// A name that has only these, and words of the project's own names, is about the app itself.
const OF_APP: &str = "app api access admin administrator auth authjs better nextauth next bootstrap cookie cron csrf \
    dashboard default django flask rails laravel encryption encrypt gf security hmac initial internal jwt master \
    metrics owner payload refresh revalidate revalidation root seed server service session setup shared signing super \
    superadmin superuser transfer user web worker otp totp reset verification link strapi fernet preview \
    creds operator demo";
/// Wherever one of these precedes the last word, the app makes and checks the secret itself.
const PURPOSES: &str = "jwt session cookie csrf encryption aes fernet admin superuser internal cron signing";
const GENERATORS: [&str; 5] = ["openssl rand", "token_urlsafe", "token_hex", "randombytes", "random"];
/// A default with one of these is meant to be replaced.
const WEAK: [&str; 9] = ["change", "replace", "your", "example", "insecure", "dev", "secret", "admin", "password"];

/// The last word of a secret's name that says what it is, and the words before it.
fn split(name: &str) -> Option<(String, Vec<String>)> {
    let mut words = words(name);
    while words.last().is_some_and(|word| is_among(word, FORMS)) {
        words.pop();
    }
    let kind = words.pop().filter(|word| is_among(word, PASSWORDS) || is_among(word, KEYS))?;
    let is_switch = words.iter().any(|word| is_among(word, "allow enable require use show has is empty"));
    (name != "PWD" && !is_switch).then_some((kind, words))
}

pub(super) fn is_weak(default: &str) -> bool {
    !default.contains('$') && WEAK.iter().any(|word| default.to_ascii_lowercase().contains(word))
}

pub(super) struct Secret<'a> {
    /// The variable's own, or the one under which a container gets it.
    name: &'a str,
    uses: &'a [Use],
    survey: &'a Survey<'a>,
    /// What the file and its example say about it, in lower case.
    hint: String,
    sample: &'a str,
}

impl<'a> Secret<'a> {
    pub(super) fn of(variable: &'a str, uses: &'a [Use], survey: &'a Survey<'a>) -> Option<Self> {
        let keys = uses.iter().filter_map(|one| one.key.as_deref());
        let name = [variable].into_iter().chain(keys).find(|name| split(name).is_some())?;
        let sample = survey.example.get(variable);
        let messages = uses.iter().filter_map(|one| if let Rule::Required(why) = &one.rule { Some(why) } else { None });
        let hint = Vec::from_iter(messages.chain(sample.map(|sample| &sample.hint)).cloned()).join("\n").to_lowercase();
        Some(Self { name, uses, survey, hint, sample: sample.map_or("", |sample| &sample.value) })
    }

    /// Whether it is the password of one of the file's databases.
    pub(super) fn is_of_store(&self) -> bool {
        self.uses.iter().any(|one| {
            let store = self.survey.stores.iter().find(|store| Some(&store.service) == one.service.as_ref());
            store.is_some_and(|store| one.key.as_ref().is_none_or(|key| store.is_own_key(key)))
        })
    }

    pub(super) fn is_own(&self) -> bool {
        let Some((kind, before)) = split(self.name) else { return false };
        let encrypts = kind == "KEY" && before.last().is_some_and(|word| is_among(word, "encryption enc crypto"));
        if self.is_of_store() || encrypts {
            return true;
        }
        let is_public = kind == "KEY" && before.iter().any(|word| is_among(word, PUBLIC));
        if is_public || words(self.name).iter().any(|word| is_among(word, FROM_OUTSIDE)) {
            return false;
        }
        // A script of the database makes a user with it.
        let is_store = |one: &Use| self.survey.stores.iter().any(|store| Some(&store.service) == one.service.as_ref());
        if is_among(&kind, PASSWORDS) && self.uses.iter().any(is_store) {
            return true;
        }
        // That of a database elsewhere.
        if before.iter().any(|word| is_among(word, "db database postgres pg mysql redis mongo elasticsearch")) {
            return false;
        }
        let (own, purpose) = (self.own_words(), before.iter().rfind(|word| !is_among(word, KEYS)));
        before.iter().all(|word| is_among(word, OF_APP) || is_among(word, KEYS) || own.contains(word))
            || purpose.is_some_and(|word| is_among(word, PURPOSES)) && kind != "TOKEN"
            || self.name.ends_with("_AUTH_SECRET")
            || is_among(&kind, "salt pepper")
            || GENERATORS.iter().any(|generator| self.hint.contains(generator))
    }

    /// Of the names of the project, and of the services that get the secret and their images.
    fn own_words(&self) -> Vec<String> {
        let services = self.uses.iter().filter_map(|one| one.service.as_deref());
        let image = |name| Some(product_of(self.survey.service(name)?.value["image"].as_str()?));
        let project = self.survey.source.options.name.as_str();
        let names = services.clone().chain(services.filter_map(image)).chain([project]);
        names.flat_map(|name| words(name).into_iter().chain([words(name).concat()])).collect()
    }

    /// In the form that the app expects, as far as the file or its example says.
    pub(super) fn generate(&self) -> String {
        let asked = |option: &str| {
            let after = self.hint.split_once(&format!("rand {option} "))?.1;
            let digits = after.split(|c: char| !c.is_ascii_digit()).next()?;
            digits.parse().ok().filter(|bytes| (16..=128).contains(bytes))
        };
        let is_laravel =
            self.sample.starts_with("base64:") || self.hint.contains("key:generate") || self.has("artisan");
        match () {
            // It may be part of a URL.
            () if split(self.name).is_some_and(|(kind, _)| is_among(&kind, PASSWORDS)) => random::with_symbols(32),
            () if self.name == "APP_KEY" && is_laravel => format!("base64:{}", random::base64(32)),
            () if self.name.contains("FERNET") || self.hint.contains("fernet") => BASE64URL.encode(&random::bytes(32)),
            () if let Some(bytes) = asked("-hex") => random::text(random::HEX, 2 * bytes),
            () if let Some(bytes) = asked("-base64").filter(|_| !self.is_of_store()) => random::base64(bytes),
            () if self.name.ends_with("BASE64") || self.name.ends_with("B64") => random::base64(32),
            () if self.sample.len() == 32 && self.name.contains("ENCRYPTION") => random::text(random::HEX, 32),
            () if self.name.ends_with("_IV") => random::text(random::HEX, 32),
            () if self.name.contains("ACCESS_KEY") => random::text(random::HEX, 20),
            () => random::text(random::HEX, 64),
        }
    }

    fn has(&self, file: &str) -> bool {
        self.survey.source.tree.is_file(&self.survey.source.folder.join(file))
    }
}
