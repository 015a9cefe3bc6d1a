//! Uploads from browsers: an archive, or a folder as a list of files.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{TryStreamExt as _, stream};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use multer::{Constraints, Field, Multipart, SizeLimit};
use pontoon_api::builds::source::{MAX_PACKED, MAX_TEXT};
use pontoon_kit::text::decode_lossy;
use tokio::io::AsyncWriteExt as _;
use tokio_util::io::ReaderStream;

use crate::failure::{Answer, Failure};
use crate::submit::{self, Submitted};

/// A browser that sends nothing for this long is gone.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// What an unpacked folder may have. The API limits the packed archive.
const MAX_FOLDER: u64 = 2 * 1024 * 1024 * 1024;
const MAX_FILES: usize = 200_000;
/// In the order in which their rules apply, which is also that of their names.
const IGNORE_FILES: [&str; 2] = [".gitignore", ".pontoonignore"];
/// Folders that builds make anew, and that may have more files than everything else.
const LEFT_OUT: [&str; 4] = [".git", "node_modules", ".venv", "__pycache__"];

/// An uploaded source, which can be read more than once.
pub(crate) struct Archive(File);

impl Archive {
    /// Of a few small files.
    pub(crate) fn of(files: &[(&str, &str)]) -> Answer<Self> {
        let pack = || {
            let mut archive = tar::Builder::new(GzEncoder::new(tempfile::tempfile()?, Compression::fast()));
            for (path, text) in files {
                archive.append_data(&mut header(text.len() as u64, 0o644), path, text.as_bytes())?;
            }
            archive.into_inner()?.finish()
        };
        pack().map(Self).map_err(Failure::internal)
    }

    pub(crate) fn body(&self) -> Answer<Body> {
        let file = (&self.0).rewind().and_then(|()| self.0.try_clone()).map_err(Failure::internal)?;
        Ok(Body::from_stream(ReaderStream::new(tokio::fs::File::from_std(file))))
    }
}

fn header(size: u64, mode: u32) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(mode);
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
    receive(request, |name: &str, value: &str| form.add(name, value)).await
}

async fn receive(request: Request, add: impl FnMut(&str, &str) -> Answer<()>) -> Answer<Option<Archive>> {
    let mut parts = Parts::of(request, SizeLimit::new().whole_stream(MAX_FOLDER).per_field(MAX_PACKED.0), add)?;
    let mut spool = tokio::fs::File::from_std(tempfile::tempfile().map_err(Failure::internal)?);
    let (mut files, mut end, mut archives) = (BTreeMap::new(), 0, 0);
    while let Some(mut field) = parts.next_file().await? {
        if field.name() == Some("archive") {
            append(&mut field, &mut spool).await?;
            archives += 1;
        } else if let Some(path) = field.file_name().and_then(inside) {
            let start = end;
            end += append(&mut field, &mut spool).await?;
            files.insert(path, start..end);
            if files.len() > MAX_FILES {
                return Err(too_large());
            }
        }
    }
    let spool = spool.into_std().await;
    match (archives, files.len()) {
        (0, 0) => Ok(None),
        (1, 0) => Ok(Some(Archive(spool))),
        (0, _) => {
            let packed =
                pontoon_kit::spawn_blocking(move || Folder { spool, files }.pack()).await.map_err(Failure::internal)?;
            Ok(Some(Archive(packed.map_err(Failure::internal)?)))
        }
        _ => Err(Failure::of_field("archive", "Choose a folder or an archive, not both.")),
    }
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

fn too_large() -> Failure {
    Failure::new(
        StatusCode::PAYLOAD_TOO_LARGE,
        format!(
            "An upload may have {MAX_FILES} files of up to {MAX_PACKED}, and 2 GiB in all. `pontoon deploy` skips \
             the files that .gitignore lists."
        ),
    )
}

fn refused(error: multer::Error) -> Failure {
    match error {
        multer::Error::FieldSizeExceeded { .. } | multer::Error::StreamSizeExceeded { .. } => too_large(),
        error => Failure::invalid(format!("The upload was interrupted: {error}. Send it again.")),
    }
}

/// The path below the chosen folder, whose own name comes first; `None` if the file is left out.
fn inside(path: &str) -> Option<String> {
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let is_plain = |part: &&str| !part.is_empty() && **part != *"." && **part != *".." && !LEFT_OUT.contains(part);
    (!parts.is_empty() && parts.iter().all(is_plain)).then(|| parts.join("/"))
}

/// The files of a folder. They are packed when all have arrived, since the rules of what to leave out may come last.
struct Folder {
    /// All contents, one after the other.
    spool: File,
    /// Where each file is in the spool, by its path.
    files: BTreeMap<String, Range<u64>>,
}

impl Folder {
    fn pack(&self) -> io::Result<File> {
        let rules = self.rules()?;
        let mut archive = tar::Builder::new(GzEncoder::new(tempfile::tempfile()?, Compression::fast()));
        for (path, place) in self.files.iter().filter(|(path, _)| !is_ignored(&rules, Path::new(path))) {
            let mut content = BufReader::new(self.open(place)?);
            // Browsers do not say which files are programs; those that name their interpreter are.
            let start = content.fill_buf()?;
            let is_program = start.starts_with(b"#!") || start.starts_with(b"\x7fELF");
            let mut header = header(place.end - place.start, if is_program { 0o755 } else { 0o644 });
            archive.append_data(&mut header, path, content)?;
        }
        archive.into_inner()?.finish()
    }

    fn open(&self, place: &Range<u64>) -> io::Result<impl Read> {
        (&self.spool).seek(SeekFrom::Start(place.start))?;
        Ok((&self.spool).take(place.end - place.start))
    }

    /// The ignore rules of each folder that has any, up to a length for all of them together.
    fn rules(&self) -> io::Result<BTreeMap<&Path, Gitignore>> {
        let (mut builders, mut room) = (BTreeMap::new(), MAX_TEXT.0);
        for (path, place) in self.files.iter().map(|(path, place)| (Path::new(path), place)) {
            let Some(folder) = path.parent().filter(|_| IGNORE_FILES.iter().any(|name| path.ends_with(name))) else {
                continue;
            };
            room = room.checked_sub(place.end - place.start).ok_or_else(|| {
                io::Error::other(format!("the ignore files have more than {MAX_TEXT}; write patterns such as *.log"))
            })?;
            let mut content = Vec::new();
            self.open(place)?.read_to_end(&mut content)?;
            let builder = builders.entry(folder).or_insert_with(|| GitignoreBuilder::new(folder));
            // Git passes over a line that is no pattern, too.
            decode_lossy(&content).lines().for_each(|line| drop(builder.add_line(None, line)));
        }
        builders.into_iter().map(|(folder, rules)| Ok((folder, rules.build().map_err(io::Error::other)?))).collect()
    }
}

/// As in git: the nearest rule decides, and nothing in an ignored folder comes back.
fn is_ignored(rules: &BTreeMap<&Path, Gitignore>, file: &Path) -> bool {
    file.ancestors().any(|path| {
        let above = path.ancestors().skip(1).filter_map(|folder| rules.get(folder));
        let nearest = above.map(|rules| rules.matched(path, path != file)).find(|found| !found.is_none());
        nearest.is_some_and(|found| found.is_ignore())
    })
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    /// The files that are packed of a folder as a browser sends it, with their contents.
    async fn packed(files: &[(&str, &str)]) -> Vec<(String, String)> {
        let part = |(path, content): &(&str, &str)| {
            format!(
                "--b\r\nContent-Disposition: form-data; name=\"files\"; filename=\"shop/{path}\"\r\n\r\n{content}\r\n"
            )
        };
        let form = files.iter().map(part).collect::<String>() + "--b--\r\n";
        let request = Request::builder().header(CONTENT_TYPE, "multipart/form-data; boundary=b").body(form.into());
        let archive = receive(request.unwrap(), |_, _| Ok(())).await.unwrap().unwrap();
        let archive = archive.body().unwrap().collect().await.unwrap().to_bytes();
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&archive[..]));
        let entries = archive.entries().unwrap().map(Result::unwrap);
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

    #[test]
    fn files_keep_their_path_below_the_chosen_folder() {
        assert_eq!(inside("shop/src/main.py").as_deref(), Some("src/main.py"));
        assert_eq!(inside("shop/.env.example").as_deref(), Some(".env.example"));
        for left_out in
            ["shop/.git/config", "shop/web/node_modules/a/index.js", "shop", "", "shop/../etc/passwd", "shop//a"]
        {
            assert_eq!(inside(left_out), None, "{left_out}");
        }
    }
}
