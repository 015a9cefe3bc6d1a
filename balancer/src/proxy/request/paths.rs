//! What a compose file says about the paths of an app: a prefix that it does not get, and the only ones that it serves.

use http::request::Parts;
use http::{HeaderMap, HeaderValue, Uri};

use crate::table::is_below;

/// What was removed from the path of a request.
#[derive(Clone)]
pub(crate) struct Prefix(HeaderValue);

impl Prefix {
    /// With the header that Traefik sets.
    pub(crate) fn describe(&self, headers: &mut HeaderMap) {
        headers.insert("x-forwarded-prefix", self.0.clone());
    }
}

/// Removes the first `length` bytes of the path, which are whole segments.
pub(crate) fn strip_prefix(parts: &mut Parts, length: usize) {
    let Some(target) = parts.uri.path_and_query().filter(|_| length > 0) else { return };
    let Some((prefix, rest)) = target.as_str().split_at_checked(length) else { return };
    let mut uri = parts.uri.clone().into_parts();
    uri.path_and_query = format!("/{}", rest.strip_prefix('/').unwrap_or(rest)).parse().ok();
    if let (Ok(uri), Ok(prefix)) = (Uri::from_parts(uri), HeaderValue::from_str(prefix)) {
        parts.uri = uri;
        parts.extensions.insert(Prefix(prefix));
    }
}

/// Whether `path` is below one of `served`, also after the app has resolved it. An empty list has all paths.
pub(crate) fn is_served(served: &[String], path: &str) -> bool {
    served.is_empty() || served.iter().any(|prefix| is_below(path, prefix)) && !may_go_up(path)
}

/// Servers differ in what they decode before they resolve `..`, and Tomcat reads `..;` as that.
fn may_go_up(path: &str) -> bool {
    let decoded = [("%25", "%"), ("%2e", "."), ("%2f", "/"), ("%5c", "/"), ("%3b", ";")];
    let plain = decoded.iter().fold(path.to_ascii_lowercase(), |path, (from, to)| path.replace(from, to));
    plain.split(['/', '\\', ';']).any(|segment| segment == "..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_of_a_path_leaves_the_served_ones() {
        let served = ["/api".to_owned()];
        assert!(["/api", "/api/a..b/c%2fd"].iter().all(|path| is_served(&served, path)));
        for path in ["/", "/apis", "/api/../x", "/api/%2E%2e/x", "/api/..%2Fx", "/api/..;/x", "/api/%252e./x"] {
            assert!(!is_served(&served, path) && is_served(&[], path), "{path}");
        }
    }
}
