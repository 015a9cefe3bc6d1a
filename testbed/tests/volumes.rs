//! Volumes of apps, in real containers.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use pontoon_api::call;
use pontoon_model::VolumeAction;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::skip::{python_or_skip, root_or_skip};
use pontoon_testbed::{Cluster, Options, api, app, until};

const HOST: &str = "diary.localhost";

/// Writes each path that is asked for into a file, and returns the file.
const SERVER: &str = r#"
import http.server, os

class Diary(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with open("/data/diary", "a+") as diary:
            if self.path != "/":
                print(self.path, file=diary, flush=True)
                os.fsync(diary.fileno())
            diary.seek(0)
            text = diary.read().encode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *args):
        pass

http.server.ThreadingHTTPServer(("0.0.0.0", int(os.environ["PORT"])), Diary).serve_forever()
"#;

fn diary(folder: &Path) -> Result<String> {
    let manifest = "name = \"diary\"\n[volumes]\nkept = { path = \"/data\", size = \"20M\" }\n";
    let procfile = ("Procfile", "web: python3 server.py\n");
    let files = [procfile, ("requirements.txt", ""), ("server.py", SERVER), ("pontoon.toml", manifest)];
    Ok(app::write(folder, "diary", &files)?.to_string_lossy().into_owned())
}

#[test]
fn what_an_app_writes_to_a_volume_outlives_deploys_and_restarts() -> Result<()> {
    if !python_or_skip("volumes") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    let folder = tempfile::tempdir()?;
    let source = diary(folder.path())?;
    cluster.run(&["deploy", &source])?.ok()?;
    let mut written = BTreeSet::new();
    let mut write = |entry: &str| {
        let (status, text) = cluster.get(0, HOST, entry)?;
        ensure!(status == 200, "{status}: {text}");
        written.insert(entry.to_owned());
        let found: BTreeSet<String> = text.lines().map(str::to_owned).collect();
        ensure!(found == written, "written: {written:?}, found: {found:?}");
        Ok(())
    };
    write("/first")?;
    cluster.run(&["deploy", &source])?.ok()?;
    write("/after-a-deploy")?;
    cluster.run(&["restart", "--app", "diary"])?.ok()?;
    write("/after-a-restart")?;
    let printed = cluster.run(&["run", "--app", "diary", "cat /data/diary"])?.ok()?;
    ensure!(printed.contains("/after-a-restart"), "a one-off has the volume: {printed}");

    let volumes = cluster.json(&["volume", "list"])?;
    ensure!(volumes[0]["name"] == "kept" && volumes[0]["in_use"] == true, "{volumes}");
    let used = cluster.run(&["volume", "remove", "kept", "--yes", "--app", "diary"])?.failed(1)?;
    ensure!(used.contains("uses kept; scale web of diary to 0 first"), "{used}");
    let beside = cluster.run(&["deploy", "--preview", &source])?.failed(1)?;
    ensure!(beside.contains("only one release can use at a time"), "{beside}");

    // A destroyed app leaves its volume, until somebody removes that.
    cluster.run(&["app", "remove", "diary", "--yes"])?.ok()?;
    let volumes = cluster.json(&["volume", "list"])?;
    ensure!(volumes[0]["in_use"] == false, "{volumes}");
    let created = cluster.run(&["app", "create", "diary"])?;
    ensure!(created.stderr.contains("diary inherits 1 volume"), "{created:?}");
    cluster.run(&["app", "remove", "diary", "--yes"])?.ok()?;
    until("the volume to be removed", PATIENCE, || {
        cluster.run(&["volume", "remove", "kept", "--yes", "--app", "diary"])?.ok()
    })?;
    ensure!(cluster.json(&["volume", "list"])?.as_array().is_some_and(Vec::is_empty));
    Ok(())
}

#[test]
fn a_volume_of_an_image_is_kept_and_a_database_outside_it_is_adopted() -> Result<()> {
    if !python_or_skip("volumes") || !root_or_skip("reading what a container has written") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let dockerfile = "FROM pontoon/run-python-3.13:1\nUSER root\nCOPY server.py /\nVOLUME /data\nCMD [\"python3\", \"/server.py\"]\n";
    let source = app::write(folder.path(), "diary", &[("Dockerfile", dockerfile), ("server.py", SERVER)])?;
    let deploy = || cluster.run(&["deploy", &source.to_string_lossy(), "--app", "diary"]);
    cluster.run(&["app", "create", "diary"])?.ok()?;
    let deployed = deploy()?;
    ensure!(deployed.stderr.contains("so that is the volume data"), "{deployed:?}");
    cluster.get(0, HOST, "/first")?;

    cluster
        .run(&[
            "exec",
            "--app",
            "diary",
            "python3 -c 'import sqlite3; sqlite3.connect(\"/srv/shop.db\").execute(\"CREATE TABLE a (b)\")'",
        ])?
        .ok()?;
    let until_seen = |path: &str| {
        until("the agent to see the database", PATIENCE, || {
            let usage = cluster.json(&["top"])?;
            ensure!(usage["unkept_files"][0]["paths"][0] == path, "{usage}");
            Ok(())
        })
    };
    until_seen("/srv/shop.db")?;
    let restarted = cluster.run(&["restart", "--app", "diary"])?;
    ensure!(restarted.stderr.contains("`pontoon volume remove srv --app diary` undoes that"), "{restarted:?}");
    deploy()?.ok()?;
    cluster.run(&["exec", "--app", "diary", "test -s /srv/shop.db"])?.ok()?;
    ensure!(cluster.get(0, HOST, "/")?.1.contains("/first"));

    fs::write(source.join("pontoon.toml"), "[volumes]\nrenamed = { path = \"/data\" }\n")?;
    let refused = deploy()?.failed(1)?;
    ensure!(refused.contains("the files of diary are in the volume data"), "{refused}");

    // Now /data is an anonymous volume of Docker's.
    fs::write(source.join("pontoon.toml"), "[container]\nimage_volumes = false\n")?;
    let deployed = deploy()?;
    ensure!(deployed.stderr.contains("does not mount the volume data"), "{deployed:?}");
    cluster.run(&["exec", "--app", "diary", "touch /data/shop.db"])?.ok()?;
    until_seen("/data/shop.db")?;
    let deployed = deploy()?;
    ensure!(deployed.stderr.contains("has written /data, so that is now in the volume data-2"), "{deployed:?}");
    cluster.run(&["exec", "--app", "diary", "test -e /data/shop.db"])?.ok()?;
    Ok(())
}

#[test]
fn volumes_are_watched_moved_and_restored() -> Result<()> {
    if !root_or_skip("copies of volumes") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    cluster.run(&["deploy", &diary(folder.path())?])?.ok()?;
    let volume = |cluster: &Cluster, args: &[&str]| cluster.run(&[&["volume"], args, &["--app", "diary"]].concat());
    let show = |cluster: &Cluster| cluster.json(&["volume", "show", "--app", "diary"]);
    let has = |cluster: &Cluster, entries: &str| {
        let found = cluster.get(0, HOST, "/")?;
        ensure!(found == (200, entries.to_owned()), "{found:?}");
        Ok(())
    };
    cluster.get(0, HOST, "/first")?;
    cluster
        .run(&["exec", "--app", "diary", "head -c 24000000 /dev/urandom >/data/large; md5sum /data/large >/data/sum"])?
        .ok()?;
    cluster.until_problem("diary: volume kept uses 22M of 20M")?;
    volume(&cluster, &["snapshot"])?.ok()?;
    let before = show(&cluster)?;
    ensure!(before["snapshots"][0]["location"]["place"]["host"] != before["volumes"][0]["host"], "{before}");
    cluster.get(0, HOST, "/second")?;

    // The leader dies while the app is stopped, and the next one finishes the move.
    let leader = cluster.leader()?;
    let start = call::start_volume_task(&"diary".parse()?, &VolumeAction::Move { to: None });
    let (status, text) = api::send(cluster.rest(0), cluster.token(), start)?;
    ensure!(status == 200, "{text}");
    until("the app to be stopped", PATIENCE, || {
        ensure!(show(&cluster)?["task"]["halted"] == true);
        Ok(())
    })?;
    cluster.controllers[leader].kill()?;
    until("the move", PATIENCE, || {
        let now = show(&cluster)?;
        ensure!(now["volumes"][0]["host"] != before["volumes"][0]["host"], "{now}");
        has(&cluster, "/first\n/second\n")
    })?;
    cluster.run(&["exec", "--app", "diary", "md5sum --check /data/sum"])?.ok()?;

    until("a snapshot on the other host", PATIENCE, || {
        let now = show(&cluster)?;
        ensure!(now["snapshots"][1]["location"]["place"]["host"] == before["volumes"][0]["host"], "{now}");
        Ok(())
    })?;

    let asked = volume(&cluster, &["restore"])?.failed(2)?;
    ensure!(asked.contains("discards later writes") && asked.contains("--yes"), "{asked}");
    volume(&cluster, &["restore", "1", "--yes"])?.ok()?;
    has(&cluster, "/first\n")?;

    // The command that a restore prints brings back writes that are in no snapshot.
    cluster.get(0, HOST, "/unsaved")?;
    let mut said = volume(&cluster, &["restore", "1", "--yes"])?;
    for expected in ["/first\n/unsaved\n", "/first\n"] {
        let command = said.stderr.split('`').find_map(|part| part.strip_prefix("pontoon volume restore "));
        let arguments = command.with_context(|| format!("{said:?}"))?.split(' ');
        said = cluster.run(&Vec::from_iter(["volume", "restore", "--yes"].into_iter().chain(arguments)))?;
        has(&cluster, expected)?;
    }

    // A damaged snapshot changes nothing.
    cluster.get(0, HOST, "/third")?;
    let on_hosts = |path: &str| -> Vec<PathBuf> {
        cluster.agent_data().iter().map(|data| data.join("volumes").join(path)).filter(|path| path.exists()).collect()
    };
    let snapshot = on_hosts(before["snapshots"][0]["location"]["path"].as_str().context("a path")?);
    let packs =
        fs::read_dir(snapshot[0].join("data"))?.flatten().flat_map(|folder| fs::read_dir(folder.path())).flatten();
    let largest =
        packs.flatten().map(|pack| pack.path()).max_by_key(|pack| fs::metadata(pack).map_or(0, |found| found.len()));
    fs::File::options().write(true).open(largest.context("no pack")?)?.write_all_at(b"damage", 1_000_000)?;
    let refused = volume(&cluster, &["restore", "1", "--yes"])?.failed(1)?;
    ensure!(refused.contains("is damaged") && refused.contains("unchanged"), "{refused}");

    let pruned = volume(&cluster, &["prune", "--snapshots", "--yes"])?;
    ensure!(pruned.stderr.contains("SET ASIDE") && pruned.stderr.contains("diary/kept"), "{pruned:?}");
    pruned.ok()?;
    cluster.empty_trash()?;
    until("only the volume and its state to be left", PATIENCE, || {
        // It has a state only once it has been copied.
        let left = on_hosts("diary").into_iter().flat_map(fs::read_dir).flatten().flatten();
        let left = Vec::from_iter(left.map(|entry| entry.file_name().to_string_lossy().replace(".state", "")));
        ensure!(!left.is_empty() && left.iter().all(|name| *name == left[0]), "{left:?}");
        Ok(())
    })?;
    has(&cluster, "/first\n/third\n")?;

    // A volume that has vanished is not replaced with an empty one.
    volume(&cluster, &["snapshot"])?.ok()?;
    let current = show(&cluster)?["volumes"][0]["folder"].as_str().context("a folder")?.replace("volumes/", "");
    fs::remove_dir_all(&on_hosts(&current)[0])?;
    let refused = cluster.run(&["restart", "--app", "diary"])?.failed(1)?;
    ensure!(refused.contains("is missing; mount its disk"), "{refused}");
    volume(&cluster, &["restore", "--yes"])?.ok()?;
    has(&cluster, "/first\n/third\n")
}

#[test]
fn files_go_in_and_out_of_volumes_and_snapshots() -> Result<()> {
    if !root_or_skip("copies of volumes") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let source = diary(folder.path())?;
    let target = tempfile::tempdir()?;
    cluster.run(&["backup", "set", &target.path().to_string_lossy()])?.ok()?;
    cluster.run(&["deploy", &source])?.ok()?;
    let run = |args: &[&str]| cluster.run(&[args, &["--app", "diary"]].concat());
    let local = |name: &str| folder.path().join(name).to_string_lossy().into_owned();

    let old = app::write(folder.path(), "old", &[("diary", "/imported\n"), ("a b", "text")])?;
    std::os::unix::fs::symlink("/etc", old.join("link"))?;
    let refused = run(&["volume", "import", &local("old"), "--yes"])?.failed(1)?;
    ensure!(refused.contains("lead out of the volume") && refused.contains("unchanged"), "{refused}");
    run(&["volume", "import", &local("old"), "--yes", "--allow-outside-links"])?.ok()?;
    let diary = until("the app to answer", PATIENCE, || {
        cluster.get(0, HOST, "/later").and_then(|(status, text)| (status == 200).then_some(text).context("not 200"))
    })?;
    ensure!(diary == "/imported\n/later\n", "{diary}");

    run(&["volume", "export", &local("all.tar.gz")])?.ok()?;
    let listed = run(&["volume", "files"])?.ok()?;
    ensure!(listed.contains("kept/a b") && listed.contains("kept/link"), "{listed}");
    ensure!(run(&["volume", "files", "kept/none"])?.failed(1)?.contains("has no"));

    // One file comes back from the snapshot. Number 1 is the files that the import has replaced.
    cluster.run(&["exec", "--app", "diary", "rm '/data/a b'"])?.ok()?;
    run(&["volume", "export", &local("one"), "--snapshot", "2", "--path", "kept/a b"])?.ok()?;
    run(&["cp", &local("one/a b"), ":/data"])?.ok()?;
    run(&["cp", ":/data", &local("back")])?.ok()?;
    ensure!(
        fs::read_to_string(local("back/a b"))? == "text" && fs::read_link(local("back/link"))? == Path::new("/etc")
    );
    ensure!(run(&["cp", ":/data/none", &local("none")])?.failed(1)?.contains("nothing was copied"));

    cluster.run(&["app", "create", "copy"])?.ok()?;
    cluster.run(&["deploy", &source, "--app", "copy"])?.ok()?;
    let copied = || cluster.run(&["exec", "--app", "copy", "cat /data/diary; rm /data/diary"])?.ok();
    cluster.run(&["volume", "restore", "--from", "diary", "--app", "copy", "--yes"])?.ok()?;
    ensure!(copied()? == diary);
    cluster
        .run(&["volume", "import", &local("all.tar.gz"), "--app", "copy", "--yes", "--allow-outside-links"])?
        .ok()?;
    ensure!(copied()? == diary);

    // restic needs only the target and its passphrase, or this password.
    let repository = &cluster.json(&["volume", "repositories", "--app", "diary"])?[0];
    let path = target.path().join(repository["location"]["path"].as_str().context("no path")?);
    ensure!(path.join("password.age").is_file());
    let restic = |args: &[&str]| {
        let mut restic = std::process::Command::new("restic");
        restic
            .env("RESTIC_PASSWORD", repository["password"].as_str().unwrap_or_default())
            .arg("--no-cache")
            .arg("--repo")
            .arg(&path);
        let output = restic.args(args).output().context("cannot run restic; `make setup` installs it")?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    };
    restic(&["check", "--read-data"])?;
    restic(&["restore", "latest", "--target", &local("restic")])?;
    ensure!(fs::read_to_string(local("restic/kept/diary"))? == diary);
    damage_found_by_a_read_ends_the_repository(&cluster, &path, &local("damaged.tar"))
}

fn damage_found_by_a_read_ends_the_repository(cluster: &Cluster, repository: &Path, export: &str) -> Result<()> {
    let volume = |args: &[&str]| cluster.run(&[&["volume"], args, &["--app", "diary"]].concat());
    // Large enough for an export to have begun when it meets the damage.
    cluster.run(&["exec", "--app", "diary", "head -c 3000000 /dev/urandom >/data/large"])?.ok()?;
    volume(&["snapshot"])?.ok()?;
    let damage = "printf xxxx | dd of=$(ls -S data/*/* | head -1) bs=1 seek=2900000 conv=notrunc status=none";
    ensure!(std::process::Command::new("sh").args(["-ec", damage]).current_dir(repository).status()?.success());
    let said = volume(&["export", export, "--snapshot", "3"])?.failed(1)?;
    ensure!(said.contains("is damaged: a part of a file") && said.contains("nothing was written"), "{said}");
    cluster.until_problem("found their repository damaged")?;
    let said = volume(&["restore", "3", "--yes"])?.failed(1)?;
    ensure!(said.contains("is damaged") && said.contains("unchanged"), "{said}");
    volume(&["snapshot"])?.ok()?;
    volume(&["restore", "--yes"])?.ok().map(drop)
}
