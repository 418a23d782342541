//! DNS: extreme questions, and ordinary questions about extreme records.

use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};

use synod_testkit::TIMEOUT;

use super::target::{Answer, Target};
use super::template::{text, variants};

const REGISTRATIONS: [&str; 2] = [
    r#"PUT /v1/catalog/register {"Node": "<t:n2>", "Address": "<t:127.0.0.1>", "NodeMeta":
        {"<t:k>": "<t:v>"}, "Service": {"ID": "<t:web1>", "Service": "web", "Tags": ["<t:v1>"]}}"#,
    r#"PUT /v1/agent/service/register {"Name": "web", "Address": "<t:127.0.0.1>", "Port": <n:1>,
        "Weights": {"Passing": <n:1>}}"#,
];

const NAMES: [&str; 3] = ["web.service.consul", "n2.node.consul", "1.0.0.127.in-addr.arpa"];

/// A, PTR, TXT, SRV and ANY.
const TYPES: [u16; 5] = [1, 12, 16, 33, 255];

#[test]
fn no_dns_question_or_record_harms_a_node() {
    let mut target = Target::start();
    let (consul, dns) = (target.consul(), target.dns());
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    udp.connect(&dns).unwrap();
    udp.set_read_timeout(Some(TIMEOUT)).unwrap();
    let ask = |target: &mut Target, name: &str, description: &str| {
        for record_type in TYPES {
            let udp_bytes = target.rng.choice([0, 511, 1232, u16::MAX]).unwrap();
            let packet = question(name, record_type, udp_bytes);
            let is_answered = if packet.len() <= 512 && target.rng.bool() {
                udp.send(&packet).and_then(|_| udp.recv(&mut [0; 2048])).is_ok()
            } else {
                // A question that is too long may end the connection.
                ask_over_tcp(&dns, &packet).is_ok() || packet.len() > 512
            };
            let description = format!("{name:.80} of type {record_type} after {description}");
            target.check(&description);
            if !is_answered {
                target.fail(format!("no answer to {description}"));
            }
        }
    };
    for template in REGISTRATIONS {
        for variant in variants(template, &mut target.rng) {
            target.send_http(&consul, &variant.text, "", Answer::Required);
            NAMES.iter().for_each(|name| ask(&mut target, name, &variant.description));
        }
    }
    for suffix in ["service.consul", "node.consul", "addr.consul", "in-addr.arpa", "ip6.arpa"] {
        for _ in 0..8 {
            let name = format!("{}.{suffix}", text(&mut target.rng));
            ask(&mut target, &name, "all registrations");
        }
    }
    target.finish();
}

/// A query with EDNS, cut to the length of a TCP message. Labels may be longer than DNS allows.
fn question(name: &str, record_type: u16, udp_bytes: u16) -> Vec<u8> {
    let mut packet = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 1];
    for label in name.split('.').flat_map(|label| label.as_bytes().chunks(255)) {
        packet.push(label.len() as u8);
        packet.extend(label);
    }
    packet.push(0);
    packet.extend(record_type.to_be_bytes());
    packet.extend([0, 1, 0, 0, 41]);
    packet.extend(udp_bytes.to_be_bytes());
    packet.extend([0; 6]);
    packet.truncate(usize::from(u16::MAX));
    packet
}

fn ask_over_tcp(address: &str, packet: &[u8]) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&[&(packet.len() as u16).to_be_bytes(), packet].concat())?;
    stream.read_exact(&mut [0; 2])
}
