//! Subnets in CIDR notation, such as `10.0.0.0/8`, as the host of an ACL (KIP-1276).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// All addresses of one family that begin with the same bits.
#[derive(Clone, Copy, Debug)]
pub struct Subnet {
    address: IpAddr,
    /// The number of leading bits that count. At most the length of the address.
    prefix: u32,
}

impl Subnet {
    /// Reads a subnet. Bits after the prefix may be set, and are ignored.
    ///
    /// Kafka's controller accepts some unusual notations. They are understood here, too, because an ACL that denies
    /// would otherwise have no effect on this node.
    pub fn parse(text: &str) -> Option<Subnet> {
        let (address, prefix) = text.split_once('/')?;
        let (address, bits) = if address.contains(':') {
            (IpAddr::V6(ipv6(address)?), Ipv6Addr::BITS)
        } else {
            (IpAddr::V4(ipv4(address)?), Ipv4Addr::BITS)
        };
        let is_plain = address.is_ipv6() || is_decimal(prefix, 2);
        let prefix = prefix.parse().ok().filter(|prefix| is_plain && *prefix <= bits)?;
        Some(Subnet { address, prefix })
    }

    pub fn contains(self, host: IpAddr) -> bool {
        let equal_bits = match (self.address, host) {
            (IpAddr::V4(own), IpAddr::V4(host)) => (own.to_bits() ^ host.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(host)) => (own.to_bits() ^ host.to_bits()).leading_zeros(),
            _ => return false,
        };
        equal_bits >= self.prefix
    }
}

/// Reads four decimal numbers. Unlike the standard library, this accepts leading zeros.
fn ipv4(text: &str) -> Option<Ipv4Addr> {
    let mut parts = text.split('.');
    let mut octet = || parts.next().filter(|part| is_decimal(part, 3))?.parse().ok();
    let address = Ipv4Addr::new(octet()?, octet()?, octet()?, octet()?);
    parts.next().is_none().then_some(address)
}

/// Reads an address that may be in brackets and may name a network interface, which is ignored. An IPv4 address in IPv6
/// notation is refused: no client would match it, because such clients count as IPv4.
fn ipv6(text: &str) -> Option<Ipv6Addr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']'));
    let address: Ipv6Addr = bare.unwrap_or(text).split('%').next()?.parse().ok()?;
    address.to_ipv4_mapped().is_none().then_some(address)
}

fn is_decimal(text: &str, most_digits: usize) -> bool {
    text.len() <= most_digits && text.bytes().all(|byte| byte.is_ascii_digit())
}
