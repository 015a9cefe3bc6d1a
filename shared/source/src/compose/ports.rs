//! `ports`: an app has one public TCP port, unless a dialect gives it more. Other services reach all of them anyway.

use anyhow::Context;
use pontoon_model::{ProcessName, UdpPorts};

use pontoon_model::NOT_HTTP;

use super::{Exposure, Node, Service, Shared};

/// One item of `ports`.
struct Port {
    text: String,
    /// The first and the last.
    inside: (u16, u16),
    /// The first; `None` if Docker would choose it.
    outside: Option<u16>,
    is_udp: bool,
    is_on_one_address: bool,
}

impl Port {
    fn parse(mut item: Node) -> anyhow::Result<Self> {
        let text = item.take_or_self("target").required()?;
        let (mapping, protocol) = text.split_once('/').unwrap_or((&text, "tcp"));
        let (before, inside) = mapping.rsplit_once(':').unwrap_or(("", mapping));
        let (address, outside) = before.rsplit_once(':').unwrap_or(("", before));
        let mut long = |key, short: &str| anyhow::Ok(item.take(key).text()?.unwrap_or(short.into()));
        let (protocol, address, outside) =
            (long("protocol", protocol)?, long("host_ip", address)?, long("published", outside)?);
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some((first.parse().ok()?, last.parse().ok()?)).filter(|(first, last)| 0 < *first && first <= last)
        };
        Ok(Self {
            inside: range(inside)
                .with_context(|| format!("{}: {text:?} is not a port; write it as in \"8080:80\"", item.path))?,
            outside: range(&outside).map(|(first, _)| first),
            is_udp: protocol.eq_ignore_ascii_case("udp"),
            is_on_one_address: !["", "0.0.0.0", "[::]", "::"].contains(&address.as_str()),
            text,
        })
    }
}

/// Those that can be read. [`Service::add_ports`] reports the others.
fn items(service: &Node, key: &str) -> impl Iterator<Item = Port> {
    service.clone().take(key).items().into_iter().filter_map(|item| Port::parse(item).ok()).filter(|port| !port.is_udp)
}

fn is_http(port: &Port) -> bool {
    port.inside.0 == port.inside.1 && !NOT_HTTP.contains(&port.inside.0)
}

/// The first HTTP port that it opens to all.
pub(super) fn published(service: &Node) -> Option<u16> {
    items(service, "ports").find(|port| is_http(port) && !port.is_on_one_address).map(|port| port.inside.0)
}

/// The first HTTP port that it names.
pub(super) fn http_port(service: &Node) -> Option<u16> {
    let mut all = items(service, "expose").chain(items(service, "ports"));
    published(service).or_else(|| all.find(is_http).map(|port| port.inside.0))
}

/// The first port that it names.
pub(super) fn listed(service: &Node) -> Option<u16> {
    items(service, "expose").chain(items(service, "ports")).next().map(|port| port.inside.0)
}

impl Service {
    /// Chooses its process type: `web` if it gets an address, or else `tcp` if it publishes a port.
    pub(super) fn add_ports(
        &mut self,
        node: &mut Node,
        shared: &Shared,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let (ports, _) = (node.take("ports"), node.take("expose"));
        let is_routed = shared.options.template.is_some() && shared.dialects.is_declared;
        let (path, mut tcp) = (ports.path.clone(), Vec::new());
        for port in ports.items().into_iter().map(Port::parse).collect::<anyhow::Result<Vec<_>>>()? {
            let (text, (first, last)) = (&port.text, port.inside);
            match port.outside {
                _ if port.is_on_one_address && self.exposure.is_some() => {}
                _ if port.is_on_one_address => notes.push(format!(
                    "{path}: {text} stays private because it is bound to one address; remove that to publish it"
                )),
                Some(outside) if port.is_udp => {
                    self.host.udp.push(UdpPorts {
                        first: outside,
                        last: outside.saturating_add(last - first),
                        inside: first,
                    });
                }
                None if port.is_udp => {
                    notes.push(format!("{path}: {text} is not published; name a port of the host, as in 53:53/udp"))
                }
                _ if first != last => {
                    notes.push(format!("{path}: {text} is not published, because only single TCP ports can be"))
                }
                // In a template this only names the port for a proxy.
                None if is_routed => {}
                _ => tcp.push(first),
            }
        }
        if self.withheld.is_some() {
            return Ok(());
        }
        let first = tcp.iter().copied().min_by_key(|port| NOT_HTTP.contains(port));
        let (is_web, port) = self.exposure.as_ref().map_or((false, first), |exposure| (true, exposure.port));
        let others = self.exposure.iter().flat_map(Exposure::other_ports).collect::<Vec<_>>();
        let is_private = |other: &&u16| Some(**other) != port && !others.contains(other);
        notes.extend(tcp.iter().filter(is_private).map(|other| {
            format!(
                "{path}: only other services reach port {other}; --public {}:{other} gives it an address",
                self.name
            )
        }));
        if !others.is_empty() {
            self.container["other_ports"] = others.into();
        }
        if is_web {
            self.process = ProcessName::web();
        } else if let Some(port) = port {
            // Files for development often publish a database, which on a server would open it to everybody.
            notes.push(format!(
                "{path}: port {port} is not HTTP and stays private until you run `pontoon port create {}`",
                self.app
            ));
            self.process = ProcessName::tcp();
        }
        port.map_or(Ok(()), |port| self.image.set("LABEL pontoon.port=", &port.to_string()))
    }
}
