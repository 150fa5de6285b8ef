//! For a process in a container: detects whether a client is in one of the container's networks, or outside and
//! connected through a mapped port.

use std::net::{IpAddr, Ipv4Addr};

/// The networks that a container belongs to.
#[derive(Clone, Debug, Default)]
pub struct Container {
    /// Address and mask of each network.
    networks: Vec<(u32, u32)>,
    /// Gateway of each network. The host machine has this address there.
    gateways: Vec<u32>,
}

/// Network bridges to containers. Only the host machine has them.
const BRIDGES: [&str; 2] = ["docker0", "podman0"];

impl Container {
    /// Reads the networks from the routing table of the system, whose numbers have the byte order of the processor.
    /// Returns `None` in a container that shares the host's network.
    pub fn of(routes: &str) -> Option<Container> {
        let mut container = Container::default();
        if BRIDGES.iter().any(|bridge| routes.contains(bridge)) {
            return None;
        }
        for route in routes.lines().skip(1) {
            let columns: Vec<&str> = route.split_whitespace().collect();
            let number = |column: usize| u32::from_str_radix(columns.get(column)?, 16).ok();
            // The columns are destination, gateway and mask. A route without a gateway is a network of the container
            // itself.
            match (number(1), number(2), number(7)) {
                (Some(network), Some(0), Some(mask)) => container.networks.push((network, mask)),
                (Some(_), Some(gateway), _) => container.gateways.push(gateway),
                _ => {}
            }
        }
        Some(container)
    }

    /// Whether the client connects from outside the container's networks. A gateway counts as outside, because
    /// connections through a mapped port can come from its address. IPv6 clients count as inside.
    pub fn is_outside(&self, client: IpAddr) -> bool {
        let IpAddr::V4(client) = client.to_canonical() else {
            return false;
        };
        let address = u32::from_ne_bytes(client.octets());
        let is_inside = self.networks.iter().any(|(network, mask)| address & mask == *network);
        client != Ipv4Addr::LOCALHOST && (!is_inside || self.gateways.contains(&address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn clients_outside_the_container_network_are_recognized() {
        let routes = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\n\
                      eth0\t00000000\t010012AC\t0003\t0\t0\t0\t00000000\t0\n\
                      eth0\t000012AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\n";
        let container = Container::of(routes).unwrap();
        for (client, outside) in [
            ("172.18.0.3", false),
            ("172.18.0.1", true),
            ("192.168.65.1", true),
            ("::ffff:172.18.0.3", false),
            ("127.0.0.1", false),
        ] {
            assert_eq!(container.is_outside(client.parse().unwrap()), outside, "{client}");
        }
        assert!(Container::of(&format!("{routes}docker0\t000011AC\t00000000")).is_none());
    }
}
