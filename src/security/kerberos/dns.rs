//! Finds the KDCs of a realm in DNS SRV records (RFC 4120, 7.2.3.2). The C library has no portable call for these, so
//! this module asks the name servers of /etc/resolv.conf itself. Must not depend on Kerberos messages.

use super::transport::{over_tcp, over_udp};
use crate::config::text;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, header_buffer};
use std::cmp::Reverse;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

const RESOLV_CONF: &str = "/etc/resolv.conf";
const DNS_PORT: u16 = 53;
/// The number of name servers that are queried, as in the C library.
const NAME_SERVERS_MAX: usize = 3;
/// KDCs that are tried. A large domain lists hundreds.
const KDCS_MAX: usize = 16;
/// How long one name server may take for a reply.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The name servers of this machine.
pub(super) fn name_servers() -> Vec<SocketAddr> {
    let (conf, _) = resolv_conf::Config::parse_with_errors(&text::read_bytes(RESOLV_CONF.as_ref()).unwrap_or_default());
    let servers = conf.get_nameservers_or_local().into_iter().take(NAME_SERVERS_MAX);
    servers.map(|server| SocketAddr::new(IpAddr::from(server), DNS_PORT)).collect()
}

/// The hosts and ports of a realm's KDCs, by priority and then by weight.
pub(super) fn kdcs(realm: &str, name_servers: &[SocketAddr]) -> Result<Vec<(String, u16)>, String> {
    let mut why = "no such record".to_owned();
    for name in ["_tcp", "_udp"].map(|protocol| format!("_kerberos.{protocol}.{realm}")) {
        for server in name_servers {
            match look_up(&name, *server) {
                Ok(found) if found.is_empty() => break,
                Ok(found) => return Ok(found),
                Err(error) => why = format!("name server {server}: {error}"),
            }
        }
    }
    Err(format!("cannot find the SRV record _kerberos._tcp.{realm} or _kerberos._udp.{realm}: {why}"))
}

fn look_up(name: &str, server: SocketAddr) -> io::Result<Vec<(String, u16)>> {
    let mut query = Packet::new_query(rand::random());
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name).map_err(io::Error::other)?;
    query.questions.push(Question::new(name, TYPE::SRV.into(), CLASS::IN.into(), false));
    let request = query.build_bytes_vec().map_err(io::Error::other)?;
    let mut reply = over_udp(server, &request, TIMEOUT)?;
    if header_buffer::has_flags(&reply, PacketFlag::TRUNCATION).unwrap_or(false) {
        reply = over_tcp::<2>(server, &request, TIMEOUT)?;
    }
    let reply = Packet::parse(&reply).map_err(io::Error::other)?;
    if reply.id() != query.id() || !matches!(reply.rcode(), RCODE::NoError | RCODE::NameError) {
        return Err(io::Error::other(format!("unexpected reply with the code {:?}", reply.rcode())));
    }
    let records = reply.answers.iter().filter_map(|answer| match &answer.rdata {
        RData::SRV(record) => Some(record),
        _ => None,
    });
    // The root as the target means that there is no such service.
    let mut records: Vec<_> = records.filter(|record| !record.target.get_labels().is_empty()).collect();
    records.sort_by_key(|record| (record.priority, Reverse(record.weight)));
    Ok(records.iter().take(KDCS_MAX).map(|record| (record.target.to_string(), record.port)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;
    use std::io::{Read, Write};
    use std::net::{TcpListener, UdpSocket};

    /// A.COM has three KDCs, listed for UDP only. The reply for BIG.COM does not fit into a datagram.
    fn answer(query: &[u8], is_udp: bool) -> Vec<u8> {
        let mut reply = Packet::parse(query).unwrap().into_reply();
        let name = reply.questions[0].qname.clone();
        let records = match name.to_string().as_str() {
            "_kerberos._udp.A.COM" => &[(9, 9, "last.a.com"), (0, 1, "light.a.com"), (0, 5, "heavy.a.com")][..],
            "_kerberos._tcp.BIG.COM" if is_udp => {
                reply.set_flags(PacketFlag::TRUNCATION);
                &[]
            }
            "_kerberos._tcp.BIG.COM" => &[(0, 0, "dc.big.com")],
            _ => {
                *reply.rcode_mut() = RCODE::NameError;
                &[]
            }
        };
        for &(priority, weight, target) in records {
            let record = SRV { priority, weight, port: 750, target: Name::new_unchecked(target) };
            reply.answers.push(ResourceRecord::new(name.clone(), CLASS::IN, 60, RData::SRV(record)));
        }
        reply.build_bytes_vec().unwrap()
    }

    /// Answers five queries over UDP and one over TCP.
    fn name_server() -> SocketAddr {
        let bind = || {
            let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
            UdpSocket::bind(tcp.local_addr().unwrap()).ok().map(|udp| (tcp, udp))
        };
        let (tcp, udp) = (0..100).find_map(|_| bind()).unwrap();
        let address = tcp.local_addr().unwrap();
        std::thread::spawn(move || {
            for _ in 0..5 {
                let mut query = [0; 512];
                let (length, from) = udp.recv_from(&mut query).unwrap();
                udp.send_to(&answer(&query[..length], true), from).unwrap();
            }
        });
        std::thread::spawn(move || {
            let (mut socket, mut length) = (tcp.accept().unwrap().0, [0; 2]);
            socket.read_exact(&mut length).unwrap();
            let mut query = vec![0; u16::from_be_bytes(length).into()];
            socket.read_exact(&mut query).unwrap();
            let reply = answer(&query, false);
            socket.write_all(&[&(reply.len() as u16).to_be_bytes()[..], &reply].concat()).unwrap();
        });
        address
    }

    #[test]
    fn kdcs_come_from_srv_records_in_their_order() {
        let servers = [name_server()];
        let hosts = |realm| kdcs(realm, &servers).map(|found| Vec::from_iter(found.into_iter().map(|(host, _)| host)));
        assert_eq!(hosts("A.COM").unwrap(), ["heavy.a.com", "light.a.com", "last.a.com"]);
        assert_eq!(kdcs("BIG.COM", &servers).unwrap(), [("dc.big.com".to_owned(), 750)]);
        assert!(hosts("B.COM").unwrap_err().contains("_kerberos._tcp.B.COM"));
    }
}
