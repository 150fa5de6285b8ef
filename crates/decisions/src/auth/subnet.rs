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
        let prefix = u32::try_from(prefix.parse::<i32>().ok()?)
            .ok()
            .filter(|prefix| is_plain && *prefix <= bits)?;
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
    let groups = bare
        .unwrap_or(text)
        .split('%')
        .next()?
        .split(':')
        .map(without_leading_zeros);
    let address: Ipv6Addr = groups.collect::<Option<Vec<_>>>()?.join(":").parse().ok()?;
    address.to_ipv4_mapped().is_none().then_some(address)
}

/// One part of an IPv6 address in the notation of the standard library.
fn without_leading_zeros(group: &str) -> Option<String> {
    match group.trim_start_matches('0') {
        _ if group.contains('.') => ipv4(group).map(|address| address.to_string()),
        "" if !group.is_empty() => Some("0".to_owned()),
        digits => Some(digits.to_owned()),
    }
}

fn is_decimal(text: &str, max_digits: usize) -> bool {
    text.len() <= max_digits && text.bytes().all(|byte| byte.is_ascii_digit())
}
