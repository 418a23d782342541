//! Fuzzes queries. Every response must be a well-formed message that belongs to its query.

use bytes::Buf;
use synod_fuzz::Target;
use synod_registry::Catalog;

use super::wire::{A, ANY, PTR, SRV, encoded};
use super::{Answer, Code, Name, Question, Transport};
use crate::consul::Datacenter;

#[test]
fn fuzz() {
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds: seeds(),
        dictionary: vec![
            b"\x06consul",
            b"\x07service",
            b"\x04node",
            b"\x04addr",
            b"\x03dc1",
            b"\x02dc",
            b"\x01_",
            b"\x01.",
            b"\x02\xc3\xa9",
            b"\xc0\x0c",
            b"\0\xfc",
            &[63; 64],
            EDNS,
        ],
        max_input_bytes: 65_535,
        quick_count: 25_000,
    };
    let (catalog, datacenter) = (Catalog::default(), Datacenter::default());
    target.run(&|query| {
        let check = |transport| check(query, transport, &catalog, &datacenter);
        [Transport::Udp, Transport::Tcp].map(check).concat()
    });
}

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for name in [
        "consul",
        "v1.Web.service.dc1.consul",
        "_web._tcp.service.consul",
        "a.node.dc1.dc.consul",
        "7f000001.addr.consul",
        "1.0.0.127.in-addr.arpa",
        &format!("{:032x}.addr.consul", 1),
        &format!("1.{}ip6.arpa", "0.".repeat(31)),
        &format!("{}node.consul", "abcdefghij.".repeat(22)),
    ] {
        for (kind, edns_count) in [(A, 0), (ANY, 0), (ANY, 1), (SRV, 1), (PTR, 1)] {
            let mut query = vec![1, 2, 1, 0, 0, 1, 0, 0, 0, 0, 0, edns_count];
            query.extend(encoded(name).unwrap());
            query.extend([0, kind as u8, 0, 1]);
            query.extend(EDNS.repeat(usize::from(edns_count)));
            seeds.push(query);
        }
    }
    seeds
}

fn check(query: &[u8], transport: Transport, catalog: &Catalog, datacenter: &Datacenter) -> String {
    let (name, response) = match Question::read(query, transport) {
        Ok(question) => match Name::of(&question, catalog, datacenter) {
            Some(name) => {
                let answer = Answer::to(&question, datacenter, &name, &[], 1);
                (Some(std::mem::discriminant(&name)), answer.finish())
            }
            None => (None, question.refusal(Code::Refused)),
        },
        Err(Some(refusal)) => {
            assert!(refusal.len() <= query.len(), "a refusal amplifies traffic");
            (None, refusal)
        }
        Err(None) => {
            assert!(query.len() < 12 || query[2] >= 0x80, "a query is ignored");
            return String::new();
        }
    };
    assert!(response.len() <= 512, "an empty catalog has no longer answer");
    assert!(matches!(Question::read(&response, transport), Err(None)), "a response is answered");
    check_sections(query, &response);
    format!("{name:?} {:?} {}", &response[3..12], response.len() / 16)
}

fn check_sections(query: &[u8], response: &[u8]) {
    assert_eq!(response[..2], query[..2]);
    let mut rest = &response[4..];
    let [questions, records @ ..] = [(); 4].map(|()| rest.get_u16());
    for _ in 0..questions {
        skip_name(&mut rest);
        rest.advance(4);
    }
    assert!(query[12..].starts_with(&response[12..response.len() - rest.len()]));
    for _ in 0..records.iter().sum::<u16>() {
        skip_name(&mut rest);
        rest.advance(8);
        let length = rest.get_u16();
        rest.advance(length.into());
    }
    assert!(rest.is_empty());
}

fn skip_name(rest: &mut &[u8]) {
    loop {
        match rest.get_u8() {
            0 => return,
            length @ 1..64 => rest.advance(length.into()),
            pointer => return assert_eq!([pointer, rest.get_u8()], [0xc0, 12]),
        }
    }
}

/// An OPT record that offers 4096 bytes, and has one empty option.
const EDNS: &[u8] = b"\0\0\x29\x10\0\0\0\0\0\0\x04\0\x03\0\0";
