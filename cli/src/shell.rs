//! Builds command lines for the shell of a servo.

/// One argument is a shell command line; several are a program and its arguments, quoted for the shell where necessary.
pub(crate) fn shell_command(arguments: &[String]) -> String {
    match arguments {
        [line] => line.clone(),
        many => pontoon_kit::shell::line(many),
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
        assert_eq!(command(&["echo", "it's", "a b", "$HOME", ""]), r#"echo "it's" 'a b' '$HOME' ''"#);
    }
}
