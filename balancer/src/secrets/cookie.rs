//! The cookie that pins a client's session to a servo. It is signed, so that clients cannot choose one.

use http::{HeaderMap, HeaderValue, header};
use pontoon_kit::signing::SigningKeys;
use pontoon_model::{AppName, Secret, ServoId};

const COOKIE: &str = "pontoon_servo";

/// Signs with the first key and accepts all. Without keys there are no pinned sessions.
#[derive(Debug)]
pub(crate) struct CookieKeys(SigningKeys);

impl CookieKeys {
    pub(crate) fn new(keys: &[Secret]) -> Self {
        Self(SigningKeys::derive(keys.iter().map(|key| key.0.as_str()), "pontoon servo cookie"))
    }

    /// The servo that the request's cookie names for this app, if the signature is valid.
    pub(crate) fn read(&self, headers: &HeaderMap, app: &AppName) -> Option<ServoId> {
        self.read_lines(headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes), app)
    }

    /// The same for the values of the `Cookie` headers.
    pub(crate) fn read_lines<'a>(&self, lines: impl Iterator<Item = &'a [u8]>, app: &AppName) -> Option<ServoId> {
        let lines = lines.filter_map(|line| std::str::from_utf8(line).ok());
        let mut pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
        pairs.find_map(|(name, value)| (name == COOKIE).then(|| self.check(value, app)).flatten())
    }

    /// The `Set-Cookie` value. `secure`: the client shall send the cookie over TLS only.
    pub(crate) fn write(&self, servo: ServoId, app: &AppName, secure: bool) -> Option<HeaderValue> {
        let tag = self.0.sign(&signed(servo, app))?;
        let secure = if secure { "; Secure" } else { "" };
        let line = format!("{COOKIE}={}.{tag}; Path=/; HttpOnly; SameSite=Lax{secure}", servo.0);
        // Contains only valid characters.
        HeaderValue::try_from(line).ok()
    }

    fn check(&self, value: &str, app: &AppName) -> Option<ServoId> {
        let (id, tag) = value.split_once('.')?;
        let servo = ServoId(id.parse().ok()?);
        self.0.verify(&signed(servo, app), tag).then_some(servo)
    }
}

fn signed(servo: ServoId, app: &AppName) -> Vec<u8> {
    [&servo.0.to_be_bytes(), app.as_str().as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(all: &[&str]) -> CookieKeys {
        CookieKeys::new(&all.iter().map(|&key| Secret(key.to_owned())).collect::<Vec<_>>())
    }

    fn sent(line: &HeaderValue) -> HeaderMap {
        let pair = line.to_str().unwrap().split(';').next().unwrap();
        let mut headers = HeaderMap::new();
        headers.append(header::COOKIE, HeaderValue::from_static("a=b"));
        headers.append(header::COOKIE, HeaderValue::try_from(format!("theme=dark; {pair}; x")).unwrap());
        headers
    }

    #[test]
    fn a_cookie_is_accepted_until_its_key_is_gone() {
        let app = AppName::new("shop").unwrap();
        let line = keys(&["one"]).write(ServoId(7), &app, true).unwrap();
        assert!(line.to_str().unwrap().ends_with("; Path=/; HttpOnly; SameSite=Lax; Secure"), "{line:?}");
        let headers = sent(&line);
        assert_eq!(keys(&["two", "one"]).read(&headers, &app), Some(ServoId(7)));
        assert_eq!(keys(&["two"]).read(&headers, &app), None);
        assert_eq!(keys(&["one"]).read(&headers, &AppName::new("other").unwrap()), None, "it belongs to one app");
        assert_eq!(keys(&[]).read(&headers, &app), None);
        assert!(keys(&[]).write(ServoId(7), &app, false).is_none());
    }

    #[test]
    fn a_manipulated_cookie_is_refused() {
        let (app, keys) = (AppName::new("shop").unwrap(), keys(&["one"]));
        let line = keys.write(ServoId(7), &app, false).unwrap();
        let value = line.to_str().unwrap().split(';').next().unwrap().split_once('=').unwrap().1;
        assert_eq!(keys.check(value, &app), Some(ServoId(7)));
        let other = value.replacen('7', "8", 1);
        for bad in [other.as_str(), &value[..value.len() - 2], &format!("{value}AA"), "7.", "7", ".", "", "x.y"] {
            assert_eq!(keys.check(bad, &app), None, "{bad:?}");
        }
    }
}
