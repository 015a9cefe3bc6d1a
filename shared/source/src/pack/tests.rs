use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixListener;

use flate2::read::GzDecoder;
use pontoon_model::Digest;

use super::*;

fn write(folder: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), files);
    folder
}

fn pack_all(folder: &Path) -> Packed {
    pack(folder, Limits::default()).unwrap()
}

/// The names in the archive: links with their target, executables with a star.
fn names(packed: &Packed) -> Vec<String> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(packed.file.path()).unwrap()));
    let name = |entry: io::Result<tar::Entry<'_, _>>| {
        let entry = entry.unwrap();
        let path = entry.path().unwrap().display().to_string();
        match entry.link_name().unwrap() {
            Some(target) => format!("{path} -> {}", target.display()),
            None if entry.header().mode().unwrap() == 0o755 && entry.header().entry_type().is_file() => {
                format!("{path}*")
            }
            None => path,
        }
    };
    archive.entries().unwrap().map(name).collect()
}

#[test]
fn ignored_files_are_not_packed() {
    let folder = tree(&[
        (".gitignore", "*.log\n/secret\nkept.txt\n"),
        (".pontoonignore", "docs/\n!kept.txt\n"),
        (".env.example", "hidden files belong to the source"),
        (".git/HEAD", "ref: x"),
        (".ignore", "app.py\n"),
        ("vendor/lib/.git", "gitdir: elsewhere"),
        ("vendor/lib/x.py", ""),
        ("vendor/.gitignore", "*.pyc\n"),
        ("vendor/x.pyc", ""),
        ("app.py", "print()"),
        ("debug.log", ""),
        ("secret", ""),
        ("kept.txt", ""),
        ("docs/manual", ""),
    ]);
    assert_eq!(
        names(&pack_all(folder.path())),
        [
            ".env.example",
            ".gitignore",
            ".ignore",
            ".pontoonignore",
            "app.py",
            "kept.txt",
            "vendor",
            "vendor/.gitignore",
            "vendor/lib",
            "vendor/lib/x.py"
        ]
    );
}

#[test]
fn outside_a_repository_ignore_files_in_parent_folders_do_not_count() {
    let above = tree(&[(".gitignore", "*\n"), ("app/index.html", "hello")]);
    assert_eq!(names(&pack_all(&above.path().join("app"))), ["index.html"]);
}

#[test]
fn a_very_long_ignore_file_is_refused_in_any_folder() {
    let long = "some/generated/name\n".repeat(15_000);
    for file in [".gitignore", "a/b/.gitignore", IGNORE_FILE, DOCKER_IGNORE_FILE] {
        let folder = tree(&[("a/b/app.py", ""), (file, &long)]);
        let error = format!("{:#}", anyhow::Error::from(pack(folder.path(), Limits::default()).unwrap_err()));
        assert!(error.contains(file) && error.contains("300000 bytes, but the limit is 262144"), "{error}");
    }
}

fn git(folder: &Path, arguments: &[&str]) {
    let git = std::process::Command::new("git").arg("-C").arg(folder).args(arguments).output().unwrap();
    assert!(git.status.success(), "{}", String::from_utf8_lossy(&git.stderr));
}

#[test]
fn rules_of_the_whole_repository_count_but_tracked_files_are_packed() {
    let above = tree(&[(".gitignore", "*\n"), ("repository/.gitignore", ".env\nnode_modules\ndist\n")]);
    let top = above.path().join("repository");
    write(
        &top,
        &[
            ("apps/web/app.js", ""),
            ("apps/web/.env", "A=1"),
            ("apps/web/node_modules/x/index.js", ""),
            ("apps/web/dist/page.html", ""),
            ("apps/web/dist/new.html", ""),
        ],
    );
    git(&top, &["init", "--quiet"]);
    git(&top, &["add", "--force", "apps/web/dist/page.html"]);
    let packed = pack_all(&top.join("apps/web"));
    assert_eq!(names(&packed), ["app.js", "dist/page.html"]);
    assert_eq!(packed.ignored, [".env", "dist/new.html", "node_modules"].map(PathBuf::from));
}

#[test]
fn installed_packages_are_left_out_and_listed() {
    let folder = tree(&[
        ("venv/pyvenv.cfg", "home = /usr/bin"),
        ("venv/bin/python", ""),
        ("package.json", r#"{"dependencies": {"a": "1"}}"#),
        ("node_modules/a/index.js", ""),
        ("vendored/node_modules/a/index.js", ""),
        ("ignored/pyvenv.cfg", ""),
        (".gitignore", "ignored"),
    ]);
    let packed = pack_all(folder.path());
    assert_eq!(packed.installed, [Path::new("node_modules"), Path::new("venv")]);
    let expected = [
        ".gitignore",
        "package.json",
        "vendored",
        "vendored/node_modules",
        "vendored/node_modules/a",
        "vendored/node_modules/a/index.js",
    ];
    assert_eq!(names(&packed), expected);
}

#[test]
fn dockerignore_counts_except_for_what_pontoonignore_brings_back() {
    let folder = tree(&[
        (".dockerignore", "\u{feff}# all but\r\n*\r\n!src\r\n!*.json\r\n**/*.log\r\n"),
        ("Dockerfile", ""),
        ("pontoon.toml", ""),
        ("package.json", ""),
        ("README.md", ""),
        ("src/app.js", ""),
        ("src/lib/x.js", ""),
        ("src/lib/x.log", ""),
    ]);
    let files = |packed: &Packed| names(packed).into_iter().filter(|name| name.contains('.')).collect::<Vec<_>>();
    assert_eq!(files(&pack_all(folder.path())), ["package.json", "pontoon.toml", "src/app.js", "src/lib/x.js"]);
    write(folder.path(), &[(IGNORE_FILE, "src/lib\n")]);
    assert_eq!(files(&pack_all(folder.path())), ["package.json", "pontoon.toml", "src/app.js"]);
    write(folder.path(), &[(IGNORE_FILE, "src/lib\n!docs/a/\n"), ("docs/a/b.md", ""), ("docs/c.md", "")]);
    assert_eq!(files(&pack_all(folder.path())), ["docs/a/b.md", "package.json", "pontoon.toml", "src/app.js"]);
}

fn text(packed: &Packed, name: &str) -> String {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(packed.file.path()).unwrap()));
    let mut entries = archive.entries().unwrap().map(Result::unwrap);
    let mut text = String::new();
    entries.find(|entry| entry.path().unwrap().ends_with(name)).unwrap().read_to_string(&mut text).unwrap();
    text
}

#[test]
fn an_image_is_packed_with_the_settings_of_the_folder() {
    let folder = tree(&[
        ("pontoon.toml", "name = \"shop\"\n[build]\npackages = [\"git\"]\n[static]\nroot = \"x\"\n"),
        ("x", ""),
    ]);
    let named = pack_image(folder.path(), "registry.example.org:5000/shop@sha256:12").unwrap();
    assert_eq!(names(&named), ["pontoon.toml", "Dockerfile"]);
    assert_eq!(text(&named, "Dockerfile"), "FROM registry.example.org:5000/shop@sha256:12\n");
    assert_eq!(text(&named, "pontoon.toml"), "name = \"shop\"\n\n[build]\nruntime = \"dockerfile\"\n");

    let mut saved = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    header.set_mode(0o644);
    saved.append_data(&mut header, "manifest.json", io::empty()).unwrap();
    header.set_entry_type(tar::EntryType::Symlink);
    saved.append_link(&mut header, "a/layer.tar", "../b/layer.tar").unwrap();
    let saved = saved.into_inner().unwrap();
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(&saved).unwrap();
    for bytes in [saved, gzip.finish().unwrap()] {
        let file = folder.path().join("image");
        fs::write(&file, bytes).unwrap();
        let packed = pack_image(folder.path(), file.to_str().unwrap()).unwrap();
        assert_eq!(names(&packed), ["pontoon.toml", "manifest.json", "a/layer.tar -> ../b/layer.tar"]);
        assert!(text(&packed, "pontoon.toml").ends_with("runtime = \"image\"\n"));
    }
    for (image, part) in [("shop.tar.gz", "neither a file"), ("a b", "neither a file")] {
        let error = pack_image(folder.path(), image).unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    let exported = folder.path().join("exported.tar");
    fs::write(&exported, tar::Builder::new(Vec::new()).into_inner().unwrap()).unwrap();
    let error =
        format!("{:#}", anyhow::Error::from(pack_image(folder.path(), exported.to_str().unwrap()).unwrap_err()));
    assert!(error.contains("docker save"), "{error}");
}

#[test]
fn files_that_look_like_secrets_are_packed_and_listed() {
    let key = "-----BEGIN PRIVATE KEY-----\nMII\n";
    let folder = tree(&[
        (".env", "A=1"),
        (".env.production", "A=1"),
        (".env.example", "A="),
        ("certs/site.key", key),
        ("certs/site.pem", "-----BEGIN CERTIFICATE-----\n"),
        ("i18n.key", "title"),
    ]);
    let packed = pack_all(folder.path());
    assert_eq!(packed.files.len(), 6);
    assert_eq!(packed.secrets, [".env", ".env.production", "certs/site.key"].map(PathBuf::from));
}

#[test]
fn the_same_tree_gives_the_same_digest_at_any_place_and_time() {
    let files = [("b/2", "two"), ("a", "one"), ("b/1", "three")];
    let one = tree(&files);
    let mut reversed = files;
    reversed.reverse();
    let other = tree(&reversed);
    let long_ago = std::time::SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1_000_000);
    File::options().write(true).open(other.path().join("a")).unwrap().set_modified(long_ago).unwrap();
    fs::set_permissions(other.path().join("a"), fs::Permissions::from_mode(0o600)).unwrap();

    let digest = |folder: &Path| Digest::of(&fs::read(pack_all(folder).file.path()).unwrap());
    assert_eq!(digest(one.path()), digest(other.path()));
    write(other.path(), &[("a", "One")]);
    assert_ne!(digest(one.path()), digest(other.path()));
}

#[test]
fn links_are_stored_as_links_and_executables_stay_executable() {
    let folder = tree(&[("data/x", ""), ("start.sh", "#!/bin/sh")]);
    fs::set_permissions(folder.path().join("start.sh"), fs::Permissions::from_mode(0o700)).unwrap();
    symlink("data", folder.path().join("current")).unwrap();
    symlink("nowhere", folder.path().join("dangling")).unwrap();
    assert_eq!(
        names(&pack_all(folder.path())),
        ["current -> data", "dangling -> nowhere", "data", "data/x", "start.sh*"]
    );
}

#[test]
fn names_beyond_100_bytes_survive() {
    let long = format!("{}/{}", "d".repeat(90), "f".repeat(120));
    let folder = tree(&[(&long, "x")]);
    assert_eq!(names(&pack_all(folder.path()))[1], long);
}

#[test]
fn sockets_are_left_out_and_listed() {
    let folder = tree(&[("app.py", "")]);
    let _socket = UnixListener::bind(folder.path().join("app.sock")).unwrap();
    let packed = pack_all(folder.path());
    assert_eq!(packed.left_out, [PathBuf::from("app.sock")]);
    assert_eq!((names(&packed), packed.files), (vec!["app.py".to_owned()], vec![PathBuf::from("app.py")]));
}

#[test]
fn a_source_that_is_too_large_is_refused_with_its_largest_files() {
    let folder = tree(&[("model.bin", &"x".repeat(5_000)), ("app.py", "")]);
    for (limits, part) in [
        (Limits { unpacked: 4_000, ..Limits::default() }, "5000 bytes, but the limit is 4000"),
        (Limits { entries: 1, ..Limits::default() }, "2 files, but the limit is 1"),
        (Limits { packed: 50, ..Limits::default() }, "exceeds the limit of 50 bytes"),
    ] {
        let error = pack(folder.path(), limits).unwrap_err().to_string();
        assert!(error.contains(part) && error.contains("model.bin") && error.contains(IGNORE_FILE), "{error}");
    }
}

#[test]
fn nothing_is_packed_past_the_limit() {
    let written = Rc::new(Cell::new(0));
    let mut limited = Limited { inner: Vec::new(), written: written.clone(), most: 5 };
    assert_eq!(limited.write(&[0; 4]).unwrap(), 4);
    assert_eq!(limited.write(&[0; 4]).unwrap(), 4);
    assert!(limited.write(&[0; 4]).is_err());
    assert_eq!((limited.inner.len(), written.get()), (8, 8));
}

#[test]
fn nothing_to_pack_is_an_error() {
    let folder = tree(&[(".git/HEAD", "x")]);
    assert!(matches!(pack(folder.path(), Limits::default()), Err(PackError::Empty { .. })));
    let file = folder.path().join(".git/HEAD");
    assert!(matches!(pack(&file, Limits::default()), Err(PackError::NotADirectory { .. })));
}

#[test]
fn an_archive_leaves_no_temporary_file() {
    let folder = tree(&[("app.py", "")]);
    let packed = pack_all(folder.path());
    let path = packed.file.path().to_owned();
    assert!(path.exists());
    drop(packed);
    assert!(!path.exists());
}

#[test]
fn what_only_a_dockerignore_leaves_out_is_named_unless_a_dockerfile_is_built() {
    let rules = [(".dockerignore", "pictures\nfly.toml\n*.log"), (".gitignore", "*.log")];
    let folder = tree(&[rules[0], rules[1], ("pictures/a", ""), ("fly.toml", ""), ("a.log", "")]);
    let packed = pack_all(folder.path());
    assert!(packed.docker_note("static").unwrap().contains("leaves out pictures, although"));
    assert!(packed.docker_note("dockerfile").is_none() && packed.files.contains(&"fly.toml".into()));
}

#[test]
fn settings_that_a_dockerignore_leaves_out_are_named() {
    let warnings = |rules| pack_all(tree(&[(".dockerignore", rules), ("app.json", "{}")]).path()).warnings.concat();
    assert!(warnings("*.json").contains("add the line !app.json"));
    assert_eq!(warnings("*.json\n!app.json"), "");
}

#[test]
fn ignore_rules_that_cannot_be_read_are_not_skipped_silently() {
    let utf16: Vec<u8> = "\u{feff}secret\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let with = |name: &str, rules: &[u8]| {
        let folder = tree(&[("secret", ""), ("app", "")]);
        fs::write(folder.path().join(name), rules).unwrap();
        pack(folder.path(), Limits::default()).map_err(|error| format!("{:#}", anyhow::Error::from(error)))
    };
    for (rules, cause) in [
        (&utf16[..], "UTF-16"),
        (b"caf\xe9\nsecret", "not saved as UTF-8"),
        (b"a\rsecret\r", "end in CR"),
        (b"{a\n", "{a"),
    ] {
        assert!(with(".pontoonignore", rules).unwrap_err().contains(cause), "{cause}");
        assert!(with(".gitignore", rules).unwrap().warnings.concat().contains(cause), "{cause}");
    }
    assert_eq!(with(".dockerignore", &utf16).unwrap().ignored, [PathBuf::from("secret")]);
}

#[test]
fn a_refusal_for_too_many_files_names_their_folder() {
    let folder = tree(&[("video", "large, but only one")]);
    (0..30).for_each(|at| write(folder.path(), &[(&format!("var/cache/{at}"), "")]));
    let refusal = pack(folder.path(), Limits { entries: 10, ..Limits::default() }).unwrap_err().to_string();
    assert!(refusal.contains("largest: var/cache (31 files)"), "{refusal}");
}

#[test]
fn without_a_dockerfile_a_dockerignore_keeps_only_private_files_out() {
    let folder = tree(&[(".dockerignore", "*"), ("pom.xml", ""), ("src/A.java", ""), ("src/.env", "")]);
    let packed = pack_all(folder.path());
    assert_eq!(packed.files, [".dockerignore", "pom.xml", "src/A.java"].map(PathBuf::from));
    assert!(packed.warnings.concat().contains("private: pom.xml, src/A.java"), "{:?}", packed.warnings);
    assert!(packed.docker_note("java-21").unwrap().contains("leaves out src/.env"));
}

#[test]
fn the_file_that_ignores_everything_is_named() {
    for file in [".gitignore", IGNORE_FILE, DOCKER_IGNORE_FILE] {
        let error = pack(tree(&[(file, "*"), ("index.html", "")]).path(), Limits::default()).unwrap_err();
        assert!(error.to_string().contains(&format!("has no files to deploy: {file} leaves")), "{error}");
    }
}

#[test]
fn a_dockerignore_counts_in_full_unless_it_leaves_no_app() {
    let jekyll = [("Gemfile", "gem 'jekyll'"), ("_config.yml", "")];
    let vite = [("package.json", r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "6"}}"#)];
    let python = [("requirements.txt", ""), ("Procfile", "web: python -m http.server")];
    let built = [("go.mod", "module a"), ("server", ""), ("Procfile", "web: ./server")];
    for (app, rules) in [
        (&jekyll[..], "plans.md"),
        (&jekyll, "*\n!_config.yml"),
        (&vite, "*.md"),
        (&python, "plans.md"),
        (&python, "*\n!requirements.txt"),
        (&built, "*\n!server"),
        (&[("pom.xml", "")], "*\nplans.md"),
    ] {
        let folder = tree(&[app, &[(DOCKER_IGNORE_FILE, rules), ("plans.md", "")]].concat());
        assert!(!pack_all(folder.path()).files.contains(&"plans.md".into()), "{app:?} with {rules:?}");
    }
}

#[test]
fn the_folders_around_an_upload_do_not_count() {
    let folder = tree(&[(".git/HEAD", ""), (".gitignore", "a"), ("shop/a", ""), ("shop/b", "")]);
    assert_eq!(pack_uploaded(&folder.path().join("shop")).unwrap().files, ["a", "b"].map(PathBuf::from));
}

#[test]
fn a_dockerignore_for_a_built_program_does_not_leave_out_its_code() {
    let go = [("go.mod", "module shelf"), ("main.go", "package main"), ("public/index.html", "")];
    let has_code = |rules, more: &[(&str, &str)]| {
        let folder = tree(&[&go[..], &[(DOCKER_IGNORE_FILE, rules)], more].concat());
        pack_all(folder.path()).files.contains(&"main.go".into())
    };
    assert!(has_code("**\n!shelf\n!public\n!public/**", &[]));
    assert!(has_code("*\n!go.mod\n!shelf", &[]));
    assert!(has_code("*\n!bin\n!public", &[("Procfile", "web: bin/shelf")]));
    // Each of these is a site, of which more would be served.
    assert!(!has_code("*\n!index.html", &[("index.html", "")]));
    assert!(!has_code("*\n!public/index.html", &[("public/draft.html", "")]));
    assert!(!has_code("*\n!public", &[("pontoon.toml", "[static]\nroot = 'public'")]));
}

#[test]
fn only_the_mounts_of_a_compose_file_that_docker_ignores_are_packed() {
    let compose = "services: {a: {build: ., volumes: ['./data:/data'], environment: {PASSWORD: hunter2}}}";
    let folder = tree(&[("Dockerfile", "FROM a"), (DOCKER_IGNORE_FILE, "*.yaml"), ("compose.yaml", compose)]);
    let packed = pack_all(folder.path());
    assert!(!names(&packed).contains(&"compose.yaml".into()) && !text(&packed, MOUNTS_FILE).contains("hunter2"));
    let (_, detected) = crate::examine(packed.file.path(), &Default::default()).unwrap();
    assert_eq!(detected.data_folders, Some(["/data".to_owned()].into()));
}
