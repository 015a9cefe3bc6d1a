//! The gRPC headers with which the released versions, up to feature level 4, extended their messages. Nothing is added here: a new
//! fact is a field with `#[since]`, and a new message depends on the [level of the session](crate::session).

use std::fmt::Display;
use std::str::FromStr;

use tonic::metadata::{MetadataMap, MetadataValue};

use crate::{AgentHello, BalancerHello, session};

/// Header of a session: which messages the sender supports beyond those of the first Pontoon release.
pub const READS: &str = "pontoon-reads";

/// Value in [`READS`]: the directive `Controllers`.
pub const CONTROLLERS: &str = "controllers";

/// Value in [`READS`]: the directive `Trust`.
pub const TRUST: &str = "trust";

/// Value in [`READS`]: the directives `Edge` and `EdgeDelta`.
pub const EDGE: &str = "edge";

/// Value in [`READS`] of a balancer: the directives `TailWanted` and `TailUnwanted`. In the same header of a controller's answer:
/// the messages `Requests` and `Tail`.
pub const REQUESTS: &str = "requests";

/// Value in [`READS`] of a controller's answer to a balancer: the message `Busy`.
pub const BUSY: &str = "busy";

/// [`READS`] in the answer to a balancer, for controllers of this version.
pub const OF_BALANCERS: &str = "requests,busy,sources,wake";

/// Value in [`READS`] of a controller's answer to a balancer: the message `Wake`.
pub const WAKE: &str = "wake";

/// Value in [`READS`]: the directive `Piece`.
pub const PIECES: &str = "pieces";

/// Value in [`READS`]: edge entries with access settings.
pub const ACCESS: &str = "access";

/// Value in [`READS`] of an agent: the directive `Sources`. In the same header of a controller's answer: the messages `Sources`
/// of balancers and `OpenPorts` of agents.
pub const SOURCES: &str = "sources";

/// Value in [`READS`] of an agent: the directive `TerminalWanted`.
pub const TERMINALS: &str = "terminals";

/// Value in [`READS`] of an agent: the output of servos that are gone.
pub const KEPT_LOGS: &str = "kept-logs";

/// Value in [`READS`] of a controller's answer to an agent: the message `BuildEnded`.
pub const FACTS: &str = "facts";

/// Value in [`READS`] of a controller's answer to an agent: the message `Usage`.
pub const USAGE: &str = "usage";

/// [`READS`] in the answer to an agent, for controllers of this version.
pub const OF_AGENTS: &str = "sources,facts,usage";

/// [`READS`] of agents and balancers of this version.
pub const ALL: &str = "controllers,trust,edge,requests,pieces,access,sources,terminals,kept-logs";

/// Request header of a balancer's session: how other balancers reach it ([`pontoon_model::Reach`]). Without it they cannot.
pub const PEER: &str = "pontoon-peer";

/// Request header of a session: the sender's version of Pontoon, for display.
pub const VERSION: &str = "pontoon-version";

/// Request header of an agent's session: the kernel cannot limit the memory of containers.
pub const NO_MEMORY_LIMITS: &str = "pontoon-no-memory-limits";

/// Request header of an agent's session: the architecture of its machine ([`pontoon_model::Architecture`]).
pub const ARCHITECTURE: &str = "pontoon-architecture";

/// Request header of an agent's session: it runs as root and uses Docker, so it serves tunnels and internal names.
pub const PRIVILEGED: &str = "pontoon-privileged";

/// Request header of an agent's session: its Docker engine does not answer.
pub const DOCKER_SILENT: &str = "pontoon-docker-silent";

/// Request header of an agent's session: the address at which it serves blobs to the other hosts of its site.
pub const BLOBS_AT: &str = "pontoon-blobs-at";

/// Request header of `Agents.GetBlob`: asks for hosts of the same site that have the blob, and not for its content. The answer has
/// their addresses ([`BLOBS_AT`]) in the same header, separated by commas. Controllers that do not support this send the blob.
pub const NEIGHBOURS: &str = "pontoon-neighbours";

/// Request header of `Agents.GetBlob`: asks whether the host with this name may have the blob, and not for its content. The answer
/// has the same header if it may, and is an error if not. Controllers that do not support this send the blob.
pub const FOR_HOST: &str = "pontoon-for-host";

/// Response header of `Peers.Inspect`: how many bytes the files of all releases may have on this controller.
pub const RELEASE_STORAGE: &str = "pontoon-release-storage";

/// Response header of `Enrolment.Revoked`: the IP address that the request came from.
pub const SEEN_AT: &str = "pontoon-seen-at";

/// Request header of `Peers.Audit`: only records up to this time (Unix milliseconds). Controllers
/// that support this and [`AUDIT_OLDEST`] answer with [`AUDIT_SPAN`].
pub const AUDIT_UNTIL: &str = "pontoon-audit-until";

/// Request header of `Peers.Audit`: return the oldest records within the limit, not the newest.
pub const AUDIT_OLDEST: &str = "pontoon-audit-oldest";

/// Response header of `Peers.Audit`: the controller supports [`AUDIT_UNTIL`] and [`AUDIT_OLDEST`].
pub const AUDIT_SPAN: &str = "pontoon-audit-span";

/// Whether the sender of `headers` supports the value `what` of [`READS`]. From level 5 on, everybody does.
pub fn reads(headers: &MetadataMap, what: &str) -> bool {
    let reads = headers.get(READS).and_then(|value| value.to_str().ok()).unwrap_or_default();
    !is_released(headers) || reads.split(',').any(|one| one.trim() == what)
}

fn is_released(headers: &MetadataMap) -> bool {
    session::level_of(headers) <= pontoon_model::legacy::LEVEL
}

/// Repeats the hello in headers, in case the controller is of a released version.
pub fn agent_hello_to_headers(hello: &AgentHello, headers: &mut MetadataMap) {
    set(headers, READS, Some(ALL));
    set(headers, VERSION, hello.version.as_ref());
    set(headers, ARCHITECTURE, hello.facts.architecture.as_ref());
    set(headers, BLOBS_AT, hello.facts.blobs_at);
    set(headers, NO_MEMORY_LIMITS, hello.no_memory_limits.then_some(true));
    set(headers, PRIVILEGED, hello.facts.privileged.then_some(true));
    set(headers, DOCKER_SILENT, hello.facts.docker_silent.then_some(true));
}

/// Completes the hello if the agent is of a released version.
pub fn agent_hello_from_headers(hello: &mut AgentHello, headers: &MetadataMap) {
    if is_released(headers) {
        hello.version = get(headers, VERSION);
        hello.facts.architecture = get(headers, ARCHITECTURE);
        hello.facts.blobs_at = get(headers, BLOBS_AT);
        hello.no_memory_limits = headers.contains_key(NO_MEMORY_LIMITS);
        hello.facts.privileged = headers.contains_key(PRIVILEGED);
        hello.facts.docker_silent = headers.contains_key(DOCKER_SILENT);
    }
}

/// Like [`agent_hello_to_headers`].
pub fn balancer_hello_to_headers(hello: &BalancerHello, headers: &mut MetadataMap) {
    set(headers, READS, Some(ALL));
    set(headers, VERSION, hello.version.as_ref());
    set(headers, PEER, hello.reach);
}

/// Like [`agent_hello_from_headers`].
pub fn balancer_hello_from_headers(hello: &mut BalancerHello, headers: &MetadataMap) {
    if is_released(headers) {
        hello.version = get(headers, VERSION);
        hello.reach = get(headers, PEER);
    }
}

fn set(headers: &mut MetadataMap, name: &'static str, value: Option<impl Display>) {
    if let Some(Ok(value)) = value.map(|value| MetadataValue::try_from(value.to_string())) {
        headers.insert(name, value);
    }
}

fn get<T: FromStr>(headers: &MetadataMap, name: &str) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden::{agent_hello, balancer_hello, typed_agent_hello, typed_balancer_hello};

    fn listed(headers: &MetadataMap) -> Vec<String> {
        let headers = headers.clone().into_headers();
        let mut lines: Vec<_> =
            headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
        lines.sort();
        lines
    }

    #[test]
    fn the_headers_of_an_agent_say_what_released_controllers_know_of_it() {
        let (mut sent, mut headers) = (typed_agent_hello(), MetadataMap::new());
        agent_hello_to_headers(&sent, &mut headers);
        let expected = [
            "pontoon-architecture: arm64",
            "pontoon-blobs-at: 10.0.0.1:7720",
            "pontoon-docker-silent: true",
            "pontoon-no-memory-limits: true",
            "pontoon-privileged: true",
            "pontoon-reads: controllers,trust,edge,requests,pieces,access,sources,terminals,kept-logs",
            "pontoon-version: 0.2.0",
        ];
        assert_eq!(listed(&headers), expected);
        let mut received = agent_hello();
        agent_hello_from_headers(&mut received, &MetadataMap::new());
        assert_eq!(received, agent_hello(), "the first release sends no version and no facts");
        agent_hello_from_headers(&mut received, &headers);
        (sent.is_clone, sent.facts.instance) = (false, None);
        assert_eq!(received, sent);
    }

    #[test]
    fn the_headers_of_a_balancer_carry_its_whole_hello() {
        let (mut received, mut headers) = (balancer_hello(), MetadataMap::new());
        balancer_hello_to_headers(&typed_balancer_hello(), &mut headers);
        balancer_hello_from_headers(&mut received, &headers);
        assert_eq!(received, typed_balancer_hello());
    }

    #[test]
    fn from_level_5_on_the_hello_counts_and_every_released_message_is_understood() {
        let (request, _) = session::request::<()>(tokio::sync::mpsc::channel(1).1);
        let mut hello = typed_agent_hello();
        agent_hello_from_headers(&mut hello, request.metadata());
        assert_eq!(hello, typed_agent_hello());
        assert!(reads(request.metadata(), TERMINALS) && !reads(&MetadataMap::new(), TERMINALS));
    }
}
