//! Balancer ports for process types that do not speak HTTP.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, ProcessName, Timestamp, Traffic, wire};

/// The usual ports of SSH, mail, DNS, LDAP, TLS, databases, brokers, debuggers and games.
pub const NOT_HTTP: [u16; 27] = [
    22, 25, 53, 110, 143, 389, 443, 465, 587, 636, 993, 1025, 1433, 1883, 2181, 2222, 3306, 4222, 5432, 5672, 6379,
    8443, 9092, 9229, 11211, 25565, 27017,
];

/// A port on every balancer whose connections go to one process type of an app. A process type has at most one port.
#[wire(kind = 58, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortRow {
    pub port: u16,
    pub app: AppName,
    /// See [`ProcessName::is_tcp`].
    pub process: ProcessName,
    pub settings: PortSettings,
    pub added_at: Timestamp,
}

/// How balancers treat the connections to a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortSettings {
    /// Whether the servo gets the client's address in a header of the PROXY protocol.
    pub proxy_protocol: ProxyHeader,
    /// Idle timeout of a connection, in milliseconds; 0: none.
    pub idle_ms: u32,
    /// Limit of connections per balancer. Further ones are closed at once.
    pub connections: u32,
}

impl PortSettings {
    /// Allowed values of `idle_ms`, besides 0.
    pub const IDLE_MS: RangeInclusive<u32> = Traffic::IDLE_MS;
    /// Allowed values of `connections`. Each connection takes two sockets, and a balancer has tens of thousands.
    pub const CONNECTIONS: RangeInclusive<u32> = 1..=100_000;

    /// Validates the settings. The error is a sentence for the user.
    pub fn check(&self) -> Result<(), String> {
        let Self { idle_ms, connections, .. } = self;
        if *idle_ms != 0 && !Self::IDLE_MS.contains(idle_ms) {
            let (least, most) = (Self::IDLE_MS.start(), Self::IDLE_MS.end());
            return Err(format!("idle_ms is {idle_ms}; it must be 0, or from {least} to {most}"));
        }
        if !Self::CONNECTIONS.contains(connections) {
            let (least, most) = (Self::CONNECTIONS.start(), Self::CONNECTIONS.end());
            return Err(format!("connections is {connections}; it must be from {least} to {most}"));
        }
        Ok(())
    }
}

impl Default for PortSettings {
    /// 1,000 connections: more than databases accept, and a tenth of what a small balancer can handle.
    fn default() -> Self {
        Self { proxy_protocol: ProxyHeader::Off, idle_ms: 0, connections: 1_000 }
    }
}

/// The header of the PROXY protocol that a servo gets before a connection's first byte.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProxyHeader {
    /// No header.
    #[default]
    Off,
    /// Version 1, a line of text.
    V1,
    /// Version 2.
    V2,
}

impl fmt::Display for ProxyHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Off => "off",
            Self::V1 => "v1",
            Self::V2 => "v2",
        })
    }
}

impl FromStr for ProxyHeader {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        [Self::Off, Self::V1, Self::V2]
            .into_iter()
            .find(|header| header.to_string() == text)
            .ok_or_else(|| format!("{text:?} is not a PROXY protocol version; write v1, v2 or off"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_allowed_and_what_is_out_of_range_is_named() {
        let good = PortSettings::default();
        good.check().unwrap();
        for (bad, says) in [
            (PortSettings { idle_ms: 1, ..good }, "idle_ms is 1; it must be 0, or from 1000 to 86400000"),
            (PortSettings { connections: 0, ..good }, "connections is 0; it must be from 1 to 100000"),
        ] {
            assert_eq!(bad.check().unwrap_err(), says);
        }
        assert_eq!("v2".parse(), Ok(ProxyHeader::V2));
        assert!("3".parse::<ProxyHeader>().unwrap_err().contains("v1, v2 or off"));
    }
}
