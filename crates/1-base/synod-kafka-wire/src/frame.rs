//! The headers of requests and responses. The four bytes of length before them belong to the transport.

use bytes::Bytes;

use crate::messages::{ApiVersionsRequest, ProduceRequest};
use crate::{Api, Field, MalformedMessage, Reader, Request, Writer};

/// The start of every request.
#[derive(Clone, Debug)]
pub struct RequestHeader {
    pub api_key: i16,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: String,
}

impl RequestHeader {
    /// Returns the header and the rest of the request.
    pub fn decode(request: Bytes) -> Result<(Self, Bytes), MalformedMessage> {
        let mut input = Reader::new(request, 0, false);
        let header = RequestHeader {
            api_key: Field::read(&mut input)?,
            version: Field::read(&mut input)?,
            correlation_id: Field::read(&mut input)?,
            client_id: Field::read(&mut input)?,
        };
        Ok((header, input.input))
    }

    /// Decodes the rest that [`RequestHeader::decode`] returned.
    pub fn decode_body<R: Request>(&self, rest: Bytes) -> Result<R, MalformedMessage> {
        let mut input = R::API.reader(rest, self.version);
        input.skip_tagged_fields()?;
        R::read(&mut input)
    }

    /// Decodes a produce request of which only the start was kept. It fails unless all partitions are there.
    pub fn decode_produce_start(&self, rest: Bytes) -> Result<ProduceRequest, MalformedMessage> {
        let mut input = ProduceRequest::API.reader(rest, self.version);
        input.is_cut_short = true;
        input.skip_tagged_fields()?;
        Field::read(&mut input)
    }

    /// The parts of the response to this request.
    pub fn encode_response<R: Request>(&self, response: &R::Response) -> Vec<Bytes> {
        let mut out = Writer::new(self.version, R::API.is_flexible(self.version));
        out.has_topic_ids = R::API.has_topic_ids(self.version);
        self.correlation_id.write(&mut out);
        if has_tagged_response_header(R::API) {
            out.end_struct();
        }
        response.write(&mut out);
        out.into_chunks()
    }
}

/// A request with its header.
pub fn encode_request<R: Request>(request: &R, version: i16, correlation_id: i32) -> Bytes {
    let mut out = Writer::new(version, false);
    R::API.key.write(&mut out);
    version.write(&mut out);
    correlation_id.write(&mut out);
    "synod".to_owned().write(&mut out);
    out.is_flexible = R::API.is_flexible(version);
    out.has_topic_ids = R::API.has_topic_ids(version);
    out.end_struct();
    request.write(&mut out);
    out.into_bytes()
}

/// Decodes a response with its header.
pub fn decode_response<R: Request>(
    response: Bytes,
    version: i16,
) -> Result<R::Response, MalformedMessage> {
    let mut input = R::API.reader(response, version);
    let _correlation_id = i32::read(&mut input)?;
    if has_tagged_response_header(R::API) {
        input.skip_tagged_fields()?;
    }
    Field::read(&mut input)
}

/// A client must be able to read the response to ApiVersions without knowing its version.
fn has_tagged_response_header(api: Api) -> bool {
    api.key != ApiVersionsRequest::API.key
}
