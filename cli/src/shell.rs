//! Builds command lines for the shell of a servo.

/// One argument is a shell command line; several are a program and its arguments, quoted for the shell where necessary.
pub(crate) fn shell_command(arguments: &[String]) -> String {
    match arguments {
        [line] => line.clone(),
        many => many.iter().map(|argument| quoted(argument)).collect::<Vec<_>>().join(" "),
    }
}

/// Quotes an argument for a shell, if necessary.
pub(crate) fn quoted(argument: &str) -> String {
    let plain = |c: u8| c.is_ascii_alphanumeric() || b"-_./:=@%+,".contains(&c);
    if !argument.is_empty() && argument.bytes().all(plain) {
        argument.to_owned()
    } else {
        format!("'{}'", argument.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_reach_the_program_as_they_were_typed() {
        let command =
            |arguments: &[&str]| shell_command(&arguments.iter().map(|a| (*a).to_owned()).collect::<Vec<_>>());
        assert_eq!(command(&["ls | wc -l"]), "ls | wc -l");
        assert_eq!(command(&["python", "manage.py", "--no-input"]), "python manage.py --no-input");
        assert_eq!(command(&["echo", "it's", "a b", "$HOME", ""]), r"echo 'it'\''s' 'a b' '$HOME' ''");
    }
}
