//! Fuzzes every kind of packet. What decodes must decode to the same value after it is encoded again.

use std::collections::BTreeMap;
use std::fmt::Debug;

use synod_fuzz::Target;

use crate::*;

#[test]
fn fuzz() {
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds: seeds(),
        dictionary: vec![
            b"\xfb",
            b"\xfc\x01\0",
            b"\xfd\xff\xff\xff",
            b"\xfe",
            b"\x08\x80",
            b"\x06\0",
            b"#",
        ],
        max_input_bytes: 70_000,
        quick_count: 30_000,
    };
    target.run(&|input| format!("{:?} {:?}", check_packets(input), check_values(input)));
}

fn seeds() -> Vec<Vec<u8>> {
    let (capabilities, plugin) = (capability::COMMON, String::from("caching_sha2_password"));
    let login =
        Login { capabilities, user: "zoë".into(), auth_response: vec![7; 20], ..Login::default() };
    let mut seeds = vec![
        Greeting { version: "8.0.1".into(), capabilities, plugin, ..Greeting::default() }.encode(),
        [&login.encode()[..], b"\x13\x01a\x01b\x0c_client_name\x01c"].concat(),
        b"root\0\x02pwapp\0\x2d\0mysql_native_password\0".to_vec(),
        Column { table: "users".into(), name: "id".into(), ..Column::default() }.encode(),
        OkPacket {
            affected_rows: 300,
            insert_id: 1 << 40,
            info: "Rows".into(),
            ..OkPacket::default()
        }
        .encode(),
        OkPacket::default().encode_eof().to_vec(),
        PrepareOk::default().encode(),
        SqlError::malformed().encode(),
    ];
    for kinds in [&[8_u8][..], &[253, 3], &[1, 2, 3, 4, 5, 8, 12, 246, 252]] {
        let parameters = Vec::from_iter(kinds.iter().map(|&kind| {
            let declared = ParameterType { kind: ColumnType(kind), is_unsigned: kind == 8 };
            let value = &b"12345678"[..declared.kind.fixed_size().unwrap_or(7)];
            Parameter { declared, value: (kind != 3).then_some(value) }
        }));
        let cells = Vec::from_iter(parameters.iter().map(|one| one.value));
        let rows = [Format::Text, Format::Binary].map(|one| one.join(&columns(kinds), &cells));
        for payload in rows.into_iter().chain([Execute::encode(1, &parameters)]) {
            seeds.push([&[kinds.len() as u8][..], kinds, &payload[..]].concat());
        }
    }
    seeds
}

fn check_packets(input: &[u8]) -> [bool; 7] {
    // These two fields do not survive `Login::encode`.
    let encodable = |login| Login { capabilities: capability::COMMON, client_name: None, ..login };
    let error = |bytes: &[u8]| SqlError::check(bytes).err().ok_or_else(SqlError::malformed);
    [
        round_trip(input, Greeting::decode, Greeting::encode),
        round_trip(input, |bytes| Login::decode(bytes).map(encodable), Login::encode),
        round_trip(input, Column::decode, Column::encode),
        round_trip(input, OkPacket::decode, OkPacket::encode),
        round_trip(input, PrepareOk::decode, PrepareOk::encode),
        round_trip(input, error, SqlError::encode),
        Login::default().change_user(input).is_ok(),
    ]
}

fn round_trip<T: PartialEq + Debug>(
    input: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, SqlError>,
    encode: fn(&T) -> Vec<u8>,
) -> bool {
    let Ok(value) = decode(input) else { return false };
    assert_eq!(decode(&encode(&value)), Ok(value));
    true
}

/// The input is a string of column types, followed by a row or by `COM_STMT_EXECUTE`.
fn check_values(input: &[u8]) -> Option<(usize, [bool; 2], [bool; 2])> {
    let mut reader = Reader(input);
    let (columns, payload) = (columns(reader.bytes().ok()?), reader.0);
    let rows = [Format::Text, Format::Binary].map(|format| {
        let Ok(cells) = format.split(&columns, payload) else { return false };
        assert_eq!(format.split(&columns, &format.join(&columns, &cells)).unwrap(), cells);
        true
    });
    let (count, none) = (columns.len(), BTreeMap::new());
    let executions = [BTreeMap::new(), BTreeMap::from([(0, vec![1; 300])])].map(|long_data| {
        let earlier =
            columns.iter().map(|one| ParameterType { kind: one.kind, is_unsigned: false });
        let Ok(parameters) =
            Execute::parameters(payload, count, &mut earlier.collect(), &long_data)
        else {
            return false;
        };
        for Parameter { declared, value } in &parameters {
            let number = declared.kind.binary_integer(value.unwrap_or_default(), true);
            assert!(number.is_none_or(|number| number >= 0));
        }
        let encoded = Execute::encode(1, &parameters);
        assert_eq!(Execute::parameters(&encoded, count, &mut vec![], &none).unwrap(), parameters);
        true
    });
    Some((count.min(17), rows, executions))
}

fn columns(kinds: &[u8]) -> Vec<Column> {
    kinds.iter().map(|kind| Column { kind: ColumnType(*kind), ..Column::default() }).collect()
}
