//! The MTU of this host. Docker gives containers 1500 whatever it is. Behind PPPoE or a VPN, and in some clouds, their downloads then
//! hang: they announce a segment size that does not fit, and the ICMP message that would correct it is often lost.

use std::net::{Ipv4Addr, UdpSocket};

/// That of Ethernet. Containers get no more, since the internet has no more.
pub(crate) const DOCKERS: u32 = 1500;
/// Reserved for documentation, so it takes the default route.
const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);

/// The MTU of the route to the internet, if it is smaller than Docker's. Containers have only IPv4.
pub(crate) fn reduced() -> Option<u32> {
    // This sends nothing. Unlike `/proc/net/route`, it follows the routing rules of VPNs.
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((ELSEWHERE, 9)).ok()?;
    rustix::net::sockopt::ip_mtu(&socket).ok().filter(|mtu| *mtu < DOCKERS)
}
