use serde::Deserialize;

use super::*;
use crate::{BalancerName, RouteTable, RouteVersion, wire};

fn table() -> RouteTable {
    RouteTable { version: RouteVersion(7), routes: Vec::new() }
}

#[test]
fn a_value_reads_back() {
    assert_eq!(decode::<RouteTable>(&encode(&table()).unwrap()), Ok(table()));
}

#[test]
fn golden_bytes_of_an_envelope() {
    let bytes = encode(&table()).unwrap();
    assert_eq!(bytes[..9], [0xB7, 10, 0, 1, 0, 16, 0, 0, 0]);
    assert_eq!(bytes[13..], [7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
}

#[test]
fn every_flipped_bit_is_found() {
    let good = encode(&table()).unwrap();
    for at in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[at / 8] ^= 1 << (at % 8);
        assert!(decode::<RouteTable>(&bad).is_err(), "bit {at}");
    }
}

#[test]
fn every_cut_is_found() {
    let good = encode(&table()).unwrap();
    for len in 0..good.len() {
        assert!(decode::<RouteTable>(&good[..len]).is_err(), "cut to {len}");
    }
}

#[test]
fn a_newer_version_is_named_and_not_guessed() {
    let bytes = seal(10, 2, &table()).unwrap();
    assert_eq!(decode::<RouteTable>(&bytes), Err(WireError::TooNew { kind: 10, version: 2 }));
}

#[test]
fn hostile_lengths_do_not_allocate() {
    // A string whose declared length is a tebibyte, three bytes of body.
    let mut payload = (1u64 << 40).to_le_bytes().to_vec();
    payload.extend(b"abc");
    assert!(payload::read_bincode::<String>(&payload).is_err());
}

#[test]
fn a_value_above_the_limit_is_refused_in_every_format() {
    let large = Row { name: "a".repeat(MAX_PAYLOAD), ..Row::default() };
    for encoded in [encode(&large), encode_at(&large, 4), encode_at(&large, 5)] {
        assert!(matches!(encoded, Err(WireError::TooLarge { .. })));
    }
}

#[test]
fn a_stored_name_is_checked_when_read() {
    let bytes = seal(0, 1, &"Not A Name".to_owned()).unwrap();
    let (envelope, _) = Envelope::read(&bytes).unwrap();
    assert!(payload::read_bincode::<BalancerName>(envelope.payload).is_err());
}

/// A row as level 1 knew it.
#[derive(Serialize)]
struct FirstLayout {
    name: &'static str,
    inner: u8,
}

#[wire(kind = 99, level = 1)]
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Row {
    name: String,
    #[since(3)]
    #[legacy_json]
    tags: Vec<String>,
    inner: Inner,
    #[since(5)]
    note: Option<String>,
}

#[wire]
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Inner {
    #[since(5)]
    weight: u32,
    size: u8,
}

fn row() -> Row {
    Row { name: "a".into(), tags: vec!["t".into()], inner: Inner { weight: 2, size: 7 }, note: Some("n".into()) }
}

fn row_of_level_4() -> Row {
    Row { inner: Inner { weight: 0, size: 7 }, note: None, ..row() }
}

fn opened(bytes: &[u8]) -> (u16, String) {
    let (envelope, _) = Envelope::read(bytes).unwrap();
    (envelope.version, String::from_utf8_lossy(envelope.payload).into_owned())
}

#[test]
fn added_fields_leave_older_layouts_as_they_were() {
    let first = seal(99, 1, &FirstLayout { name: "a", inner: 7 }).unwrap();
    assert_eq!(encode_at(&row(), 2).unwrap(), first);
    assert_eq!(decode(&first), Ok(Row { tags: Vec::new(), ..row_of_level_4() }));
    let second = seal(99, 2, &("a", r#"["t"]"#, 7_u8)).unwrap();
    assert_eq!(encode_at(&row(), 4).unwrap(), second);
    assert_eq!(decode(&second), Ok(row_of_level_4()));
}

#[test]
fn from_level_5_on_the_payload_is_json_without_the_added_fields_that_are_not_set() {
    let json = r#"{"name":"a","tags":["t"],"inner":{"weight":2,"size":7},"note":"n"}"#;
    assert_eq!(opened(&encode_at(&row(), 5).unwrap()), (5, json.to_owned()));
    let plain = encode_at(&row_of_level_4(), NEWEST_LEVEL).unwrap();
    assert_eq!(opened(&plain), (5, r#"{"name":"a","tags":["t"],"inner":{"size":7}}"#.to_owned()));
    assert_eq!(decode(&plain), Ok(row_of_level_4()));
}

#[test]
fn a_value_needs_the_level_of_its_newest_field_that_is_set_at_any_depth() {
    assert_eq!(level_of(&Row::default()), 1);
    assert_eq!(level_of(&row_of_level_4()), 3);
    assert_eq!(level_of(&Row { note: None, ..row() }), 5);
    assert_eq!(downgrade(row(), 4), Ok(row_of_level_4()));
    assert_eq!(downgrade(row(), 5), Ok(row()));
}

#[test]
fn encode_loses_nothing_and_uses_json_only_where_it_must() {
    for (row, version) in [(Row::default(), 2), (row_of_level_4(), 2), (row(), 5)] {
        let bytes = encode(&row).unwrap();
        assert_eq!((opened(&bytes).0, decode(&bytes)), (version, Ok(row)));
    }
}

#[test]
fn a_payload_of_a_later_level_or_an_unknown_layout_is_refused() {
    for version in [0, 3, 4, NEWEST_LEVEL as u16 + 1] {
        let mut bytes = encode(&row()).unwrap();
        envelope::write_header(&mut bytes, 99, version).unwrap();
        assert_eq!(decode::<Row>(&bytes), Err(WireError::TooNew { kind: 99, version }));
    }
}

#[test]
fn encoding_for_an_old_reader_does_not_affect_other_uses_of_serde() {
    encode_at(&row(), 1).unwrap();
    assert_eq!(serde_json::from_str::<Row>(&serde_json::to_string(&row()).unwrap()).unwrap(), row());
}

#[test]
fn a_value_over_the_limit_is_refused_in_both_formats() {
    let large = Row { name: "x".repeat(MAX_PAYLOAD + 1), ..Row::default() };
    assert!(matches!(encode(&large), Err(WireError::TooLarge { .. })));
    assert!(matches!(encode_at(&large, 5), Err(WireError::TooLarge { .. })));
}
