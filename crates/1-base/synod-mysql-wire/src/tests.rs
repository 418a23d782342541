//! Round trips, and truncated input. The tests of the binary check the same code against real programs.

mod fuzz;

use std::collections::BTreeMap;

use crate::*;

#[test]
fn integers_survive_at_every_size_boundary() {
    for value in [0, 250, 251, 0xffff, 0x1_0000, 0xff_ffff, 0x100_0000, u64::MAX] {
        let mut out = Vec::new();
        put_integer(&mut out, value);
        assert_eq!(Reader(&out).integer(), Ok(value));
        assert!(Reader(&out[..out.len() - 1]).integer().is_err());
    }
    assert_eq!(ColumnType::SHORT.binary_integer(&[0xfe, 0xff], false), Some(-2));
    assert_eq!(ColumnType::SHORT.binary_integer(&[0xfe, 0xff], true), Some(65534));
}

#[test]
fn rows_and_parameters_survive_and_are_rejected_when_truncated() {
    let (mut random, bytes, no_long_data) =
        (fastrand::Rng::with_seed(synod_features::seed(1)), [0xfb; 300], BTreeMap::new());
    for count in 1..40 {
        let parameter = |_| {
            let kind = ColumnType(random.choice([1, 2, 3, 5, 8, 12, 246, 253]).unwrap());
            let size = kind.fixed_size().unwrap_or_else(|| random.usize(..300));
            let declared = ParameterType { kind, is_unsigned: random.bool() };
            Parameter { declared, value: random.bool().then_some(&bytes[..size]) }
        };
        let parameters = Vec::from_iter((0..count).map(parameter));
        let request = Execute::encode(7, &parameters);
        let decode =
            |size| Execute::parameters(&request[..size], count, &mut vec![], &no_long_data);
        assert_eq!(decode(request.len()).unwrap(), parameters);
        assert!((0..request.len()).all(|size| decode(size).is_err()));

        let cell = |one: &Parameter| Column { kind: one.declared.kind, ..Column::default() };
        let (columns, cells): (Vec<_>, Vec<_>) =
            parameters.iter().map(|one| (cell(one), one.value)).unzip();
        for format in [Format::Text, Format::Binary] {
            let row = format.join(&columns, &cells);
            assert_eq!(format.split(&columns, &row).unwrap(), cells);
            assert!((0..row.len()).all(|size| format.split(&columns, &row[..size]).is_err()));
        }
    }
}

#[test]
fn a_binary_row_has_its_null_bits_after_two_unused_ones() {
    let columns = vec![Column { kind: ColumnType::TINY, ..Column::default() }; 2];
    assert_eq!(Format::Binary.join(&columns, &[None, Some(&[9])]), [0, 0b100, 9]);
}

#[test]
fn the_handshake_and_errors_survive() {
    let (capabilities, plugin) = (capability::COMMON, String::from("caching_sha2_password"));
    let greeting = Greeting { nonce: [7; 20], capabilities, plugin, ..Greeting::default() };
    assert_eq!(Greeting::decode(&greeting.encode()), Ok(greeting));
    let login =
        Login { capabilities, user: "zoë".into(), database: "app".into(), ..Login::default() };
    assert_eq!(Login::decode(&login.encode()), Ok(login));
    let error = SqlError::refused("it joins across shards");
    assert_eq!(SqlError::check(&error.encode()), Err(error));
}
