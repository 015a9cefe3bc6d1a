//! `ports`: an app has one public port. Other services reach all of its ports anyway.

use anyhow::Context;
use pontoon_model::{AppName, ProcessName};

use super::Node;

/// The usual ports of SSH, mail, DNS, LDAP, TLS, databases, brokers, debuggers and games.
const NOT_HTTP: [u16; 27] = [
    22, 25, 53, 110, 143, 389, 443, 465, 587, 636, 993, 1025, 1433, 1883, 2181, 2222, 3306, 4222, 5432, 5672, 6379,
    8443, 9092, 9229, 11211, 25565, 27017,
];

/// The process type and port for what a service publishes: `web` for its first HTTP port, or else `tcp`.
pub(super) fn public(
    ports: Node,
    app: &AppName,
    notes: &mut Vec<String>,
) -> anyhow::Result<Option<(ProcessName, u16)>> {
    let (path, mut published) = (ports.path.clone(), Vec::new());
    for mut item in ports.items() {
        let text = item.take_or_self("target").required()?;
        let (mapping, protocol) = text.split_once('/').unwrap_or((&text, "tcp"));
        let (outside, inside) = mapping.rsplit_once(':').unwrap_or(("", mapping));
        let (protocol, address) = (
            item.take("protocol").text()?.unwrap_or(protocol.into()),
            item.take("host_ip").text()?.unwrap_or(outside.into()),
        );
        if !protocol.eq_ignore_ascii_case("tcp") || inside.contains('-') {
            notes.push(format!("{path}: {text} is not published, because only single TCP ports can be"));
        } else if address.contains(['.', ':']) && !["0.0.0.0", "[::]"].iter().any(|all| address.starts_with(all)) {
            notes.push(format!(
                "{path}: {text} stays private because it is bound to one address; remove that to publish it"
            ));
        } else {
            let port = inside.parse().ok().filter(|port| *port > 0);
            published
                .push(port.with_context(|| format!("{path}: {text:?} is not a port; write it as in \"8080:80\""))?);
        }
    }
    let Some(port) = published.iter().copied().min_by_key(|port| NOT_HTTP.contains(port)) else { return Ok(None) };
    let others = published.iter().filter(|other| **other != port);
    notes.extend(others.map(|other| {
        format!("{path}: only other services reach port {other}, because an app has one public port ({port})")
    }));
    if !NOT_HTTP.contains(&port) {
        return Ok(Some((ProcessName::web(), port)));
    }
    // Files for development often publish a database, which on a server would open it to everybody.
    notes.push(format!("{path}: port {port} is not HTTP and stays private until you run `pontoon port add {app}`"));
    Ok(Some((ProcessName::tcp(), port)))
}
