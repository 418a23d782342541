//! DNS messages (RFC 1035, with EDNS of RFC 6891), as far as a server of one zone needs them.

use core::net::IpAddr;

use bytes::{Buf, BufMut};

/// The transport of a query, which determines the maximum response size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transport {
    Udp,
    Tcp,
}

/// A DNS response code (RCODE).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    /// NOERROR: the name exists.
    NoError = 0,
    /// FORMERR: the query is malformed.
    FormatError = 1,
    /// SERVFAIL: the answer is temporarily unavailable.
    ServerFailure = 2,
    /// NXDOMAIN: the name does not exist.
    NoSuchName = 3,
    /// NOTIMP: the opcode is not QUERY.
    NotImplemented = 4,
    /// REFUSED: this server does not answer such a query.
    Refused = 5,
    /// BADVERS: the EDNS version is not supported.
    BadVersion = 16,
}

/// A parsed DNS query.
#[derive(Debug, Default)]
pub struct Question {
    /// In lower case.
    pub(super) labels: Vec<String>,
    pub(super) kind: u16,
    id: u16,
    flags: u16,
    /// The question section, echoed verbatim because resolvers randomize its case.
    section: Vec<u8>,
    has_edns: bool,
    max_bytes: usize,
}

impl Question {
    /// Parses a packet. The error contains the response to send, if any.
    pub fn read(mut packet: &[u8], transport: Transport) -> Result<Question, Option<Vec<u8>>> {
        if packet.len() < HEADER_BYTES {
            return Err(None);
        }
        let (id, flags) = (packet.get_u16(), packet.get_u16());
        if flags & IS_RESPONSE != 0 {
            return Err(None);
        }
        let mut question = Question { id, flags, max_bytes: PLAIN_BYTES, ..Question::default() };
        let code = question.read_sections(packet).unwrap_or(Code::FormatError);
        if transport == Transport::Tcp {
            question.max_bytes = u16::MAX.into();
        }
        match code {
            _ if flags & OPCODE != 0 => Err(Some(question.refusal(Code::NotImplemented))),
            Code::NoError => Ok(question),
            code => Err(Some(question.refusal(code))),
        }
    }

    /// Builds a response without records.
    #[must_use]
    pub fn refusal(&self, code: Code) -> Vec<u8> {
        Message::to(self).finish(code)
    }

    fn read_sections(&mut self, mut rest: &[u8]) -> Option<Code> {
        let [1, answers, authorities, more] = [(); 4].map(|()| u32::from(rest.get_u16())) else {
            return None;
        };
        let start = rest;
        while let length @ 1.. = usize::from(rest.try_get_u8().ok()?) {
            let label = rest.split_off(..length)?;
            // This also rejects compression pointers: the first name has nothing to point to.
            if length > MAX_LABEL_BYTES || start.len() - rest.len() >= MAX_NAME_BYTES {
                return None;
            }
            self.labels.push(String::from_utf8_lossy(label).to_ascii_lowercase());
        }
        self.kind = rest.try_get_u16().ok()?;
        let class = rest.try_get_u16().ok()?;
        self.section = start[..start.len() - rest.len()].to_vec();
        for _ in 0..answers + authorities + more {
            skip_name(&mut rest)?;
            let mut fixed = rest.split_off(..10)?;
            let (kind, offered, ttl) = (fixed.get_u16(), fixed.get_u16(), fixed.get_u32());
            rest.split_off(..usize::from(fixed.get_u16()))?;
            if kind == OPT {
                if std::mem::replace(&mut self.has_edns, true) {
                    return None;
                }
                if ttl.to_be_bytes()[1] != 0 {
                    return Some(Code::BadVersion);
                }
                self.max_bytes = usize::from(offered).clamp(PLAIN_BYTES, MAX_DATAGRAM_BYTES);
            }
        }
        let is_served = matches!(class, INTERNET | ANY) && !matches!(self.kind, IXFR | AXFR);
        Some(if is_served { Code::NoError } else { Code::Refused })
    }
}

fn skip_name(rest: &mut &[u8]) -> Option<()> {
    loop {
        match rest.try_get_u8().ok()? {
            0 => return Some(()),
            0xc0.. => return rest.try_get_u8().ok().map(drop),
            length => rest.split_off(..usize::from(length))?,
        };
    }
}

/// A record without its owner.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct RecordData {
    pub kind: u16,
    pub bytes: Vec<u8>,
}

impl RecordData {
    pub(super) fn address(address: IpAddr) -> RecordData {
        match address {
            IpAddr::V4(address) => RecordData { kind: A, bytes: address.octets().into() },
            IpAddr::V6(address) => RecordData { kind: AAAA, bytes: address.octets().into() },
        }
    }
}

/// Encodes a name in wire format; `None` if it is invalid.
pub(super) fn encoded(name: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(name.len() + 2);
    for label in name.strip_suffix('.').unwrap_or(name).split('.') {
        bytes.push((1..=MAX_LABEL_BYTES).contains(&label.len()).then_some(label.len() as u8)?);
        bytes.put_slice(label.as_bytes());
    }
    bytes.push(0);
    (bytes.len() <= MAX_NAME_BYTES).then_some(bytes)
}

/// Sections must be filled in this order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Section {
    Answer,
    Authority,
    Additional,
}

/// Builds a response that never exceeds the size that the client accepts.
#[derive(Debug)]
pub(super) struct Message<'a> {
    question: &'a Question,
    bytes: Vec<u8>,
    counts: [u16; 3],
    /// Kept free for the addresses of SRV targets, which are added after all answers.
    reserved_bytes: usize,
    is_truncated: bool,
}

impl<'a> Message<'a> {
    pub(super) fn to(question: &'a Question) -> Self {
        let bytes = [&[0; HEADER_BYTES][..], &question.section].concat();
        Message { question, bytes, counts: [0; 3], reserved_bytes: 0, is_truncated: false }
    }

    /// False if it does not fit.
    pub(super) fn add(
        &mut self,
        section: Section,
        owner: &[u8],
        ttl: u32,
        data: &RecordData,
    ) -> bool {
        let reserved = if section == Section::Answer { self.reserved_bytes } else { 0 };
        if !self.has_room(owner.len() + FIXED_BYTES + data.bytes.len() + reserved) {
            self.is_truncated |= section == Section::Answer;
            return false;
        }
        self.put(section, owner, INTERNET, ttl, data);
        true
    }

    /// Answers with an SRV record, if there is also room for an address of its target of so many
    /// bytes. Returns the shortest form of the target's name, to be the owner of that address.
    pub(super) fn add_service(
        &mut self,
        ttl: u32,
        data: &RecordData,
        address_bytes: Option<usize>,
    ) -> Option<Vec<u8>> {
        let offset = self.bytes.len() + QNAME_POINTER.len() + FIXED_BYTES + SRV_NUMBERS_BYTES;
        let target = match u16::try_from(offset) {
            Ok(offset) if offset & POINTER == 0 => (offset | POINTER).to_be_bytes().into(),
            _ => data.bytes[SRV_NUMBERS_BYTES..].to_vec(),
        };
        self.reserved_bytes += address_bytes.map_or(0, |bytes| target.len() + FIXED_BYTES + bytes);
        self.add(Section::Answer, QNAME_POINTER, ttl, data).then_some(target)
    }

    fn has_room(&self, bytes: usize) -> bool {
        let options = if self.question.has_edns { OPT_BYTES } else { 0 };
        self.bytes.len() + bytes + options <= self.question.max_bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.counts == [0; 3] && !self.is_truncated
    }

    pub(super) fn finish(mut self, code: Code) -> Vec<u8> {
        let question = self.question;
        if question.has_edns {
            let options = RecordData { kind: OPT, bytes: Vec::new() };
            self.put(Section::Additional, &[0], EDNS_BYTES, (code as u32 >> 4) << 24, &options);
        }
        let mut flags = IS_RESPONSE | question.flags & (OPCODE | RECURSION) | code as u16 & 0xf;
        if matches!(code, Code::NoError | Code::NoSuchName) {
            flags |= AUTHORITATIVE;
        }
        // Any of the addresses will do, and HAProxy discards them all if the response is marked.
        if self.is_truncated && (self.counts[0] == 0 || !matches!(question.kind, A | AAAA)) {
            flags |= TRUNCATED;
        }
        let mut header = &mut self.bytes[..HEADER_BYTES];
        let first = [question.id, flags, (!question.section.is_empty()).into()];
        first.into_iter().chain(self.counts).for_each(|field| header.put_u16(field));
        self.bytes
    }

    fn put(&mut self, section: Section, owner: &[u8], class: u16, ttl: u32, data: &RecordData) {
        self.counts[section as usize] += 1;
        self.bytes.put_slice(owner);
        self.bytes.put_u16(data.kind);
        self.bytes.put_u16(class);
        self.bytes.put_u32(ttl);
        self.bytes.put_u16(data.bytes.len() as u16);
        self.bytes.put_slice(&data.bytes);
    }
}

/// A pointer to the name in the question.
pub(super) const QNAME_POINTER: &[u8] = &[0xc0, HEADER_BYTES as u8];

pub(super) const A: u16 = 1;
pub(super) const NS: u16 = 2;
pub(super) const CNAME: u16 = 5;
pub(super) const SOA: u16 = 6;
pub(super) const PTR: u16 = 12;
pub(super) const TXT: u16 = 16;
pub(super) const AAAA: u16 = 28;
pub(super) const SRV: u16 = 33;
const OPT: u16 = 41;
const IXFR: u16 = 251;
const AXFR: u16 = 252;
pub(super) const ANY: u16 = 255;
const INTERNET: u16 = 1;

const IS_RESPONSE: u16 = 0x8000;
const OPCODE: u16 = 0x7800;
const AUTHORITATIVE: u16 = 0x0400;
const TRUNCATED: u16 = 0x0200;
const RECURSION: u16 = 0x0100;

const HEADER_BYTES: usize = 12;
const OPT_BYTES: usize = 11;
/// The type, class, TTL and length of a record.
const FIXED_BYTES: usize = 10;
/// The priority, weight and port before the target of an SRV record.
const SRV_NUMBERS_BYTES: usize = 6;
/// The bits that mark a compression pointer; the others are its offset.
const POINTER: u16 = 0xc000;
const MAX_LABEL_BYTES: usize = 63;
const MAX_NAME_BYTES: usize = 255;
/// The maximum UDP payload without EDNS.
const PLAIN_BYTES: usize = 512;
/// The largest payload of UDP over IPv4. With EDNS, a response fills what its resolver offers.
const MAX_DATAGRAM_BYTES: usize = 65_507;
/// The payload size that this server advertises, which avoids IP fragmentation.
const EDNS_BYTES: u16 = 1232;
