//! Finds the calls of `pontoon` in a line of shell.

use std::mem::take;

/// The arguments of each call. `on|off` in a synopsis gives one call for each alternative.
pub(super) fn calls(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    split(line, &mut commands);
    commands.iter().filter_map(|words| arguments(words)).flat_map(alternatives).collect()
}

/// Adds the simple commands of `text` to `commands`. Returns what follows the `)` that ends a substitution.
fn split<'a>(mut text: &'a str, commands: &mut Vec<Vec<String>>) -> &'a str {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    // The next word is the file of a redirection.
    let mut is_redirected = false;
    loop {
        let mut chars = text.chars();
        let next = chars.next();
        text = chars.as_str();
        match (next, quote) {
            (Some('$'), None | Some('"')) if text.starts_with('(') => {
                text = split(&text[1..], commands);
                word.get_or_insert_default().push_str("$OUTPUT");
            }
            (Some('\\'), None | Some('"')) => {
                word.get_or_insert_default().extend(chars.next());
                text = chars.as_str();
            }
            (Some(c), Some(open)) if c == open => quote = None,
            (Some(c), Some(_)) => word.get_or_insert_default().push(c),
            (Some(c @ ('"' | '\'')), None) => (quote, word) = (Some(c), word.or(Some(String::new()))),
            (Some('<' | '>'), None) if word.as_deref().is_none_or(|word| word == "2") && !is_placeholder(text) => {
                (word, is_redirected) = (None, true);
            }
            (Some(c), None) if !ends_word(c, word.is_some(), text) => word.get_or_insert_default().push(c),
            (end, _) => {
                words.extend(word.take().filter(|_| !take(&mut is_redirected)));
                if !end.is_some_and(char::is_whitespace) {
                    commands.push(take(&mut words));
                }
                match end {
                    None | Some('#') => return "",
                    Some(')') => return text,
                    Some(_) => {}
                }
            }
        }
    }
}

fn ends_word(c: char, is_in_word: bool, rest: &str) -> bool {
    match c {
        ';' | '&' | ')' => true,
        '#' => !is_in_word,
        '|' => !is_in_word || rest.starts_with([' ', '|']),
        c => c.is_whitespace(),
    }
}

/// Whether the text after a `<` is the rest of `<NAME>`.
fn is_placeholder(rest: &str) -> bool {
    rest.split(' ').next().is_some_and(|word| word.len() > 1 && word.contains('>'))
}

/// The words after `pontoon`, if that is the program. Prompts, variables, `sudo` and `ssh HOST` may come before it.
fn arguments(words: &[String]) -> Option<&[String]> {
    let (first, rest) = words.split_first()?;
    let program = first.strip_prefix("ExecStart=").unwrap_or(first);
    match program {
        "pontoon" | "./pontoon" => Some(rest),
        _ if program.ends_with("bin/pontoon") || program.ends_with("release/pontoon") => Some(rest),
        "ssh" | "-u" => arguments(rest.get(1..)?),
        "$" | "sudo" | "exec" | "if" | "-" | "run:" => arguments(rest),
        _ if first.contains('=') => arguments(rest),
        _ => None,
    }
}

fn alternatives(words: &[String]) -> Vec<Vec<String>> {
    words.iter().fold(vec![Vec::new()], |calls, word| {
        // Brackets mark what is optional.
        let word = word.trim_matches(['[', ']']);
        let choices: Vec<&str> = if word.contains(' ') { vec![word] } else { word.split('|').collect() };
        calls.iter().flat_map(|call| choices.iter().map(|choice| [&call[..], &[choice.to_string()]].concat())).collect()
    })
}
