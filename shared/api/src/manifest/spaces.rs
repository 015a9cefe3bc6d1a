//! Spaces that come with text copied from web pages, and that TOML and YAML do not take for spaces.

/// Names the first of them outside of quotes and comments. For a text that cannot be parsed.
pub fn odd_space(text: &str) -> Option<String> {
    let is_odd = |sign: &char| (sign.is_whitespace() && !sign.is_ascii()) || *sign == '\u{200b}';
    (1..).zip(text.lines()).find_map(|(number, line)| {
        let unquoted = line.split(['"', '\'']).step_by(2).flat_map(str::chars);
        let code = u32::from(unquoted.take_while(|sign| *sign != '#').find(is_odd)?);
        Some(format!("line {number} has a no-break or other special space (U+{code:04X}); type a plain space instead"))
    })
}
