//! Arguments that commands of several features share.

use std::net::IpAddr;
use std::time::Duration;

use clap::{Args, ValueEnum};
use pontoon_kit::IpOrName;
use pontoon_model::AppName;

/// The options that every command takes.
#[derive(Debug, Args)]
pub struct GlobalArgs {
    /// Output format: table or json
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table, hide_possible_values = true)]
    pub output: Format,
    /// Use this context from `pontoon context list` instead of the current one
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable tables and text
    Table,
    /// The JSON response of the REST API, for scripts
    Json,
}

/// The option `--app`, for commands about one app.
#[derive(Debug, Clone, Default, Args)]
pub struct AppArg {
    /// Name of the app [default: the name in ./pontoon.toml]
    #[arg(short, long, value_name = "NAME")]
    pub app: Option<AppName>,
}

/// The option `--no-wait`, for commands that start a deployment.
#[derive(Debug, Clone, Default, Args)]
pub struct WaitArg {
    /// Return immediately instead of waiting until the change has taken effect
    #[arg(long)]
    pub no_wait: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Switch {
    On,
    Off,
}

impl From<Switch> for bool {
    fn from(switch: Switch) -> Self {
        switch == Switch::On
    }
}

/// Parses a duration of whole seconds, such as `90s`, `1h30m` or `2w`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let time = humantime::parse_duration(text).ok().filter(|time| time.subsec_nanos() == 0);
    time.ok_or_else(|| format!("{text:?} is not a duration in whole seconds with a unit; write 90s, 1h30m or 30d"))
}

/// Parses the domain below which apps get their default host names.
pub fn parse_base_domain(text: &str) -> Result<String, String> {
    let domain = pontoon_api::traffic::typed_domain::parse(text)?;
    domain.check_base().map_err(|error| error.to_string())?;
    Ok(domain.to_string())
}

/// Parses an address that other machines can connect to.
pub fn parse_advertised(text: &str) -> Result<IpOrName, String> {
    let advertised = text.parse::<IpOrName>().map_err(|error| error.to_string())?;
    let IpOrName::Ip(ip) = advertised else { return Ok(advertised) };
    let kind = match ip.to_canonical() {
        ip if ip.is_unspecified() => "stands for all addresses of a machine",
        ip if ip.is_multicast() => "is a multicast address",
        IpAddr::V4(ip) if ip.is_broadcast() => "is the broadcast address",
        _ => return Ok(advertised),
    };
    Err(format!(
        "{ip} {kind}, so other machines cannot connect to it; use the address at which other machines reach this one"
    ))
}

/// Accepts any arguments after a command that the client-only binary lacks.
#[cfg(not(feature = "server"))]
#[derive(Debug, Args)]
pub struct ServerOnly {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    pub ignored: Vec<std::ffi::OsString>,
}

/// The whole list: it replaces the one before.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Allowlist {
    /// All addresses and networks to admit, as in 203.0.113.7 10.0.0.0/8; they replace the list
    #[arg(value_name = "ADDRESS", required_unless_present = "off", value_delimiter = ',')]
    pub addresses: Vec<pontoon_model::AddressRange>,
    /// Admit every address again
    #[arg(long, conflicts_with = "addresses")]
    pub off: bool,
}

impl Allowlist {
    pub fn text(list: &[pontoon_model::AddressRange]) -> String {
        if list.is_empty() { "off".into() } else { Vec::from_iter(list.iter().map(ToString::to_string)).join(" ") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_base_domain_is_a_plain_host_name() {
        assert_eq!(parse_base_domain("https://Apps.Example.org/").as_deref(), Ok("apps.example.org"));
        for bad in ["", "*.example.org", "example.org/apps", "a b.org", "https://example.org/apps", "192.0.2.1"] {
            assert!(parse_base_domain(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn times_are_a_number_and_a_unit() {
        for (text, seconds) in [("90s", 90), ("45m", 2_700), ("1h30m", 5_400), ("30d", 2_592_000), ("2w", 1_209_600)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for bad in ["", "s", "30", "500ms", "-1d", "1é", "99999999999999999w"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_advertised_address_must_be_of_one_machine() {
        for good in ["10.0.0.5", "127.0.0.1", "::1", "2001:db8::5", "home.example.org"] {
            assert_eq!(parse_advertised(good).unwrap().to_string(), good);
        }
        for (bad, part) in [
            ("0.0.0.0", "all addresses"),
            ("::", "all addresses"),
            ("::ffff:0.0.0.0", "all addresses"),
            ("224.0.0.1", "multicast"),
            ("ff02::1", "multicast"),
            ("255.255.255.255", "broadcast"),
            ("10.0.5", "not an IP address or host name"),
        ] {
            let error = parse_advertised(bad).unwrap_err();
            assert!(error.contains(part), "{bad}: {error}");
        }
    }
}
