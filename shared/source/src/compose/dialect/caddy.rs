//! The labels of caddy-docker-proxy, which spell out a Caddyfile: `caddy` is a site, and `caddy.NAME` a directive.

use std::collections::BTreeMap;

use data_encoding::BASE64;

use super::is_among;
use super::labels::Labels;
use super::route::Route;
use crate::compose::Values;

/// Balancers do this themselves, or it makes no difference to who gets in.
const HARMLESS: &str = "encode header header_up header_down log tls try_files request_body flush_interval transport";
/// What Caddy means by `private_ranges`.
const PRIVATE_RANGES: &str = "192.168.0.0/16 172.16.0.0/12 10.0.0.0/8 127.0.0.1/8 fd00::/8 ::1";

/// `caddy`, or `caddy_0` and so on.
pub(super) fn is_site(key: &str) -> bool {
    key == "caddy" || key.strip_prefix("caddy_").is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Without the numbers that order directives or keep them apart, as in `0_reverse_proxy` and `handle_1`.
fn directive(part: &str) -> &str {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let part = part.split_once('_').filter(|(start, _)| is_number(start)).map_or(part, |(_, rest)| rest);
    part.rsplit_once('_').filter(|(_, end)| is_number(end)).map_or(part, |(rest, _)| rest)
}

pub(super) fn read(service: &str, labels: &Values, out: &mut Labels) {
    let mut sites = BTreeMap::<&str, Vec<(&str, &str)>>::new();
    for (key, value) in labels {
        if let Some((site, rest)) = key.split_once('.').filter(|(site, _)| is_site(site)) {
            sites.entry(site).or_default().push((rest, value));
        }
    }
    for (name, lines) in &sites {
        let addresses = labels.get(*name).map_or("", String::as_str);
        let hosts = addresses.split([',', ' ']).filter(|address| !address.is_empty()).map(|address| {
            let host = address.rsplit("://").next().unwrap_or(address).split([':', '/']).next().unwrap_or_default();
            host.to_ascii_lowercase()
        });
        Site { service, hosts: hosts.collect(), lines, out }.read();
    }
}

struct Site<'a> {
    service: &'a str,
    hosts: Vec<String>,
    /// The keys without the site's, and their values.
    lines: &'a [(&'a str, &'a str)],
    out: &'a mut Labels,
}

impl Site<'_> {
    fn read(mut self) {
        let (mut users, was_guarded) = (Vec::new(), self.out.is_guarded());
        for (key, value) in self.lines {
            let parts = Vec::from_iter(key.split('.'));
            let is_block = |part: &&&str| is_among(directive(part), "handle handle_path route");
            let (blocks, own) = parts.split_at(parts.iter().take_while(is_block).count());
            let Some((first, inner)) = own.split_first() else { continue };
            let matcher = value.split_whitespace().next().unwrap_or_default();
            match (directive(first), inner) {
                ("reverse_proxy", []) => self.add_routes(blocks, value),
                ("reverse_proxy", [option, ..]) if is_among(directive(option), HARMLESS) => {}
                ("basicauth" | "basic_auth", []) => self.out.has_open_routes |= !["", "*", "/*"].contains(&matcher),
                ("basicauth" | "basic_auth", user) => users.push((user.join("."), hash_of(value))),
                ("respond" | "abort" | "error", []) if self.add_allowlist(matcher, true) => {}
                (name, _) if name.starts_with('@') => {}
                (name, _) if is_among(name, HARMLESS) && !key.contains("client_auth") => {}
                (name, _) => self.out.refuse(format!("Caddy's directive {name} cannot be carried over")),
            }
        }
        if self.lines.iter().any(|(key, _)| key.contains("basicauth") || key.contains("basic_auth")) {
            self.out.add_login(users);
        }
        self.out.has_open_routes |= !was_guarded && !self.out.is_guarded();
    }

    /// `blocks` are the directives around `reverse_proxy`.
    fn add_routes(&mut self, blocks: &[&str], arguments: &str) {
        let value_of = |key: String| self.lines.iter().find(|(own, _)| *own == key).map_or("", |(_, value)| *value);
        let outer = (1..=blocks.len()).map(|depth| (directive(blocks[depth - 1]), value_of(blocks[..depth].join("."))));
        let own = arguments.split_whitespace().next().filter(|word| word.starts_with(['/', '@', '*']));
        let matchers = Vec::from_iter(outer.chain(own.map(|matcher| ("reverse_proxy", matcher))));
        let (mut path, mut strips_prefix) = ("", false);
        for (name, matcher) in matchers.into_iter().filter(|(_, matcher)| !matcher.is_empty()) {
            if !matcher.starts_with('@') {
                (path, strips_prefix) = (matcher, name == "handle_path");
            } else if !self.add_allowlist(matcher, false) {
                return self.out.refuse(format!("Caddy's matcher {matcher} cannot be carried over"));
            }
        }
        let port = arguments.split(|c: char| !c.is_ascii_digit()).rfind(|digits| !digits.is_empty());
        let port = port.and_then(|digits| digits.parse().ok()).filter(|port| *port > 0);
        for host in &self.hosts {
            let route = Route::new(self.service, host, path.trim_end_matches('*'));
            self.out.routes.push(Route { port, strips_prefix: strips_prefix && !route.path.is_empty(), ..route });
        }
    }

    /// The words of a named matcher, from its keys and values.
    fn matcher(&self, name: &str) -> Vec<String> {
        let is_own = |key: &str| name.starts_with('@') && key.split('.').any(|part| part == name);
        let words = |(key, value): &(&str, &str)| {
            let after = key.split('.').skip_while(|part| *part != name).skip(1).map(directive);
            Vec::from_iter(after.chain(value.split_whitespace()).map(str::to_owned))
        };
        self.lines.iter().filter(|(key, _)| is_own(key)).flat_map(words).collect()
    }

    /// Returns whether the matcher has only addresses of clients. With `refuses`, it must have those that are not
    /// listed.
    fn add_allowlist(&mut self, name: &str, refuses: bool) -> bool {
        let words = self.matcher(name);
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let words = if refuses { words.strip_prefix(&["not"]) } else { Some(&words[..]) };
        let Some(["remote_ip" | "client_ip", ranges @ ..]) = words else { return false };
        let all = ranges.iter().map(|range| if *range == "private_ranges" { PRIVATE_RANGES } else { range });
        let all = all.flat_map(|ranges| ranges.split(' '));
        self.out.add_allowlist(all);
        true
    }
}

/// Older versions of Caddy have it in Base64.
fn hash_of(text: &str) -> String {
    BASE64.decode(text.as_bytes()).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or(text.to_owned())
}
