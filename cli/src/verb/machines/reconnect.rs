//! `pontoon controller reconnect`: for controllers that have all got new addresses, so that they cannot find each
//! other.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use anyhow::bail;
use clap::Args;
use pontoon_controller::Config;
use serde_json::json;

use crate::args::Format;
use crate::output;
use crate::role::parse_config;

/// Arguments of `controller reconnect`.
#[derive(Debug, Args)]
pub struct ReconnectArgs {
    /// Current addresses of the controllers, as IP or IP:PORT [default port: this controller's]; this one may be
    /// included
    #[arg(required = true, value_name = "ADDR", value_parser = parse_address)]
    addresses: Vec<Address>,
    /// This controller's configuration file (TOML)
    #[arg(long, value_name = "FILE", value_parser = parse_config)]
    config: PathBuf,
}

#[derive(Debug, Clone, Copy)]
struct Address {
    ip: IpAddr,
    port: Option<u16>,
}

fn parse_address(text: &str) -> Result<Address, String> {
    let with_port = |address: SocketAddr| Address { ip: address.ip(), port: Some(address.port()) };
    let alone = || text.parse().map(|ip| Address { ip, port: None });
    text.parse()
        .map(with_port)
        .or_else(|_| alone())
        .map_err(|_| "write an address such as 10.0.0.5 or 10.0.0.5:7710".to_owned())
}

/// Tells the other controllers this one's address, and prints which of them were reached.
pub async fn run(args: &ReconnectArgs, format: Format) -> anyhow::Result<()> {
    let config = Config::load(&args.config)?;
    let port = config.grpc_address().port();
    let others: Vec<_> = args.addresses.iter().map(|at| SocketAddr::new(at.ip, at.port.unwrap_or(port))).collect();
    let (own, answers) = pontoon_controller::reconnect(&config, &others).await?;
    let lines = answers.iter().map(|(address, answer)| match answer {
        Ok(()) => format!("  {address}: notified"),
        Err(why) => format!("  {address}: {why}"),
    });
    let lines = lines.collect::<Vec<_>>().join("\n");
    if !answers.iter().any(|(_, answer)| answer.is_ok()) {
        bail!(
            "cannot notify any other controller that {} is now at {own}:\n{lines}\nstart the others, check their addresses, and \
             run this again",
            config.name
        );
    }
    let rows: Vec<_> =
        answers.iter().map(|(at, answer)| json!({ "address": at, "error": answer.as_ref().err() })).collect();
    let made = json!({ "name": config.name, "address": own, "told": rows });
    Ok(output::print(format, &made, |_| {
        format!(
            "controller {} is now at {own}\n{lines}\nthe cluster works again within a minute, once a majority of the controllers \
             is running; check with `pontoon controller list`",
            config.name
        )
    })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_of_an_address_is_optional() {
        for (text, ip, port) in [
            ("10.0.0.5", "10.0.0.5", None),
            ("10.0.0.5:7711", "10.0.0.5", Some(7711)),
            ("fd00::5", "fd00::5", None),
            ("[fd00::5]:7711", "fd00::5", Some(7711)),
        ] {
            let address = parse_address(text).unwrap();
            assert_eq!((address.ip.to_string().as_str(), address.port), (ip, port));
        }
        assert!(parse_address("north").unwrap_err().contains("10.0.0.5:7710"));
    }
}
