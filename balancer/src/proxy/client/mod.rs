//! The client's side of a connection: its address, its socket, the bodies that it sends, its limits and timeouts.

pub(crate) mod activity;
pub(crate) mod connection_limit;
pub(crate) mod local;
pub(crate) mod proxy_protocol;
pub(crate) mod request_body;
pub(crate) mod shutdown;
pub(crate) mod splice;
pub(crate) mod trusted;
pub(crate) mod write_timeout;

use std::fmt::Write as _;
use std::net::IpAddr;
use std::ops::Range;

/// What every HTTP/2 connection without TLS begins with (RFC 9113, 3.4).
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A client, as known for the lifetime of its connection.
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    /// The `Forwarded` header (RFC 7239) up to the host, and where the address is in it: one allocation per connection.
    forwarded_prefix: String,
    address_range: Range<usize>,
    /// Whether it connected over TLS.
    pub(crate) secure: bool,
    /// The peer is a trusted proxy, whose headers name the real client.
    pub(crate) behind_proxy: bool,
}

/// Long enough for an IPv6 address.
const FORWARDED_PREFIX_BYTES: usize = 64;

impl Client {
    pub(crate) fn new(address: IpAddr, secure: bool) -> Self {
        let address = address.to_canonical();
        let mut forwarded_prefix = String::with_capacity(FORWARDED_PREFIX_BYTES);
        let [open, close] = if address.is_ipv6() { ["for=\"[", "]\""] } else { ["for=", ""] };
        forwarded_prefix.push_str(open);
        // Writing to a string cannot fail.
        let _ = write!(forwarded_prefix, "{address}");
        let address_range = open.len()..forwarded_prefix.len();
        forwarded_prefix.push_str(close);
        forwarded_prefix.push_str(";host=\"");
        Self { address, forwarded_prefix, address_range, secure, behind_proxy: false }
    }

    pub(crate) fn behind_proxy(self) -> Self {
        Self { behind_proxy: true, ..self }
    }

    /// The address as written in `X-Forwarded-For`: digits, dots, colons and hex letters.
    pub(crate) fn address_text(&self) -> &str {
        &self.forwarded_prefix[self.address_range.clone()]
    }

    /// The `Forwarded` header before and after the host.
    pub(crate) fn forwarded(&self) -> [&str; 2] {
        [&self.forwarded_prefix, if self.secure { "\";proto=https" } else { "\";proto=http" }]
    }

    /// The scheme of the client's URL.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.secure { "https" } else { "http" }
    }
}
