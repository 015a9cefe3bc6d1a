//! Uploads from browsers: an archive, or a folder as a list of files.

mod folder;

use std::fs::File;
use std::io::{self, Seek as _};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{TryStreamExt as _, stream};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use multer::{Constraints, Field, Multipart, SizeLimit};
use pontoon_api::Source;
use pontoon_api::builds::source::MAX_PACKED;
use pontoon_source::pack::{self, Packed};
use tokio::io::AsyncWriteExt as _;
use tokio_util::io::ReaderStream;

use self::folder::{Folder, Packer};
use crate::failure::{Answer, Failure};
use crate::submit::{self, Submitted};

/// A browser that sends nothing for this long is gone.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// What an unpacked folder may have. The API limits the packed archive.
const MAX_FOLDER: u64 = 2 * 1024 * 1024 * 1024;
const MAX_FILES: usize = 200_000;

/// An uploaded source, which can be read more than once.
pub(crate) enum Archive {
    File(File),
    Folder(Box<Packed>),
}

impl Archive {
    /// Of a few small files.
    pub(crate) fn of(files: &[(&str, &str)]) -> Answer<Self> {
        let pack = || {
            let mut archive = tar::Builder::new(GzEncoder::new(tempfile::tempfile()?, Compression::fast()));
            for (path, text) in files {
                archive.append_data(&mut header(text.len() as u64), path, text.as_bytes())?;
            }
            archive.into_inner()?.finish()
        };
        pack().map(Self::File).map_err(Failure::internal)
    }

    /// Adds what `pontoon deploy` says about the files of a folder.
    pub(crate) fn annotate(&self, mut source: Source) -> Source {
        if let Self::Folder(packed) = self {
            source.notes.extend(packed.warnings.iter().cloned().chain(packed.docker_note(&source.runtime)));
            source.plan.extend(packed.ignored_note());
        }
        source
    }

    /// The same for the folder of a compose file.
    pub(crate) fn notes(&self) -> Vec<String> {
        let Self::Folder(packed) = self else { return Vec::new() };
        packed.warnings.iter().cloned().chain(packed.ignored_note()).collect()
    }

    pub(crate) fn body(&self) -> Answer<Body> {
        let mut file = match self {
            Self::File(file) => file,
            Self::Folder(packed) => packed.file.as_file(),
        };
        let file = file.rewind().and_then(|()| file.try_clone()).map_err(Failure::internal)?;
        Ok(Body::from_stream(ReaderStream::new(tokio::fs::File::from_std(file))))
    }
}

fn header(size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    header
}

/// A form with files. Its other fields go to `add`.
struct Parts<F> {
    form: Multipart<'static>,
    add: F,
    /// In bytes, for those other fields.
    room: usize,
}

impl<F: FnMut(&str, &str) -> Answer<()>> Parts<F> {
    fn of(request: Request, limits: SizeLimit, add: F) -> Answer<Self> {
        let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        let boundary = multer::parse_boundary(kind).map_err(|_| Failure::invalid("The form has no files."))?;
        let stream = stream::try_unfold(request.into_body().into_data_stream(), |mut body| async {
            let next = tokio::time::timeout(IDLE_TIMEOUT, body.try_next()).await?;
            io::Result::Ok(next.map_err(io::Error::other)?.map(|bytes| (bytes, body)))
        });
        let form = Multipart::with_constraints(stream, boundary, Constraints::new().size_limit(limits));
        Ok(Self { form, add, room: submit::MOST_BYTES })
    }

    async fn next_file(&mut self) -> Answer<Option<Field<'static>>> {
        while let Some(mut field) = self.form.next_field().await.map_err(refused)? {
            match field.file_name() {
                // Nothing was chosen there.
                Some("") => continue,
                Some(_) => return Ok(Some(field)),
                None => {}
            }
            let mut text = Vec::new();
            while let Some(part) = field.chunk().await.map_err(refused)? {
                self.room = self
                    .room
                    .checked_sub(part.len())
                    .ok_or_else(|| Failure::invalid("A form may have 512 KiB of text."))?;
                text.extend(part);
            }
            (self.add)(field.name().unwrap_or_default(), &String::from_utf8_lossy(&text))?;
        }
        Ok(None)
    }
}

/// The file that is a form's last field, as it arrives.
pub(crate) async fn stream(form: &mut Submitted, request: Request) -> Answer<Option<Body>> {
    let mut parts = Parts::of(request, SizeLimit::new(), |name: &str, value: &str| form.add(name, value))?;
    Ok(parts.next_file().await?.map(Body::from_stream))
}

/// The field `archive`, or the folder in `files`; `None` if neither was chosen.
pub(crate) async fn source(form: &mut Submitted, request: Request) -> Answer<Option<Archive>> {
    receive(request, pack::pack_uploaded, |name: &str, value: &str| form.add(name, value)).await
}

/// Like [`source`], for a compose file and what it needs.
pub(crate) async fn project(form: &mut Submitted, request: Request) -> Answer<Option<Archive>> {
    receive(request, pack::pack_uploaded_project, |name: &str, value: &str| form.add(name, value)).await
}

/// Like [`source`], and for a folder with a compose file also like [`project`].
pub(crate) async fn source_and_project(
    form: &mut Submitted,
    request: Request,
) -> Answer<Option<(Answer<Archive>, Option<Archive>)>> {
    let folder = match receive_files(request, |name: &str, value: &str| form.add(name, value)).await? {
        None => return Ok(None),
        Some(Received::Archive(archive)) => return Ok(Some((Ok(archive), None))),
        Some(Received::Folder(folder)) => folder,
    };
    let both = move || {
        let whole = folder.has_compose_file().then(|| folder.pack(pack::pack_uploaded_project)).transpose()?;
        Ok(Some((folder.pack(pack::pack_uploaded), whole)))
    };
    pontoon_kit::spawn_blocking(both).await.map_err(Failure::internal)?
}

enum Received {
    Archive(Archive),
    Folder(Folder),
}

async fn receive(request: Request, pack: Packer, add: impl FnMut(&str, &str) -> Answer<()>) -> Answer<Option<Archive>> {
    Ok(match receive_files(request, add).await? {
        None => None,
        Some(Received::Archive(archive)) => Some(archive),
        Some(Received::Folder(folder)) => {
            Some(pontoon_kit::spawn_blocking(move || folder.pack(pack)).await.map_err(Failure::internal)??)
        }
    })
}

async fn receive_files(request: Request, add: impl FnMut(&str, &str) -> Answer<()>) -> Answer<Option<Received>> {
    let limits = SizeLimit::new().whole_stream(MAX_FOLDER).for_field("archive", MAX_PACKED.0);
    let mut parts = Parts::of(request, limits, add)?;
    let (mut folder, mut archive) = (Folder::new()?, None);
    while let Some(mut field) = parts.next_file().await? {
        let is_archive = field.name() == Some("archive");
        if archive.is_some() || (is_archive && !folder.is_empty()) {
            return Err(Failure::of_field("archive", "Choose a folder or an archive, not both."));
        }
        if !is_archive {
            folder.add(&mut field).await?;
            continue;
        }
        let mut file = tokio::fs::File::from_std(tempfile::tempfile().map_err(Failure::internal)?);
        append(&mut field, &mut file).await?;
        archive = Some(Archive::File(file.into_std().await));
    }
    Ok(if folder.is_empty() { archive.map(Received::Archive) } else { Some(Received::Folder(folder)) })
}

/// Returns the length of the field.
async fn append(field: &mut Field<'_>, file: &mut tokio::fs::File) -> Answer<u64> {
    let mut length = 0;
    while let Some(part) = field.chunk().await.map_err(refused)? {
        file.write_all(&part).await.map_err(Failure::internal)?;
        length += part.len() as u64;
    }
    file.flush().await.map_err(Failure::internal)?;
    Ok(length)
}

/// The most bytes of a field, and what its user is told otherwise.
fn limit(field: &str) -> (u64, String) {
    if field == "files" {
        let why =
            format!("A folder may have {MAX_FILES} files and 2 GiB, with the ignored ones. Use `$ pontoon deploy`.");
        return (MAX_FOLDER, why);
    }
    (MAX_PACKED.0, format!("An archive may have {MAX_PACKED}. Leave out installed packages and build output."))
}

/// As JSON, for the script that checks them before anything is sent.
pub(crate) fn limits() -> String {
    serde_json::json!({ "files": limit("files"), "archive": limit("archive") }).to_string()
}

fn too_large(field: &str) -> Failure {
    Failure { status: StatusCode::PAYLOAD_TOO_LARGE, ..Failure::of_field(field, limit(field).1) }
}

fn refused(error: multer::Error) -> Failure {
    match error {
        multer::Error::FieldSizeExceeded { .. } => too_large("archive"),
        multer::Error::StreamSizeExceeded { .. } => too_large("files"),
        error => Failure::invalid(format!("The upload was interrupted: {error}. Send it again.")),
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    async fn sent(files: &[(&str, &str)], pack: Packer) -> Answer<Archive> {
        let part = |(path, content): &(&str, &str)| {
            format!(
                "--b\r\nContent-Disposition: form-data; name=\"files\"; filename=\"shop/{path}\"\r\n\r\n{content}\r\n"
            )
        };
        let form = files.iter().map(part).collect::<String>() + "--b--\r\n";
        let request = Request::builder().header(CONTENT_TYPE, "multipart/form-data; boundary=b").body(form.into());
        receive(request.unwrap(), pack, |_, _| Ok(())).await.map(Option::unwrap)
    }

    /// The files that are packed of a folder as a browser sends it, with their contents.
    async fn packed(files: &[(&str, &str)]) -> Vec<(String, String)> {
        let archive = sent(files, pack::pack_uploaded).await.unwrap();
        let archive = archive.body().unwrap().collect().await.unwrap().to_bytes();
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&archive[..]));
        let entries = archive.entries().unwrap().map(Result::unwrap).filter(|one| one.header().entry_type().is_file());
        entries.map(|entry| (entry.path().unwrap().display().to_string(), io::read_to_string(entry).unwrap())).collect()
    }

    #[tokio::test]
    async fn what_the_ignore_files_name_is_left_out_even_if_they_come_last() {
        let found = packed(&[
            (".env", "SECRET=1"),
            ("main.py", "print(1)"),
            ("empty", ""),
            ("build/app.js", "x"),
            ("web/build/kept.js", "y"),
            ("web/a.log", "x"),
            ("web/kept.log", "z"),
            ("docs/a.md", "x"),
            ("web/.gitignore", "!kept.log\n"),
            (".pontoonignore", "docs/\n.*ignore"),
            (".gitignore", "\u{feff}.env\r\n/build\r\n*.log\r\n!build/app.js\r\n"),
        ])
        .await;
        let expected = [("empty", ""), ("main.py", "print(1)"), ("web/build/kept.js", "y"), ("web/kept.log", "z")];
        assert_eq!(found, expected.map(|(path, content)| (path.to_owned(), content.to_owned())));
    }

    #[tokio::test]
    async fn a_folder_loses_what_the_cli_leaves_out() {
        let files = [(".env", ""), ("venv/pyvenv.cfg", ""), ("compose.yaml", ""), (".dockerignore", ".env\n*.yaml")];
        assert_eq!(sent(&files, pack::pack_uploaded).await.unwrap().notes(), ["left out: .env, compose.yaml, venv"]);
        assert_eq!(sent(&files, pack::pack_uploaded_project).await.unwrap().notes(), ["left out: venv"]);
    }

    #[tokio::test]
    async fn only_paths_below_the_chosen_folder_are_written() {
        let found = packed(&[("a", ""), (".git/config", ""), ("../b", ""), ("/c", ""), ("d/./e", "")]).await;
        assert_eq!(found, [("a".to_owned(), String::new())]);
    }

    #[tokio::test]
    async fn a_refusal_names_the_field_and_no_path_of_the_controller() {
        let failure = sent(&[(".pontoonignore", "{a\n")], pack::pack_uploaded).await.err().unwrap();
        assert_eq!(failure.field.as_deref(), Some("files"));
        assert!(failure.message.contains("of the folder: .pontoonignore: "), "{}", failure.message);
    }
}
