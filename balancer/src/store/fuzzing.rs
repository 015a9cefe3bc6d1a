use pontoon_model::SiteName;
use serde::ser::SerializeTuple;
use serde::{Serialize, Serializer};

use super::*;

/// Serialized as they are, without a length.
struct Raw<'a>(&'a [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tuple = serializer.serialize_tuple(self.0.len())?;
        self.0.iter().try_for_each(|byte| tuple.serialize_element(byte))?;
        tuple.end()
    }
}

/// Reads `bytes` as a whole file, and then as the only row of an otherwise valid file, so that no checksum protects the
/// row's parser.
pub(crate) fn read(bytes: &[u8]) {
    let row =
        |header: Vec<u8>, kind| wire::seal_after(header, kind, 1, &Raw(bytes)).expect("a row that is short enough");
    let (version, one) = (RouteVersion(1), 1);
    let routes = wire::encode(&Header { version, routes: one }).expect("a header");
    let entries = wire::encode(&EdgeHeader { version, entries: one }).expect("a header");
    // Sealed rows cannot be forged, so any key will do.
    let key = SealKey::generate();
    let table = Table::new(SiteName::new("here").expect("a name"));
    for file in [bytes.to_vec(), row(routes, RouteRow::KIND)] {
        if let Ok(stored) = Stored::read(file) {
            assert_eq!(stored.routes().count() as u64, stored.len());
            // The table may refuse it.
            let _ = table.replace_table(stored.version(), stored.routes());
        }
    }
    for file in [bytes.to_vec(), row(entries, EntryRow::KIND)] {
        if let Ok(edge) = decode_edge(&file, &key) {
            let again = encode_edge(&edge, &key).and_then(|file| decode_edge(&file, &key));
            assert_eq!(again.as_ref(), Ok(&edge));
            let _ = table.apply_edge(&edge);
        }
    }
}
