//! Text as editors save it: UTF-8, with or without a byte-order mark, or UTF-16 with one, as on Windows.

use std::borrow::Cow;
use std::io;

use encoding_rs::UTF_8;

/// Decodes text, and says where it is invalid.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, encoding, is_invalid) = UTF_8.decode(bytes);
    if !is_invalid {
        return Ok(text.into_owned());
    }
    let line = 1 + text.chars().take_while(|c| *c != char::REPLACEMENT_CHARACTER).filter(|c| *c == '\n').count();
    let why = format!("it is not valid {} at line {line}; save it as UTF-8", encoding.name());
    Err(io::Error::new(io::ErrorKind::InvalidData, why))
}

/// Decodes text; what is invalid becomes U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_as_editors_save_it() {
        let text = "name = \"ü\"\r\n";
        let wide = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let little = [vec![0xff, 0xfe], wide(u16::to_le_bytes)].concat();
        let big = [vec![0xfe, 0xff], wide(u16::to_be_bytes)].concat();
        for bytes in [text.as_bytes().to_vec(), [b"\xef\xbb\xbf", text.as_bytes()].concat(), little, big] {
            assert_eq!(decode(&bytes).unwrap(), text);
            assert_eq!(decode_lossy(&bytes), text);
        }
        assert_eq!(decode(b"a\n\xfc").unwrap_err().to_string(), "it is not valid UTF-8 at line 2; save it as UTF-8");
        assert_eq!(decode_lossy(b"a\n\xfc"), "a\n\u{fffd}");
    }
}
