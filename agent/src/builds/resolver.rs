//! Recognizes builds that have failed because of DNS. Package managers report that as a package that does not exist.

use pontoon_model::{HostName, Link};

/// How the C library, apt, Node and Go say that they got no answer. A name that does not exist has other messages.
const NO_ANSWER: [&str; 5] = [
    "Temporary failure in name resolution",
    "Temporary failure resolving",
    "EAI_AGAIN",
    ":53: i/o timeout",
    ":53: server misbehaving",
];
/// Go, and so Docker, if nothing listens at the address of the server.
const REFUSED: &str = ":53: read: connection refused";
/// curl, git, Cargo and Composer do not tell the two apart.
const UNRESOLVED: [&str; 2] = ["Could not resolve host", "Couldn't resolve host"];

/// How database drivers say that a name does not exist.
const UNKNOWN: [&str; 6] = [
    "could not translate host",
    "failed to resolve host",
    "not known",
    "ENOTFOUND",
    "Can't reach database",
    "Unknown server host",
];

/// Adds the cause to the `reason` of a failed build, if it or the end of the `output` shows one.
pub(crate) fn explain(reason: String, output: &[&str], host: &HostName) -> String {
    let shows = |sign: &&str| reason.contains(sign) || output.iter().any(|line| line.contains(sign));
    let check = "check /etc/resolv.conf there, and that its firewall lets containers reach that DNS server";
    if output
        .iter()
        .any(|line| line.contains(Link::SUFFIX) && UNKNOWN.iter().chain(&NO_ANSWER).any(|sign| line.contains(sign)))
    {
        format!(
            "builds cannot reach databases and other apps. Move the step that needs one, such as a migration, to the release command: a line \
             `release: COMMAND` in a file named Procfile, or `pontoon settings set release='COMMAND'` ({reason})"
        )
    } else if NO_ANSWER.iter().chain([&REFUSED]).any(shows) {
        format!("host {host} cannot resolve names, as its DNS server does not answer; {check} ({reason})")
    } else if UNRESOLVED.iter().any(shows) {
        format!(
            "host {host} could not resolve a name in the output above; if that is spelled right, {check} ({reason})"
        )
    } else {
        reason
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resolver_that_does_not_answer_is_told_from_a_wrong_name() {
        let host = HostName::new("pi1").unwrap();
        let (silent, unclear) = ("host pi1 cannot resolve names", "host pi1 could not resolve a name");
        for (line, beginning) in [
            ("Failed to establish a new connection: [Errno -3] Temporary failure in name resolution')", silent),
            ("npm error request to https://npm.example/a failed, reason: getaddrinfo EAI_AGAIN npm.example", silent),
            ("dial tcp: lookup go.example on 127.0.0.11:53: server misbehaving", silent),
            ("fatal: unable to access 'https://git.example/': Could not resolve host: git.example", unclear),
            ("Failed to establish a new connection: [Errno -2] Name or service not known')", "exit code 1"),
            ("dial tcp: lookup go.example on 127.0.0.11:53: no such host", "exit code 1"),
            ("could not translate host name \"db.internal\" to address", "builds cannot reach databases"),
        ] {
            let reason = explain("exit code 1".into(), &[line, "no matching version"], &host);
            assert!(reason.starts_with(beginning) && reason.contains("exit code 1"), "{line}: {reason}");
        }
        let pull = "lookup images.example on 10.0.0.1:53: read udp 10.0.0.2:4000->10.0.0.1:53: i/o timeout";
        assert!(explain(pull.into(), &[], &host).starts_with(silent));
    }
}
