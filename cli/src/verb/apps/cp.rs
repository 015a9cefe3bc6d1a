//! `pontoon cp`: copies files to or from a servo, with the `tar` of its image.

use std::fs::{self, File};
use std::io::{self, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;
use pontoon_model::{AppName, ServoId};

use super::exec::default_servo;
use super::terminal::{self, Entry, Streams};
use crate::args::AppArg;
use crate::error::Usage;
use crate::session::{Session, app_of};
use crate::shell::shell_command;
use crate::{output, tarball};

/// The exit code of a shell that cannot find a program.
const NOT_FOUND: u8 = 127;

#[derive(Debug, Args)]
pub struct CpArgs {
    /// A local file or folder, or one in a servo: s12:/data/file, or :/data/file for a web servo
    pub source: String,
    /// Its new name, or an existing folder to put it in
    pub destination: String,
    #[command(flatten)]
    pub app: AppArg,
}

/// The servo, if one is named, and the path there; `None` for a local path.
fn remote(text: &str) -> Option<(Option<ServoId>, &str)> {
    match text.split_once(':')? {
        ("", path) => Some((None, path)),
        (servo, path) if servo.starts_with('s') => Some((Some(servo.parse().ok()?), path)),
        _ => None,
    }
}

/// The folder and the name of a path in a servo.
fn split(path: &str) -> Result<(&str, &str), Usage> {
    let trimmed = path.trim_end_matches('/');
    let (folder, name) =
        trimmed.rsplit_once('/').map_or((".", trimmed), |(folder, name)| (&trimmed[..=folder.len()], name));
    match name {
        "" | "." | ".." => Err(Usage(format!("{path:?} has no name to copy; name a file or folder, such as :/data"))),
        _ => Ok((folder, name)),
    }
}

pub async fn run(session: &Session, CpArgs { source, destination, app }: CpArgs) -> anyhow::Result<()> {
    let (from, to) = (remote(&source), remote(&destination));
    let Some((servo, path)) = from.xor(to) else {
        return Err(Usage("one of the two paths must be in a servo, as in pontoon cp notes.txt :/data".into()).into());
    };
    let app = app_of(&app)?;
    let servo = if let Some(servo) = servo { servo } else { default_servo(session, &app).await? };
    let servo = Servo { session, app, servo };
    let copied = match from {
        Some(_) => servo.download(path, Path::new(&destination)).await?.display().to_string(),
        None => format!("{}:{}", servo.servo, servo.upload(Path::new(&source), path).await?),
    };
    Ok(output::print(session.format, &serde_json::json!({ "copied_to": copied }), |_| format!("copied to {copied}"))?)
}

struct Servo<'a> {
    session: &'a Session,
    app: AppName,
    servo: ServoId,
}

impl Servo<'_> {
    /// Its errors go to ours.
    async fn run(&self, words: &[&str], input: Option<File>, output: Option<File>) -> anyhow::Result<u8> {
        let command = shell_command(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>());
        let entry = Entry {
            app: self.app.clone(),
            servo: self.servo,
            command,
            on_terminal: false,
            ends_servo: false,
            quiet_stdout: false,
        };
        let streams = Streams {
            input: Some(input.map_or(Box::new(io::empty()), |file| Box::new(file))),
            output: Some(output.map_or(Box::new(io::stderr()), |file| Box::new(file))),
        };
        let code = terminal::run(&self.session.client, &entry, streams).await?;
        ensure!(
            code != NOT_FOUND,
            "the image of {} has no {}; use `pontoon volume import` or `export`",
            self.app,
            words[0]
        );
        Ok(code)
    }

    /// Returns the path of the copy.
    async fn upload(&self, local: &Path, path: &str) -> anyhow::Result<String> {
        let real = local.canonicalize().with_context(|| format!("cannot read {}", local.display()))?;
        let path = if path.is_empty() { "." } else { path };
        let own_name = local.file_name().or(real.file_name()).unwrap_or_default().to_string_lossy();
        let is_folder = path.ends_with('/') || self.run(&["test", "-d", path], None, None).await? == 0;
        let (folder, name) = if is_folder { (path, &*own_name) } else { split(path)? };
        let mut archive = tarball::builder(tempfile::tempfile()?);
        tarball::add(&mut archive, Path::new(name), &real).context("cannot pack the files")?;
        let mut file = archive.into_inner()?;
        file.rewind()?;
        // With -o, the files belong to the servo's user, also if that is root.
        let code = self.run(&["tar", "-x", "-o", "-f", "-", "-C", folder], Some(file), None).await?;
        ensure!(code == 0, "tar exited with code {code} in {}; some of the files may have been written", self.servo);
        Ok(format!("{}/{name}", folder.trim_end_matches('/')))
    }

    async fn download(&self, path: &str, local: &Path) -> anyhow::Result<PathBuf> {
        let (folder, name) = split(path)?;
        let destination = if local.is_dir() { local.join(name) } else { local.to_owned() };
        ensure!(
            !destination.is_dir(),
            "the folder {} exists; remove it, or choose another name",
            destination.display()
        );
        let cannot_write = || format!("cannot write {}", destination.display());
        let mut file = tempfile::tempfile_in(tarball::parent(&destination)).with_context(cannot_write)?;
        let words = ["tar", "-c", "-f", "-", "-C", folder, &format!("./{name}")];
        let code = self.run(&words, None, Some(file.try_clone()?)).await?;
        ensure!(code == 0, "tar exited with code {code} in {}; nothing was copied", self.servo);
        file.rewind()?;
        let unpacked = tarball::unpack_beside(file, &destination).with_context(cannot_write)?;
        fs::rename(unpacked.path().join(name), &destination).with_context(cannot_write)?;
        Ok(destination)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_servo_or_nothing_before_the_colon_makes_a_path_remote() {
        assert_eq!([remote(":/a:b"), remote("s12:x")], [Some((None, "/a:b")), Some((Some(ServoId(12)), "x"))]);
        assert_eq!([r"C:\notes", "shot 12:30.png", "./s12:x", "plain"].map(remote), [None; 4]);
        assert_eq!(
            ["/data/a/", "/data", "a"].map(|path| split(path).ok()),
            [("/data/", "a"), ("/", "data"), (".", "a")].map(Some)
        );
        assert!(["", "/", "a/.."].iter().all(|path| split(path).is_err()));
    }
}
