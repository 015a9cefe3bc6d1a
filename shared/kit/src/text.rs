//! Text as editors save it: UTF-8, with or without a byte-order mark, or UTF-16 with one, as on Windows.

use std::borrow::Cow;
use std::io;

/// Decodes text, and says where it is invalid.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    match unicode(bytes) {
        Unicode::Wide(units) => String::from_utf16(&units).map_err(|_| invalid("it is not valid UTF-16")),
        Unicode::Bytes(text) => std::str::from_utf8(text).map(str::to_owned).map_err(|error| {
            let line = 1 + text[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
            invalid(&format!("it is not valid UTF-8 at line {line}; save it as UTF-8"))
        }),
    }
}

/// Decodes text; what is invalid becomes U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    match unicode(bytes) {
        Unicode::Wide(units) => Cow::Owned(String::from_utf16_lossy(&units)),
        Unicode::Bytes(text) => String::from_utf8_lossy(text),
    }
}

/// Without the byte-order mark.
enum Unicode<'a> {
    Bytes(&'a [u8]),
    Wide(Vec<u16>),
}

fn unicode(bytes: &[u8]) -> Unicode<'_> {
    let wide = |text: &[u8], unit: fn([u8; 2]) -> u16| {
        Unicode::Wide(text.chunks(2).map(|pair| unit([pair[0], pair.get(1).copied().unwrap_or_default()])).collect())
    };
    match bytes {
        [0xff, 0xfe, text @ ..] => wide(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => wide(text, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] => Unicode::Bytes(text),
        text => Unicode::Bytes(text),
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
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
