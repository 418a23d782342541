//! Addresses, framing, combined checksums and XML.

use super::*;
use crate::multipart::StoredPart;
use crate::xml::{Document, Element};

#[test]
fn a_bucket_in_the_host_name_is_used_only_below_a_known_domain() {
    let path = |host| {
        let request = parse(&format!("PUT /a/k\nhost: {host}")).unwrap().unwrap();
        request.unknown_host.is_none().then(|| request.path())
    };
    assert_eq!(path("minio.apps.svc.cluster.local:9000").as_deref(), Some("a/k"));
    for host in ["127.0.0.1:9000", "[::1]:1", "synod", "S3.own.test.", "own.test", "n.test:9000"] {
        assert_eq!(path(host).as_deref(), Some("a/k"), "{host}");
    }
    for host in ["b.c.s3.own.test:9000", "B.C.own.test"] {
        assert_eq!(path(host).as_deref(), Some("b.c/a/k"), "{host}");
    }
    for host in [
        "b.other.test",
        "b.localhost",
        "b.synod",
        "b.127.0.0.1",
        "b.n.test",
        "notown.test",
        ".own.test",
    ] {
        assert_eq!(path(host), None, "{host}");
    }
}

#[test]
fn only_known_parameters_select_an_operation_and_minios_extensions_are_not_ignored() {
    use Operation::*;
    let refused = Err(Code::NotImplemented);
    for (head, expected) in [
        ("GET /b/k?1700000000&t=&t=1&download&location=paris&session=1", Ok(GetObject)),
        ("PUT /b/k?response-content-type=a&Content-Disposition=b&new", Ok(PutObject)),
        ("DELETE /b/k?t=1&tagging", Ok(DeleteObjectTagging)),
        ("GET /b/k?attributes=1", refused),
        ("PUT /b/k?retention=1", refused),
        ("PUT /b/k?policy", refused),
        ("PUT /b/k?partNumber=1", refused),
        ("DELETE /b?metadataTable", refused),
        ("GET /b?events=s3:ObjectCreated:*&prefix=", refused),
        ("GET /?events=s3:ObjectCreated:*", refused),
        ("GET /b/k?lambdaArn=a", refused),
        ("PUT /b/k\nx-amz-meta-snowball-auto-extract: true", refused),
        ("PUT /b/k\nx-minio-source-mtime: 2020-01-01T00:00:00Z", refused),
        ("GET /b/a.zip/k\nx-minio-extract: true", refused),
        ("GET /b?prefix=a.zip/\nx-minio-extract: true", refused),
        ("GET /b/a.zip\nx-minio-extract: true", Ok(GetObject)),
        ("DELETE /b/k\nx-minio-force-delete: true", refused),
        ("DELETE /b\nx-minio-force-delete: true", Ok(DeleteBucket)),
        ("PUT /minio/admin/v3/add-user?accessKey=a", refused),
        ("PUT /minio/admin/notes", Ok(PutObject)),
        ("GET //k", Err(Code::InvalidBucketName)),
    ] {
        let found = Operation::of(&parse(head).unwrap().unwrap());
        assert_eq!(found.map_err(|error| error.code), expected, "{head}");
    }
}

#[test]
fn framing_may_be_split_anywhere_but_not_cut_or_changed() {
    let (request, body) = (parse(FRAMED_HEAD).unwrap().unwrap(), FRAMED_BODY.as_bytes());
    for at in 1..body.len() - 2 {
        assert_eq!(receive(&request, body, at).unwrap(), b"123456789");
        assert!(receive(&request, &body[..at], 7).is_err(), "cut at {at}");
        let changed = [&body[..at], b"#", &body[at + 1..]].concat();
        assert!(receive(&request, &changed, 7).is_err(), "changed at {at}");
    }
}

#[test]
fn the_crcs_of_parts_combine_to_the_standard_check_values() {
    for (name, expected) in
        [("CRC32", "y/Q5Jg=="), ("CRC32C", "4waSgw=="), ("CRC64NVME", "rosUhgp5mIg=")]
    {
        let head = format!(
            "POST /b/k\nx-amz-checksum-algorithm: {name}\nx-amz-checksum-type: FULL_OBJECT"
        );
        let request = parse(&head).unwrap().unwrap();
        let upload = multipart::checksum_properties(&request).unwrap();
        let parts = ["1234", "56789", ""].map(|data| {
            let mut verifier = Verifier::for_copy(multipart::algorithm_of(&upload));
            verifier.update(&Piece::Data(data.into())).unwrap();
            StoredPart {
                number: 1,
                size_bytes: data.len() as u64,
                digests: verifier.finish().unwrap(),
            }
        });
        let whole = multipart::digests(&request, &upload, &parts.each_ref()).unwrap();
        assert_eq!(whole.checksum.unwrap().value, expected);
    }
}

#[test]
fn text_survives_xml_and_unusual_documents_are_refused() {
    let (mut xml, key) = (Document::new("A"), " <a> &amp; \"é\"\r\n ");
    xml.text("Key", key);
    assert_eq!(Element::parse(xml.finish().as_bytes(), "A").unwrap().text_of("Key"), Some(key));
    let (deep, wide) =
        ("<A>".repeat(9) + &"</A>".repeat(9), format!("<A>{}</A>", "<b/>".repeat(100_000)));
    for bad in ["", "<A><A/>", "<B/>", "<A/><A/>", "<A>&x;</A>", "<!DOCTYPE A><A/>", &deep, &wide] {
        assert_eq!(Element::parse(bad.as_bytes(), "A").unwrap_err().code, Code::MalformedXML);
    }
}
