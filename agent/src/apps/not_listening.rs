//! Explains why a servo accepts no connection. That waits for its timeout: another port may be that of a debugger or of
//! metrics, which opens long before the app's own.

use std::collections::BTreeSet;
use std::net::SocketAddr;

/// The reason is part of the cluster's state.
const MOST_NAMED: usize = 4;
const IF_SLOW: &str = "if it needs longer to start, raise [health] timeout in pontoon.toml";

/// `listeners` are the addresses that it does listen on, if they are known.
pub(super) fn reason(port: u16, listeners: Option<&[SocketAddr]>) -> String {
    let nothing = format!("nothing listens on port {port}");
    let advice = format!("It must listen on 0.0.0.0 and on $PORT; {IF_SLOW}");
    let Some(listeners) = listeners else { return format!("{nothing} of the app. {advice}") };
    if listeners.is_empty() {
        return format!("{nothing} or any other, but the app is still running. {advice}");
    }
    let on_port = Vec::from_iter(listeners.iter().copied().filter(|address| address.port() == port));
    if on_port.is_empty() {
        return format!("{nothing}, but the app listens on {}. {advice}", named(listeners));
    }
    let own = named(&on_port);
    if on_port.iter().all(|address| address.ip().is_loopback()) {
        return format!("the app listens only on loopback, at {own}, where no request arrives. Make it bind 0.0.0.0");
    }
    format!("the app listens on {own}, but has accepted no connection. {advice}")
}

fn named(addresses: &[SocketAddr]) -> String {
    let distinct = BTreeSet::from_iter(addresses);
    Vec::from_iter(distinct.iter().take(MOST_NAMED).map(ToString::to_string)).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_names_what_was_observed() {
        for (listeners, expected) in [
            ("", "port 8080 or any other, but the app is still running"),
            ("", "[health] timeout"),
            ("[::]:3000 [::]:3000", "but the app listens on [::]:3000. "),
            ("0.0.0.0:9229 [::1]:8080", "only on loopback, at [::1]:8080,"),
            ("[::]:8080", "has accepted no connection"),
        ] {
            let listeners = Vec::from_iter(listeners.split_whitespace().map(|address| address.parse().unwrap()));
            let reason = reason(8080, Some(&listeners));
            assert!(reason.contains(expected), "{reason}");
        }
        assert!(!reason(8080, None).contains("any other"));
    }
}
