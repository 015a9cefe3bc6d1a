//! A network in configuration files: one IP address, or a range in CIDR notation.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use ipnet::IpNet;
use serde::Deserialize;

/// Text form: `203.0.113.7` or `10.0.0.0/8`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Network(IpNet);

#[derive(Debug, thiserror::Error)]
#[error("{text:?} is not an IP address or network; write one such as \"203.0.113.7\" or \"10.0.0.0/8\"")]
pub struct NotNetwork {
    text: String,
}

impl Network {
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    pub fn is_ipv6(&self) -> bool {
        self.0.addr().is_ipv6()
    }
}

impl From<IpAddr> for Network {
    fn from(address: IpAddr) -> Self {
        Self(address.to_canonical().into())
    }
}

impl FromStr for Network {
    type Err = NotNetwork;

    fn from_str(text: &str) -> Result<Self, NotNetwork> {
        let trimmed = text.trim();
        let network = trimmed.parse::<IpAddr>().map(Self::from).or_else(|_| trimmed.parse().map(Self));
        network.map_err(|_| NotNetwork { text: text.to_owned() })
    }
}

impl TryFrom<String> for Network {
    type Error = NotNetwork;

    fn try_from(text: String) -> Result<Self, NotNetwork> {
        text.parse()
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Whether an address may belong to a machine on the internet.
pub fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(ip) => {
            let [first, second, ..] = ip.octets();
            // "This network", the one between providers and their customers, the one for tests of devices, multicast, and reserved ones.
            let is_special = match first {
                0 | 224.. => true,
                100 => (64..128).contains(&second),
                198 => (18..20).contains(&second),
                _ => false,
            };
            !(ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_special)
        }
        IpAddr::V6(ip) => match ip.segments() {
            // Where there is only IPv6, this stands for an IPv4 address.
            [0x64, 0xff9b, 0, 0, 0, 0, ..] => {
                let [.., a, b, c, d] = ip.octets();
                is_public(Ipv4Addr::new(a, b, c, d).into())
            }
            // Tunnels (6to4 and Teredo), which may lead to a private IPv4 address.
            [0x2002, ..] | [0x2001, 0, ..] => false,
            [first, ..] => (0x2000..0x4000).contains(&first),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_public_if_it_may_be_on_the_internet() {
        for (address, expected) in [
            ("203.0.113.5", true),
            ("100.63.0.1", true),
            ("100.128.0.1", true),
            ("2001:db8::1", true),
            ("::ffff:203.0.113.5", true),
            ("64:ff9b::203.0.113.5", true),
            ("0.0.0.0", false),
            ("10.0.0.5", false),
            ("172.16.0.1", false),
            ("192.168.1.5", false),
            ("100.64.0.1", false),
            ("127.0.0.1", false),
            ("169.254.169.254", false),
            ("198.18.0.1", false),
            ("224.0.0.1", false),
            ("255.255.255.255", false),
            ("::", false),
            ("::1", false),
            ("::10.0.0.5", false),
            ("::ffff:10.0.0.5", false),
            ("64:ff9b::10.0.0.5", false),
            ("2002:a00:5::1", false),
            ("fd00::1", false),
            ("fe80::1", false),
            ("ff02::1", false),
        ] {
            assert_eq!(is_public(address.parse().unwrap()), expected, "{address}");
        }
    }

    #[test]
    fn networks_are_taken_as_people_write_them() {
        for (written, shown, inside, outside) in [
            ("10.1.2.3/8", "10.1.2.3/8", "10.255.0.1", "11.0.0.1"),
            ("10.0.0.0/8", "10.0.0.0/8", "::ffff:10.0.0.1", "::1"),
            (" 192.0.2.1 ", "192.0.2.1/32", "192.0.2.1", "192.0.2.2"),
            ("::ffff:192.0.2.1", "192.0.2.1/32", "192.0.2.1", "::ffff:192.0.2.2"),
            ("2001:db8::/32", "2001:db8::/32", "2001:db8:1::1", "2001:db9::1"),
        ] {
            let network: Network = written.parse().unwrap();
            assert_eq!(network.to_string(), shown);
            assert!(network.contains(inside.parse().unwrap()), "{written}, {inside}");
            assert!(!network.contains(outside.parse().unwrap()), "{written}, {outside}");
        }
        for wrong in ["", "10.0.0.0/33", "10.0.0/8", "example.org", "10.0.0.1:80"] {
            let error = wrong.parse::<Network>().unwrap_err().to_string();
            assert!(error.contains(&format!("{wrong:?}")) && error.contains("such as"), "{error}");
        }
    }
}
