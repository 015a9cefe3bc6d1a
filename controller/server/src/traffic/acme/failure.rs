//! Explains why there is no certificate, and what to do about it.

use std::fmt;
use std::time::Duration;

use instant_acme::{Error as AcmeError, Problem};
use pontoon_consensus::ProposeError;
use pontoon_core::traffic::certificates::wait_after;
use pontoon_model::ChallengeKind;

use super::order::ProofMethod;
use crate::causes::with_causes;

/// First wait after a temporary failure: the authority cannot be reached, or no balancer is connected.
const FIRST_WAIT: Duration = Duration::from_secs(15);
/// The wait doubles up to this, so that an order succeeds soon after the cause is fixed.
const MAX_WAIT: Duration = Duration::from_secs(3600);
/// Wait after a `rateLimited` error without `Retry-After`.
const RATE_LIMITED_WAIT: Duration = Duration::from_secs(3600);
/// Longest explanation that is kept, in characters: some authorities send pages.
const MAX_TEXT: usize = 600;

/// Prefix of the error types of RFC 8555.
const URN: &str = "urn:ietf:params:acme:error:";

/// Why an order or the creation of an account failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The authority's validation failed.
    Unproven {
        /// Each method and the authority's error.
        tried: Vec<(ProofMethod, Problem)>,
        /// Why the DNS record could not be added, if that was tried, too.
        no_record: Option<String>,
    },
    /// The DNS record could not be added, and no other method was offered.
    NoRecord {
        /// The hook's message.
        why: String,
    },
    /// The authority refused the request.
    Refused(Problem),
    /// The authority cannot be reached, or its response cannot be used.
    Authority { why: String },
    /// No balancer is connected to any controller, so nothing would answer the challenge.
    NoBalancer,
    /// The order took too long.
    Slow,
    /// The cause is in this controller or its settings.
    Here { why: String },
    /// A change could not be committed; the next leader continues.
    NotCommitted(ProposeError),
}

impl From<AcmeError> for Failure {
    fn from(error: AcmeError) -> Self {
        match error {
            AcmeError::Api(problem) => Self::Refused(problem),
            AcmeError::Timeout(_) => Self::Slow,
            AcmeError::Other(error) => Self::Authority { why: with_causes(error.as_ref()) },
            error => Self::Authority { why: with_causes(&error) },
        }
    }
}

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        Self::NotCommitted(error)
    }
}

impl From<rcgen::Error> for Failure {
    fn from(error: rcgen::Error) -> Self {
        Self::Here { why: format!("cannot create a key or a certificate request: {error}") }
    }
}

impl Failure {
    /// How long to wait before the next try after `failures` failures in a row.
    pub(super) fn wait(&self, failures: u32, retry_after: Option<Duration>) -> Duration {
        let own = match self {
            Self::Unproven { .. } => wait_after(failures),
            Self::Refused(problem) if is(problem, "rateLimited") => retry_after.unwrap_or(RATE_LIMITED_WAIT),
            Self::Refused(_) if !self.is_temporary() => wait_after(failures),
            _ => pontoon_model::backoff(failures, FIRST_WAIT, MAX_WAIT),
        };
        own.max(retry_after.unwrap_or_default())
    }

    /// How long the orders of all other names must wait, too.
    pub(super) fn pause(&self, retry_after: Option<Duration>) -> Option<Duration> {
        match self {
            Self::Refused(problem) if is(problem, "rateLimited") => {
                limits_all_names(problem).then(|| retry_after.unwrap_or(RATE_LIMITED_WAIT))
            }
            Self::Refused(_) | Self::Authority { .. } => retry_after,
            _ => None,
        }
    }

    /// Whether an order that the authority is working on may still succeed after this.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            Self::Slow | Self::Authority { .. } => true,
            Self::Refused(problem) => {
                ["rateLimited", "serverInternal", "badNonce"].iter().any(|kind| is(problem, kind))
            }
            _ => false,
        }
    }

    /// Whether the authority does not know the account any more.
    pub(super) fn is_unknown_account(&self) -> bool {
        matches!(self, Self::Refused(problem) if is(problem, "accountDoesNotExist"))
    }

    /// What went wrong with `host`, and what to do.
    pub(super) fn explain(&self, host: &str) -> String {
        let text = match self {
            Self::Unproven { tried, no_record } => {
                let no_record = no_record.iter().map(|why| format!("{}; and ", without_record(host, why)));
                no_record.collect::<String>() + &unproven(host, tried)
            }
            Self::NoRecord { why } => without_record(host, why),
            Self::Refused(problem) => refused(problem),
            Self::Authority { why } => format!(
                "the ACME directory cannot be reached or sent an invalid response: {why}; check that the controllers \
                 can connect to it and that its URL is right (`pontoon acme show`)"
            ),
            Self::NoBalancer => format!(
                "no balancer is connected, so nothing would answer when the authority validates {host}; start one \
                 (`pontoon balancer list` lists them)"
            ),
            Self::Slow => {
                "the authority is slow to validate the name or to issue the certificate; the cluster keeps asking"
                    .to_owned()
            }
            Self::Here { why } => why.clone(),
            Self::NotCommitted(error) => error.to_string(),
        };
        shortened(text)
    }
}

fn is(problem: &Problem, kind: &str) -> bool {
    problem.r#type.as_deref().and_then(|text| text.strip_prefix(URN)) == Some(kind)
}

/// Whether a rate limit concerns the whole account, or the authority is overloaded. Most limits concern one name or one
/// registered domain. ACME has no field for the scope, so this knows Let's Encrypt's wording; after an account-wide limit
/// in other words, each name is refused once and then waits by itself.
fn limits_all_names(problem: &Problem) -> bool {
    let detail = problem.detail.as_deref().unwrap_or_default();
    problem.status == Some(503) || ["too many new orders", "Service busy"].iter().any(|words| detail.contains(words))
}

/// Whether another method may succeed where this one failed. Errors about the name itself concern all methods.
pub(super) fn other_method_may_succeed(problem: &Problem) -> bool {
    ["connection", "unauthorized", "incorrectResponse", "tls", "serverInternal"].iter().any(|kind| is(problem, kind))
}

fn without_record(host: &str, why: &str) -> String {
    format!("the controllers' `acme_dns_hook` could not add the DNS record that proves ownership of {host}: {why}")
}

fn unproven(host: &str, tried: &[(ProofMethod, Problem)]) -> String {
    let addresses = format!("the balancers, as `pontoon domain check {host}` shows");
    let errors: Vec<String> = tried
        .iter()
        .map(|(method, problem)| {
            let method = match method {
                ProofMethod::Dns01 | ProofMethod::Balancers(ChallengeKind::Dns01) => "of the DNS record",
                ProofMethod::Balancers(ChallengeKind::Http01) => "on port 80",
                ProofMethod::Balancers(ChallengeKind::TlsAlpn01) => "on port 443",
            };
            format!("{method}: {}", words(problem))
        })
        .collect();
    let any = |kind: &str| tried.iter().any(|(_, problem)| is(problem, kind));
    let by_dns = tried.iter().any(|(method, _)| *method == ProofMethod::Dns01);
    let by_zone = tried.iter().any(|(method, _)| *method == ProofMethod::Balancers(ChallengeKind::Dns01));
    let advice = if by_zone && !any("caa") {
        "the authority did not get its answer from the balancers: open their port 53 for UDP and TCP, and see `pontoon domain base`"
            .to_owned()
    } else if by_dns && !any("caa") {
        format!(
            "the authority did not find the DNS record that `acme_dns_hook` added for {host}: the program must not \
             exit before all name servers of the zone have it"
        )
    } else if any("dns") {
        format!("the DNS has no usable address for {host}: point it to {addresses}")
    } else if any("caa") {
        format!(
            "a CAA record in the DNS forbids this authority to issue certificates for {host}: change the record, or use another \
             authority"
        )
    } else if any("connection") {
        format!(
            "the authority cannot reach {host}: point its DNS record to {addresses}, and open port 80 there to the \
             internet, or port 443 if balancers listen for TLS"
        )
    } else if any("unauthorized") || any("incorrectResponse") || any("tls") {
        format!(
            "a server other than this cluster's balancers answers for {host}: point its DNS record only to \
             {addresses} (look for an old A or AAAA record, and for a proxy in front)"
        )
    } else {
        format!("the authority could not verify that {host} is yours")
    };
    format!("{advice}. It says, {}", errors.join("; "))
}

fn refused(problem: &Problem) -> String {
    let advice = if is(problem, "rateLimited") && limits_all_names(problem) {
        "the authority accepts no more orders for now; all names wait and are retried automatically"
    } else if is(problem, "rateLimited") {
        "the authority's rate limit applies to this name; the order is retried automatically"
    } else if is(problem, "externalAccountRequired") {
        "this authority requires an account with it: create one there, and pass its EAB key id and HMAC key to `pontoon acme set \
         --eab-kid … --eab-hmac …`"
    } else if is(problem, "rejectedIdentifier") {
        "the authority refuses to issue a certificate for this name; exclude it (`pontoon acme set --except HOST`), \
         or upload a certificate"
    } else if is(problem, "invalidContact") || is(problem, "unsupportedContact") {
        "the authority does not accept the e-mail address; set another with `pontoon acme set --email ADDRESS`"
    } else if is(problem, "userActionRequired") {
        "the authority's terms must be accepted again; read them, then run `pontoon acme set … --agree-tos`"
    } else if is(problem, "accountDoesNotExist") {
        "the authority does not know the cluster's account any more; a new one is created"
    } else {
        "the authority refused the request"
    };
    format!("{advice}: {}", words(problem))
}

/// The authority's message, without the prefix of its error type.
fn words(problem: &Problem) -> String {
    let kind = problem.r#type.as_deref().map(|text| text.strip_prefix(URN).unwrap_or(text)).unwrap_or("unknown");
    let details = problem.subproblems.iter().filter_map(|sub| sub.detail.as_deref());
    let text: Vec<&str> = problem.detail.as_deref().into_iter().chain(details).collect();
    if text.is_empty() { kind.to_owned() } else { format!("{} ({kind})", text.join("; ")) }
}

fn shortened(text: String) -> String {
    let clean: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    match clean.char_indices().nth(MAX_TEXT) {
        Some((at, _)) => format!("{}…", &clean[..at]),
        None => clean,
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.explain("the name"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(kind: &str, detail: &str) -> Problem {
        serde_json::from_value(serde_json::json!({"type": format!("{URN}{kind}"), "detail": detail})).unwrap()
    }

    #[test]
    fn each_failure_says_what_to_do() {
        let unproven = |tried: &[(ProofMethod, &str)]| Failure::Unproven {
            tried: tried.iter().map(|(method, what)| (*method, problem(what, "its words"))).collect(),
            no_record: None,
        };
        let (http, tls) =
            (ProofMethod::Balancers(ChallengeKind::Http01), ProofMethod::Balancers(ChallengeKind::TlsAlpn01));
        let both = Failure::Unproven {
            tried: vec![(http, problem("connection", "its words"))],
            no_record: Some("no such zone".into()),
        };
        for (failure, parts) in [
            (
                unproven(&[(http, "dns")]),
                ["no usable address for a.b", "`pontoon domain check a.b`", "on port 80: its words (dns)"],
            ),
            (
                unproven(&[(http, "connection"), (tls, "connection")]),
                ["cannot reach a.b", "open port 80 there", "on port 443: its words"],
            ),
            (
                unproven(&[(http, "unauthorized"), (tls, "tls")]),
                ["a server other than this cluster", "old A or AAAA", "(tls)"],
            ),
            (
                unproven(&[(ProofMethod::Dns01, "unauthorized")]),
                ["did not find", "name servers", "of the DNS record: its words"],
            ),
            (
                Failure::NoRecord { why: "no such zone".into() },
                ["`acme_dns_hook`", "proves ownership of a.b", "no such zone"],
            ),
            (both, ["`acme_dns_hook` could not", "no such zone; and the authority", "cannot reach a.b"]),
            (unproven(&[(http, "caa")]), ["CAA record", "forbids this authority", "its words"]),
            (Failure::Refused(problem("rateLimited", "too many")), ["this name", "automatically", "too many"]),
            (Failure::Refused(problem("externalAccountRequired", "who?")), ["EAB key id", "--eab-kid", "who?"]),
            (Failure::Refused(problem("rejectedIdentifier", "policy")), ["for this name", "--except", "policy"]),
            (Failure::Authority { why: "refused".into() }, ["cannot be reached", "refused", "pontoon acme show"]),
            (Failure::NoBalancer, ["no balancer is connected", "validates a.b", "`pontoon balancer list`"]),
        ] {
            let message = failure.explain("a.b");
            for part in parts {
                assert!(message.contains(part), "{part}: {message}");
            }
        }
        let long = Failure::Here { why: "é\n".repeat(1000) }.explain("a.b");
        assert!(long.chars().count() == MAX_TEXT + 1 && !long.contains('\n'));
    }

    #[test]
    fn waits_obey_retry_after_and_grow_with_the_number_of_failures() {
        let limited = || Failure::Refused(problem("rateLimited", "too many new orders (300) from this account"));
        let hours = Duration::from_secs(7 * 3600);
        let retry_after = Some(hours);
        assert_eq!((limited().wait(1, retry_after), limited().pause(retry_after)), (hours, retry_after));
        assert_eq!((limited().wait(1, None), limited().pause(None)), (RATE_LIMITED_WAIT, Some(RATE_LIMITED_WAIT)));
        let tried = vec![(ProofMethod::Balancers(ChallengeKind::Http01), problem("dns", "x"))];
        let unproven = Failure::Unproven { tried, no_record: None };
        assert_eq!((unproven.wait(3, None), unproven.pause(None)), (wait_after(3), None));
        assert_eq!(unproven.wait(1, retry_after), hours);
        let waits = ["badNonce", "serverInternal", "caa"].map(|kind| Failure::Refused(problem(kind, "")).wait(1, None));
        assert_eq!(waits, [FIRST_WAIT, FIRST_WAIT, wait_after(1)]);
        assert_eq!(Failure::NoBalancer.wait(1, None), FIRST_WAIT);
        assert_eq!(Failure::Slow.wait(u32::MAX, None), MAX_WAIT);
    }

    #[test]
    fn a_limit_of_one_name_or_domain_pauses_no_other_name() {
        let retry_after = Some(Duration::from_secs(20 * 3600));
        for detail in [
            "too many certificates (50) already issued for \"example.org\" in the last 168h0m0s",
            "too many certificates (5) already issued for this exact set of identifiers in the last 168h0m0s",
            "too many failed authorizations (5) for \"a.example.org\" in the last 1h0m0s",
            "the words of another authority",
        ] {
            let limited = Failure::Refused(problem("rateLimited", detail));
            assert_eq!(
                (Some(limited.wait(1, retry_after)), limited.pause(retry_after)),
                (retry_after, None),
                "{detail}"
            );
        }
        let overloaded = Problem { status: Some(503), ..problem("rateLimited", "later") };
        assert_eq!(Failure::Refused(overloaded).pause(retry_after), retry_after);
    }

    #[test]
    fn another_method_is_tried_where_it_may_succeed() {
        for (kind, may) in [("connection", true), ("unauthorized", true), ("tls", true), ("dns", false), ("caa", false)]
        {
            assert_eq!(other_method_may_succeed(&problem(kind, "")), may, "{kind}");
        }
    }
}
