//! With real git.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use tempfile::TempDir;

use super::*;
use crate::ignore_rules::{DOCKER_IGNORE_FILE, IGNORE_FILE, leave_out, rules_of};

struct Scene(TempDir);

impl Scene {
    fn new() -> Self {
        let scene = Self(tempfile::tempdir().unwrap());
        scene.git(&["init"]);
        scene
    }

    fn with<T>(&self, work: impl FnOnce(&Repository<'_>) -> T) -> T {
        let git = || {
            let mut command = Command::new("git");
            command.current_dir(&self.0).args(["-c", "user.name=Tea", "-c", "user.email=tea@example.org"]);
            command
        };
        work(&Repository { git: &git })
    }

    fn git(&self, arguments: &[&str]) -> String {
        self.with(|repository| repository.text(arguments)).unwrap()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(&path, &content)).unwrap();
        fs::set_permissions(
            path,
            fs::Permissions::from_mode(if content.as_ref().starts_with(b"#!") { 0o775 } else { 0o664 }),
        )
        .unwrap();
    }

    fn commit(&self, message: &str, files: &[(&str, &str)]) -> String {
        for (name, content) in files {
            self.write(name, content);
            self.git(&["add", "--force", name]);
        }
        self.git(&["commit", "--allow-empty", "-m", message]);
        self.git(&["rev-parse", "HEAD"])
    }

    fn pack(&self, folder: Option<&str>, manifest: Option<&str>) -> anyhow::Result<PackedCommit> {
        let [folder, manifest] = [folder, manifest].map(|path| path.map(str::to_owned));
        self.with(|repository| {
            repository.pack(&Wanted { commit: "HEAD".into(), folder, manifest, with_ignored: false }, self.0.path())
        })
    }
}

/// A line for each file.
fn content(PackedCommit { packed, .. }: &PackedCommit) -> Vec<String> {
    let (mut archive, mut lines) =
        (tar::Archive::new(GzDecoder::new(File::open(packed.file.path()).unwrap())), Vec::new());
    for mut entry in
        archive.entries().unwrap().map(Result::unwrap).filter(|entry| entry.header().entry_type().is_file())
    {
        let mut line = format!("{} {:o} ", entry.path().unwrap().display(), entry.header().mode().unwrap());
        entry.read_to_string(&mut line).unwrap();
        lines.push(line);
    }
    lines
}

#[test]
fn a_commit_is_packed_like_a_folder() {
    let (scene, long) = (Scene::new(), "x".repeat(10_000));
    scene.commit(
        "All",
        &[
            (IGNORE_FILE, "\u{feff}docs/\r\n"),
            (".env", "A=1"),
            ("app.py", &long),
            ("bin/up", "#!/bin/sh"),
            ("docs/a", ""),
            ("public.pem", "-----BEGIN CERTIFICATE-----"),
            ("tls.key", "-----BEGIN PRIVATE KEY-----"),
        ],
    );
    let result = scene.pack(None, None).unwrap();
    assert_eq!(content(&result)[2..4], [format!("app.py 644 {long}"), "bin/up 755 #!/bin/sh".into()]);
    assert!(result.packed.ignored.contains(&"docs/a".into()));
    assert_eq!((result.packed.secrets, result.packed.files.len()), (vec![".env".into(), PathBuf::from("tls.key")], 6));
}

#[test]
fn exceptions_of_a_dockerignore_count_within_ignored_folders() {
    let rules = rules_of("# all but one\n./docs\n!docs/kept\n", true).unwrap();
    let left = |path: &str, is_folder| leave_out(&rules, Path::new(path), is_folder);
    assert!(left("docs/a", false) && !left("docs/kept", false) && !left("docs/", true) && !left("app/docs", false));
}

#[test]
fn a_folder_is_packed_by_its_own_rules_however_they_were_saved() {
    let scene = Scene::new();
    let wide: Vec<u8> = "\u{feff}a\r\nb\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for rules in [&wide[..], b"a\rb\r"] {
        scene.write(&format!("web/{DOCKER_IGNORE_FILE}"), rules);
        scene.git(&["add", "web"]);
        scene.commit("Rules", &[("web/Dockerfile", ""), ("web/a", ""), ("web/b", ""), ("outside", "")]);
        assert_eq!(
            scene.pack(Some("web"), None).unwrap().packed.files,
            [DOCKER_IGNORE_FILE, "Dockerfile"].map(PathBuf::from)
        );
    }
    assert_eq!(scene.with(|repository| repository.describe("HEAD")).unwrap().author, "Tea");
    for wrong in ["Web", "outside"] {
        assert!(scene.pack(Some(wrong), None).unwrap_err().to_string().contains("has no folder"));
    }
}

#[test]
fn another_manifest_takes_the_place_of_the_one_at_the_top() {
    let scene = Scene::new();
    scene.commit("Two", &[("pontoon.toml", "top"), ("api/pontoon.toml", "own")]);
    assert_eq!(
        content(&scene.pack(None, Some("api/pontoon.toml")).unwrap()),
        ["pontoon.toml 644 own", "api/pontoon.toml 644 own"]
    );
    assert!(
        scene.pack(None, Some("web/pontoon.toml")).unwrap_err().to_string().contains("has no file web/pontoon.toml")
    );
}

#[test]
fn submodules_and_large_files_are_named_until_they_are_fetched() {
    let (scene, theme, digest) = (Scene::new(), Scene::new(), Digest::of(b"a logo"));
    let pointer = format!("version https://git-lfs.github.com/spec/v1\noid sha256:{digest}\nsize 6\n");
    let commit = theme.commit("Theme", &[("logo.png", &pointer)]);
    for path in ["web/theme", "web/tests", "web/stray"] {
        scene.git(&["update-index", "--add", "--cacheinfo", &format!("160000,{commit},{path}")]);
    }
    let modules = "[submodule \"a.b\"]\r\n path = web/theme\r\n url = ../theme\r\n[submodule \"t\"]\n path = web/tests\n url = ../tests";
    scene.commit("Site", &[(".gitmodules", modules), ("web/.pontoonignore", "tests")]);
    let missing = |path: &str, object| [Missing { path: path.into(), urls: vec!["../theme".into()], object }];

    let result = scene.pack(Some("web"), None).unwrap();
    assert_eq!(result.missing, missing("theme", Object::Commit(commit)));
    assert!(matches!(&result.packed.warnings[..], [one] if one.contains("submodule stray")));
    scene.git(&["fetch", theme.0.path().to_str().unwrap(), "HEAD"]);
    assert_eq!(
        scene.pack(Some("web"), None).unwrap().missing,
        missing("theme/logo.png", Object::LargeFile { digest, size: 6 })
    );
    scene.write(&format!("{LARGE_FILES}/{digest}"), "a logo");
    let result = scene.pack(Some("web"), None).unwrap();
    assert_eq!((&*content(&result)[1], result.missing.len()), ("theme/logo.png 644 a logo", 0));
}

#[test]
fn only_the_commits_own_message_skips_it_and_only_watched_paths_count() {
    let scene = Scene::new();
    let skipped = scene.commit("Docs\n\n[Skip CI]", &[("api/a", "1"), ("web/a", "1")]);
    let (other, watched) = (scene.commit("Skip ci later", &[("web/a", "2")]), scene.commit("Api", &[("api/a", "2")]));
    scene.with(|repository| {
        assert_eq!([&skipped, &other].map(|commit| repository.asks_to_skip(commit).unwrap()), [true, false]);
        let [first, second, third] =
            [skipped, other, watched].map(|commit| repository.fingerprint(&commit, &["api".into()]).unwrap());
        assert!(first == second && second != third);
    });
}

#[test]
fn without_a_dockerfile_a_dockerignore_keeps_only_private_files_out() {
    let scene = Scene::new();
    scene.commit("Java", &[(DOCKER_IGNORE_FILE, "*"), ("pom.xml", ""), ("src/A.java", ""), ("src/.env", "")]);
    let packed = scene.pack(None, None).unwrap().packed;
    assert_eq!(packed.files, [DOCKER_IGNORE_FILE, "pom.xml", "src/A.java"].map(PathBuf::from));
    assert!(packed.warnings.concat().contains("pom.xml"), "{:?}", packed.warnings);
    scene.commit("Image", &[("Dockerfile", ""), ("java.toml", "[build]\nruntime = \"java\"")]);
    assert_eq!(scene.pack(None, None).unwrap().packed.files, [PathBuf::from("Dockerfile")]);
    assert!(scene.pack(None, Some("java.toml")).unwrap().packed.files.contains(&"pom.xml".into()));
}

#[test]
fn a_commit_without_files_to_deploy_names_its_ignore_file() {
    let scene = Scene::new();
    for file in [DOCKER_IGNORE_FILE, IGNORE_FILE] {
        scene.commit("Site", &[(file, "*"), ("index.html", "")]);
        assert!(scene.pack(None, None).unwrap_err().to_string().contains(file));
    }
}

#[test]
fn a_commit_has_the_mounts_of_a_compose_file_that_docker_ignores() {
    let (scene, compose) = (Scene::new(), "services: {a: {build: ., volumes: ['data:/data']}}");
    let files = [("Dockerfile", "FROM a"), (DOCKER_IGNORE_FILE, "*.yaml"), ("compose.yaml", compose)];
    let wanted = Wanted { commit: scene.commit("First", &files), ..Wanted::default() };
    let packed = scene.with(|repository| repository.pack(&wanted, scene.0.path())).unwrap().packed;
    let (files, detected) = crate::examine(packed.file.path(), &Default::default()).unwrap();
    assert!(!files.has_file("compose.yaml"));
    assert_eq!(detected.data_folders, Some(["/data".to_owned()].into()));
}
