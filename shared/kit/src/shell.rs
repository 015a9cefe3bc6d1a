//! Command lines for a POSIX shell.

/// Quotes an argument for a shell, if necessary.
pub fn quoted(argument: &str) -> String {
    let plain = |c: u8| c.is_ascii_alphanumeric() || b"-_./:=@%+,".contains(&c);
    if !argument.is_empty() && argument.bytes().all(plain) {
        argument.to_owned()
    } else {
        format!("'{}'", argument.replace('\'', r"'\''"))
    }
}

/// The line that runs a program with its arguments.
pub fn line(words: &[String]) -> String {
    words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
}
