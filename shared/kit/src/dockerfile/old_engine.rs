//! Writes a Dockerfile for Docker 20.10. What has an exact equivalent there is replaced by that, and the rest is refused by line.

use std::collections::BTreeSet;

use super::lines::{Heredoc, split, words};
use super::{Dockerfile, Instruction, mount_option};

/// BuildKit defines these, and others that begin like them, before the first `FROM`.
const PLATFORM_VARIABLES: [&str; 4] = ["$BUILD", "${BUILD", "$TARGET", "${TARGET"];

#[derive(Debug, Default, PartialEq, Eq)]
pub struct ForOldEngine {
    pub text: String,
    /// Whether the classic builder cannot build it, but only the BuildKit of that version, which has no limits.
    pub needs_buildkit: bool,
    /// The path and the content of each file that the text copies from the image of its heredocs.
    pub heredocs: Vec<(String, String)>,
}

impl Dockerfile {
    /// `heredoc_image` is the name of an image that is yet to be made. The error begins with the number of the line.
    pub fn for_old_engine(&self, heredoc_image: &str) -> Result<ForOldEngine, String> {
        let (mut result, mut file) = (ForOldEngine::default(), self.clone());
        file.directives.retain(|(name, _)| name == "escape");
        match file.unused_lines() {
            Some(unused) => file.instructions.retain(|instruction| !unused.contains(&instruction.line)),
            None => result.needs_buildkit = true,
        }
        let has_odd_shell = file.instructions.iter().any(|one| one.name == "SHELL" && !one.rest.contains("sh\""));
        for instruction in &mut file.instructions {
            let line = instruction.line;
            let rewritten = instruction.rewrite_flags(&mut result).and_then(|()| match &*instruction.name {
                _ if instruction.heredocs.is_empty() => Ok(()),
                "RUN" if !has_odd_shell => instruction.rewrite_script(),
                "ADD" | "COPY" => instruction.rewrite_files(heredoc_image, &mut result),
                _ => Err("this heredoc".into()),
            });
            rewritten.map_err(|what| format!("line {line}: {what} needs Docker 23 or later"))?;
        }
        Ok(ForOldEngine { text: file.to_string(), ..result })
    }

    /// The lines of the stages that the last one does not need, which the classic builder would build. `None` if a stage may be chosen by
    /// its number or by a variable, and not all are needed anyway.
    pub(super) fn unused_lines(&self) -> Option<BTreeSet<usize>> {
        let stages = self.instructions.chunk_by(|_, next| next.name != "FROM");
        let stages: Vec<_> = stages.filter(|stage| stage[0].name == "FROM").collect();
        let (mut named, mut unused) = (BTreeSet::new(), BTreeSet::new());
        for (index, stage) in stages.iter().enumerate().rev() {
            let mut names = stage[0].stage().map(str::to_ascii_lowercase).into_iter().chain([index.to_string()]);
            if index + 1 == stages.len() || names.any(|name| named.contains(&name)) {
                named.extend(stage.iter().flat_map(Instruction::sources).map(str::to_ascii_lowercase));
            } else {
                unused.extend(stage.iter().map(|instruction| instruction.line));
            }
        }
        // The name of a stage has neither a tag nor a path.
        let is_open = |name: &String| {
            let fixed = name.split(['$', '"', '\'']).next().unwrap_or_default();
            name.parse::<u32>().is_ok() || fixed.len() < name.len() && !fixed.contains([':', '/'])
        };
        (unused.is_empty() || !named.iter().any(is_open)).then_some(unused)
    }
}

/// An error says what cannot be rewritten.
impl Instruction {
    /// The stages and images that it takes files from.
    fn sources(&self) -> impl Iterator<Item = &str> {
        let of_flags = self.flags().filter_map(|(flag, value)| match flag {
            "--from" => Some(value),
            "--mount" => mount_option(value, "from"),
            _ => None,
        });
        of_flags.chain((self.name == "FROM").then(|| split(&self.rest).0))
    }

    fn rewrite_flags(&mut self, result: &mut ForOldEngine) -> Result<(), String> {
        let mut kept = Vec::new();
        for ((flag, value), whole) in self.flags().zip(&self.flags) {
            match (&*self.name, flag, value.trim_matches(['"', '$', '{', '}'])) {
                // BuildKit ignores `--link` too, where it cannot merge layers. Both platforms are that of this machine.
                ("ADD" | "COPY", "--link", _)
                | ("FROM", "--platform", "BUILDPLATFORM" | "TARGETPLATFORM")
                | ("RUN", "--network", "default")
                | ("RUN", "--security", "sandbox") => continue,
                // Pontoon runs the check at its own intervals.
                ("HEALTHCHECK", "--start-interval", _) => continue,
                ("FROM", "--platform", _) | ("ADD" | "COPY", "--chown", _) | ("COPY", "--from", _) => {}
                ("HEALTHCHECK", _, _) => {}
                ("ADD" | "COPY", "--chmod", _) if u32::from_str_radix(value, 8).is_ok() => result.needs_buildkit = true,
                ("RUN", "--mount", _) if is_old_mount(value) => result.needs_buildkit = true,
                _ => return Err(format!("`{} {whole}`", self.name)),
            }
            kept.push(whole.clone());
        }
        self.flags = kept;
        let mut of_from = self.flags.iter().chain([&self.rest]).filter(|_| self.name == "FROM");
        result.needs_buildkit |= of_from.any(|text| PLATFORM_VARIABLES.iter().any(|begin| text.contains(begin)));
        Ok(())
    }

    /// The same shell gets the same script, which it unpacks from one line.
    fn rewrite_script(&mut self) -> Result<(), String> {
        let script = match &std::mem::take(&mut self.heredocs)[..] {
            [only] if only.word == self.rest && only.content().starts_with("#!") => {
                return Err("a heredoc that begins with #!".into());
            }
            [only] if only.word == self.rest => only.content(),
            all => all.iter().fold(self.rest.clone(), |script, one| format!("{script}\n{}{}", one.body, one.name)),
        };
        let packed = script.replace('\\', r"\\").replace('\n', r"\n").replace('\'', r"\0047");
        self.rest = format!("eval \"$(printf %b '{packed}')\"");
        Ok(())
    }

    /// Not from the context, where `COPY . .` would find them too.
    fn rewrite_files(&mut self, image: &str, result: &mut ForOldEngine) -> Result<(), String> {
        let (heredocs, words) = (std::mem::take(&mut self.heredocs), words(&self.rest));
        let is_plain = |heredoc: &Heredoc| heredoc.name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        if words.len() != heredocs.len() + 1 || !heredocs.iter().all(is_plain) {
            return Err("a heredoc beside other sources or with such a name".into());
        }
        if heredocs.iter().any(|heredoc| heredoc.expands_variables() && heredoc.body.contains(['$', '\\'])) {
            return Err("a file from a heredoc with $ or \\, unless its name is quoted as in <<'EOF',".into());
        }
        let mut rest = String::new();
        for heredoc in heredocs {
            let path = format!("{}/{}", result.heredocs.len(), heredoc.name);
            rest.extend([&path, " "]);
            result.heredocs.push((path, heredoc.content()));
        }
        rest.extend(words.last().copied());
        (self.name, self.rest) = ("COPY".into(), rest);
        self.flags.push(format!("--from={image}"));
        Ok(())
    }
}

/// That version expands no variables in a mount, and has neither `env` for secrets nor `size` for a tmpfs.
fn is_old_mount(mount: &str) -> bool {
    let is_cache = mount_option(mount, "type") == Some("cache");
    mount.split(',').all(|option| match option.split_once('=') {
        Some(("env" | "size", _)) => false,
        Some(("id", _)) if is_cache => true,
        _ => !option.contains('$'),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_health_check_loses_only_the_flag_that_an_old_engine_refuses() {
        let file = Dockerfile::parse("FROM a\nHEALTHCHECK --start-interval=2s --retries=3 CMD x").unwrap();
        let old = file.for_old_engine("heredocs").unwrap();
        assert_eq!((old.text.as_str(), old.needs_buildkit), ("FROM a\nHEALTHCHECK --retries=3 CMD x\n", false));
    }
}
