//! `ports`: an app has one public TCP port. Other services reach all of its ports anyway.

use anyhow::Context;
use pontoon_model::{ProcessName, UdpPorts};

use pontoon_model::NOT_HTTP;

use super::{Node, Service, Shared};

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

impl Service {
    /// Chooses its process type: `web` for its first HTTP port, or else `tcp` if it publishes one.
    pub(super) fn add_ports(
        &mut self,
        node: &mut Node,
        shared: &Shared,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let (ports, public) = (node.take("ports"), &shared.options.public);
        let (path, mut tcp, mut any) = (ports.path.clone(), Vec::new(), None);
        for port in ports.items().into_iter().map(Port::parse).collect::<anyhow::Result<Vec<_>>>()? {
            let (text, (first, last)) = (&port.text, port.inside);
            any = any.or((!port.is_udp).then_some(first));
            match port.outside {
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
                None if !public.is_empty() => {}
                _ => tcp.push(first),
            }
        }
        let exposed = node.take("expose").items().into_iter().find_map(|item| Port::parse(item).ok());
        let first = tcp.iter().copied().min_by_key(|port| NOT_HTTP.contains(port));
        let (is_web, port) = match public.get(&self.name).filter(|_| !self.host.network) {
            Some(port) => (true, port.or(exposed.map(|port| port.inside.0)).or(any)),
            None => (public.is_empty() && first.is_some_and(|port| !NOT_HTTP.contains(&port)), first),
        };
        notes.extend(tcp.iter().filter(|other| Some(**other) != port).map(|other| {
            format!("{path}: only other services reach port {other}, because an app has one public port")
        }));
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
