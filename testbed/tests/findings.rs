//! What Pontoon sees of apps in real containers, and whether the commands that it prints mend them.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use pontoon_api::apps::findings::Findings;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::skip::{python_or_skip, root_or_skip};
use pontoon_testbed::{Cluster, Options, app, until};
use serde_json::Value;

/// Serves its own folder. It prints nothing about its connections, which last a moment.
const SERVER: &str = r#"
import http.server, os, pathlib, socket, sqlite3

def connect(host, port):
    with socket.socket() as one:
        return one.connect_ex((host, int(port)))

def count():
    with sqlite3.connect("shop.db") as db:
        db.execute("CREATE TABLE IF NOT EXISTS visits (a)")
        return db.execute("INSERT INTO visits VALUES (1)").lastrowid

def upload(name):
    pathlib.Path("photos/2027").mkdir(exist_ok=True)
    pathlib.Path("photos/2027", name).write_text(name)
    return os.environ["PONTOON_HOST"]

def save():
    pathlib.Path("notes.tmp").write_text("notes")
    os.replace("notes.tmp", "notes.json")

def mail():
    return os.environ["MAIL_KEY"]

class Shop(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if "BROKEN" in os.environ:
            return self.send_error(500)
        if not self.path.startswith("/do/"):
            return super().do_GET()
        action, *arguments = self.path.split("/")[2:]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(str(globals()[action](*arguments)).encode())

http.server.ThreadingHTTPServer(("0.0.0.0", int(os.environ["PORT"])), Shop).serve_forever()
"#;

struct Shop(Cluster);

impl Shop {
    fn deploy(more: &[(&str, &str)]) -> Result<Option<Self>> {
        if !python_or_skip("findings") || !root_or_skip("looking into containers") {
            return Ok(None);
        }
        let (shop, folder) = (Self(Cluster::start(Options::docker())?), tempfile::tempdir()?);
        let files = [("Procfile", "web: python3 server.py\n"), ("requirements.txt", ""), ("server.py", SERVER)];
        let source = app::write(folder.path(), "shop", &[&files, more].concat())?;
        shop.0.run(&["app", "create", "shop"])?.ok()?;
        let deployed = shop.0.json(&["deploy", &source.to_string_lossy(), "--app", "shop"])?;
        ensure!(deployed["findings"].is_array(), "{deployed}");
        Ok(Some(shop))
    }

    fn run(&self, words: &str) -> Result<String> {
        self.0.run(&Vec::from_iter(words.split(' ').chain(["--app", "shop"])))?.ok()
    }

    fn get(&self, path: &str) -> Result<String> {
        Ok(self.0.get(0, "shop.localhost", path)?.1)
    }

    /// Returns their fixes.
    fn until_found(&self, ids: &str) -> Result<BTreeMap<String, String>> {
        until(&format!("the findings {ids:?}"), PATIENCE * 2, || {
            let found: Findings = serde_json::from_str(&self.run("finding list -o json")?)?;
            ensure!(!found.pending && found.findings.iter().map(|one| &one.id).eq(ids.split_whitespace()), "{found:?}");
            Ok(found.findings.into_iter().map(|one| (one.id, one.fix)).collect())
        })
    }

    /// Runs the last command of a fix, as a shell reads it.
    fn follow(&self, fix: &str) -> Result<String> {
        let line = fix.rsplit('`').nth(1).context("it has no command")?;
        let words = std::process::Command::new("sh").args(["-c", &format!("printf '%s\\n' {line}")]).output()?.stdout;
        self.0.run(&Vec::from_iter(str::from_utf8(&words)?.lines().skip(1)))?.ok()
    }
}

#[test]
fn an_app_that_is_live_but_broken_has_findings_and_keeps_its_database_file() -> Result<()> {
    let files = [("index.html", "<script src=/a.js></script><a href=//localhost:3000>"), ("config.ini", "a = 1")];
    let Some(shop) = Shop::deploy(&files)? else { return Ok(()) };
    let found = shop.until_found("file_exposed:/config.ini local_url assets_fail")?;
    shop.0.until_problem("shop: it has severe findings (file_exposed)")?;
    for id in found.keys() {
        shop.run(&format!("finding dismiss {id}"))?;
    }
    ensure!(!shop.0.run(&["status"])?.ok()?.contains("severe findings"));
    ensure!(shop.run("finding dismiss page_fails").is_err());
    for path in ["/do/connect/127.0.0.1/6379", "/do/connect/127.0.0.1/25", "/do/mail", "/do/count"] {
        shop.get(path)?;
    }
    let fixes = shop
        .until_found("file_exposed:/shop.db missing_variable:MAIL_KEY local_database:valkey no_volume:/app/shop.db")?;
    ensure!(shop.run("app show")?.contains("MAIL_KEY=VALUE"));
    shop.follow(&fixes["no_volume:/app/shop.db"])?;
    shop.run("settings set volume.deep=/app/new/deep")?;
    shop.0.run(&["exec", "--app", "shop", "mkdir /app/new/beside"])?.ok()?;
    ensure!(shop.get("/do/count")? == "2");
    Ok(())
}

#[test]
fn uploads_of_all_servos_and_hosts_end_in_the_volume() -> Result<()> {
    let files = [("photos/shipped", "shipped"), ("pontoon.toml", "[health]\ntimeout = \"12s\"")];
    let Some(shop) = Shop::deploy(&files)? else { return Ok(()) };
    shop.run("scale 3")?;
    let mut hosts = BTreeMap::new();
    for round in 0..2 {
        shop.0.until_routed("shop", 3)?;
        shop.until_found(["", "no_volume:/app/photos"][round])?;
        for number in 0..20 {
            let (name, balancer) = (format!("{round}-{number}"), number % shop.0.listen.len());
            hosts.insert(name.clone(), shop.0.get(balancer, "shop.localhost", &format!("/do/upload/{name}"))?.1);
        }
        if round == 0 {
            shop.until_found("no_volume:/app/photos")?;
            let restarted = shop.run("restart -o json")?;
            ensure!(restarted.contains("no_volume:/app/photos"), "{restarted}");
        }
    }
    ensure!(hosts.values().min() != hosts.values().max(), "all went to one host");
    shop.follow(&shop.until_found("no_volume:/app/photos")?["no_volume:/app/photos"])?;
    until("all uploads", PATIENCE * 3, || {
        for name in hosts.keys() {
            ensure!(shop.get(&format!("/photos/2027/{name}"))? == *name, "{name} is missing");
        }
        Ok(())
    })?;
    shop.get("/do/upload/later")?;
    ensure!([shop.get("/photos/shipped")?, shop.get("/photos/2027/later")?] == ["shipped", "later"]);
    shop.until_found("")?;

    let failed = shop.0.run(&["settings", "set", "start=PORT=3000 python3 server.py", "--app", "shop"])?.failed(1)?;
    ensure!(failed.matches("finding wrong_address").count() == 2, "while it waits, and at the end: {failed}");
    shop.follow(&shop.until_found("wrong_address")?["wrong_address"])?;
    shop.until_found("")?;

    let failed = shop.run("env set BROKEN=1").err().context("it went live")?.to_string();
    ensure!(failed.contains("answers 500\nin case the app is still starting"), "{failed}");
    // The health check or the comparison with the live release may end it, and each names a command.
    let logs = failed.rsplit('`').find(|quoted| quoted.starts_with("pontoon logs --app shop"));
    let output = shop.follow(&format!("`{}`", logs.context(failed.clone())?))?;
    ensure!(output.contains("code 500"), "{output}");
    Ok(())
}

#[test]
fn an_app_keeps_what_it_writes_without_being_asked_and_no_request_fails() -> Result<()> {
    let Some(shop) = Shop::deploy(&[("photos/shipped", "shipped")])? else { return Ok(()) };
    shop.until_found("")?;
    shop.get("/do/upload/first")?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "project = \"default\"")?;
    let pruned = shop.0.run(&["project", "apply", &file.path().to_string_lossy(), "--prune"])?;
    ensure!(pruned.code == 1 && format!("{pruned:?}").contains("shop has written /app/photos"), "{pruned:?}");

    // The live release must serve its database file already, or the next one would be the first to expose it.
    let (is_done, mut visits) = (std::sync::atomic::AtomicBool::new(false), shop.get("/do/count")?.parse::<u32>()?);
    let restarted = std::thread::scope(|scope| {
        let restarting = scope.spawn(|| {
            let restarted = shop.0.run(&["env", "set", "A=1", "--app", "shop"]);
            is_done.store(true, std::sync::atomic::Ordering::Relaxed);
            restarted
        });
        while !is_done.load(std::sync::atomic::Ordering::Relaxed) {
            visits += 1;
            let count = shop.get("/do/count")?;
            ensure!(count == visits.to_string(), "visit {visits} was answered with {count}");
        }
        restarting.join().map_err(|_| anyhow::anyhow!("the restart has panicked"))?
    })?;
    ensure!(restarted.stderr.contains("`pontoon volume remove app-photos --app shop` undoes that"), "{restarted:?}");

    shop.run("rollback --with-env")?;
    ensure!(shop.get("/do/count")? == (visits + 1).to_string());
    ensure!([shop.get("/photos/shipped")?, shop.get("/photos/2027/first")?] == ["shipped", "first"]);
    shop.0.run(&["run", "--app", "shop", "test -s shop.db -a -s photos/2027/first"])?.ok()?;

    shop.run("volume remove app-photos --yes")?;
    shop.get("/do/upload/second")?;
    shop.run("restart")?;
    ensure!(shop.0.get(0, "shop.localhost", "/photos/2027/second")?.0 == 404);
    ensure!(shop.get("/do/count")? == (visits + 2).to_string());
    Ok(())
}

#[test]
fn a_file_that_is_saved_by_renaming_is_in_snapshots_and_restores_and_one_offs() -> Result<()> {
    let Some(shop) = Shop::deploy(&[])? else { return Ok(()) };
    let shell = |verb, script: &str| anyhow::Ok(shop.0.run(&[verb, "--app", "shop", script])?.ok()?.trim().to_owned());
    let save = |verb, text: &str| shell(verb, &format!("echo {text} >new; mv new state.json"));
    shop.until_found("")?;
    save("exec", "first")?;
    shop.run("volume adopt")?;
    save("run", "second")?;
    until("the one-off's version", PATIENCE, || {
        ensure!(shell("exec", "cat state.json")? == "second");
        Ok(())
    })?;
    save("exec", "third")?;
    ensure!(shell("run", "cat state.json")? == "third");
    save("exec", "fourth")?;
    shop.run("volume snapshot")?;
    save("exec", "damaged")?;
    shell("exec", "echo later >other.json")?;
    ensure!(shop.run("volume restore --yes").is_err_and(|refusal| refusal.to_string().contains("could not be undone")));
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("a"), "a")?;
    let imported = shop.run(&format!("volume import {} --volume loose-files --yes", folder.path().display()));
    ensure!(
        imported.as_ref().is_err_and(|refusal| refusal.to_string().contains("could not be undone")),
        "{imported:?}"
    );
    shop.run("volume adopt")?;
    shop.run("volume restore --yes")?;
    ensure!(shell("exec", "cat state.json")? == "fourth");
    shop.run("volume restore 2 --yes")?;
    ensure!(shell("exec", "cat state.json other.json")? == "damaged\nlater");

    save("exec", "fifth")?;
    shop.run("volume remove loose-files --yes")?;
    shop.0.run(&["trash", "restore", "del1"])?.ok()?;
    until("the volume from the trash", PATIENCE, || {
        ensure!(shell("exec", "cat state.json")? == "fifth");
        Ok(())
    })
}

#[test]
fn one_offs_and_cron_jobs_get_the_files_of_the_servo() -> Result<()> {
    let Some(shop) = Shop::deploy(&[("photos/shipped", "shipped")])? else { return Ok(()) };
    shop.until_found("")?;
    shop.0.run(&["cron", "set", "tidy", "@daily", "true", "--app", "shop"])?.ok()?;
    shop.get("/do/upload/first")?;
    until("the adoption", PATIENCE, || {
        ensure!(shop.run("volume show")?.contains("app-photos") && shop.get("/photos/2027/first")? == "first");
        Ok(())
    })?;

    shop.get("/do/save")?;
    let ran = shop.0.run(&["run", "--app", "shop", "cat photos/2027/first >>notes.json"])?;
    ensure!(ran.code == 0 && ran.stderr.contains("/app/notes.json in a volume"), "{ran:?}");
    ensure!(shop.get("/notes.json")? == "notesfirst");
    Ok(())
}

#[test]
fn the_databases_and_uploads_of_a_command_are_set_aside_and_its_other_files_are_not() -> Result<()> {
    let Some(shop) = Shop::deploy(&[])? else { return Ok(()) };
    let run = |line| shop.0.run(&["run", "--app", "shop", line]);
    let edited = run("echo '# edited' >>server.py && echo 1 >report.csv")?;
    ensure!(edited.code == 0 && !edited.stderr.contains("warning"), "{edited:?}");

    let seeded = run("mkdir uploads && printf seed >uploads/first && echo 1 >report.csv")?;
    ensure!(seeded.code == 0 && seeded.stderr.contains("written /app/uploads outside"), "{seeded:?}");
    shop.follow(&seeded.stderr)?;
    ensure!(shop.get("/uploads/first")? == "seed");
    let again = run("printf more >uploads/second")?;
    ensure!(again.code == 0 && !again.stderr.contains("warning"), "{again:?}");
    ensure!(shop.get("/uploads/second")? == "more");
    Ok(())
}

#[test]
fn a_promoted_preview_gets_the_files_of_the_live_servo() -> Result<()> {
    let Some(shop) = Shop::deploy(&[("photos/shipped", "shipped")])? else { return Ok(()) };
    shop.until_found("")?;
    shop.get("/do/upload/first")?;
    let folder = tempfile::tempdir()?;
    let source = app::write(
        folder.path(),
        "shop",
        &[("requirements.txt", ""), ("Procfile", "web: python3 -m http.server $PORT")],
    )?;
    shop.run(&format!("deploy {} --preview", source.display()))?;
    shop.run("promote")?;
    ensure!(shop.get("/photos/2027/first")? == "first" && !shop.get("/")?.contains("server.py"));
    Ok(())
}

#[test]
fn uploads_of_several_servos_are_a_problem_since_nothing_adopts_them() -> Result<()> {
    let Some(shop) = Shop::deploy(&[("photos/shipped", "shipped")])? else { return Ok(()) };
    shop.0.run(&["scale", "2", "--app", "shop"])?.ok()?;
    shop.0.run(&["protect", "--cluster"])?.ok()?;
    shop.get("/do/upload/first")?;
    let gap = "fails, shop loses the files that it has written to /app/photos";
    shop.0.until_problem(gap)?;
    let listed = shop.0.run(&["app", "list"])?;
    ensure!(listed.stderr.contains(gap), "{listed:?}");
    shop.0.run(&["protect", "shop", "--yes"])?.failed(1).map(drop)
}

#[test]
fn uploads_get_a_volume_and_a_replica_from_protect() -> Result<()> {
    let Some(shop) = Shop::deploy(&[("photos/shipped", "shipped")])? else { return Ok(()) };
    shop.until_found("")?;
    shop.get("/do/upload/first")?;
    shop.until_found("no_volume:/app/photos")?;
    let protected = shop.0.run(&["protect", "shop", "--yes"])?;
    ensure!(protected.stderr.contains("shop gets a volume for its files, with a replica"), "{protected:?}");
    ensure!(protected.stdout.contains("loses no answered write to its volumes"), "{protected:?}");
    ensure!(shop.get("/photos/2027/first")? == "first" && shop.get("/photos/shipped")? == "shipped");
    shop.0.run(&["protect", "shop", "--off", "--yes"])?.ok()?;
    ensure!(shop.0.json(&["volume", "show", "--app", "shop"])?["replica"].is_null());
    shop.get("/do/upload/second").map(drop)
}

#[test]
fn files_outside_volumes_are_a_gap_and_a_second_servo_shares_them() -> Result<()> {
    let Some(shop) = Shop::deploy(&[("photos/shipped", "shipped")])? else { return Ok(()) };
    shop.until_found("")?;
    shop.get("/do/upload/first")?;
    shop.until_found("no_volume:/app/photos")?;
    let verdicts = shop.0.run(&["status", "--sites"])?.ok()?;
    ensure!(verdicts.contains("shop loses the files that it has written to /app/photos"), "{verdicts}");

    let scaled = shop.0.run(&["scale", "2", "--app", "shop"])?;
    ensure!(scaled.stderr.contains("shop keeps /app/photos in the volume app-photos"), "{}", scaled.stderr);
    scaled.ok()?;
    for _ in 0..20 {
        ensure!(shop.get("/photos/2027/first")? == "first");
    }
    Ok(())
}

#[test]
fn services_that_are_empty_or_unused_are_named_until_they_are_not() -> Result<()> {
    let Some(shop) = Shop::deploy(&[])? else { return Ok(()) };
    for (kind, port, variable) in [("postgres", 5432, "A_URL"), ("mariadb", 3306, "B_URL")] {
        shop.0.run(&["db", "create", kind, kind])?.ok()?;
        shop.run(&format!("db attach {kind} --as {variable}"))?;
        shop.until_found(&format!("database_empty:{kind}"))?;
        if kind == "postgres" {
            shop.get("/do/count")?;
            shop.until_found("file_exposed:/shop.db database_unused:postgres no_volume:/app/shop.db")?;
            shop.run("finding dismiss file_exposed:/shop.db")?;
            shop.run("finding dismiss no_volume:/app/shop.db")?;
        }
        ensure!(shop.get(&format!("/do/connect/{kind}/{port}"))? == "0");
        let create = "echo 'CREATE TABLE a (b int);' | bash service.sh connect";
        shop.0.run(&["exec", "--app", kind, create])?.ok()?;
        shop.until_found("")?;
    }
    Ok(())
}

#[test]
fn an_adopted_file_that_is_saved_by_a_rename_is_no_finding() -> Result<()> {
    let Some(shop) = Shop::deploy(&[("photos/shipped", "shipped")])? else { return Ok(()) };
    shop.until_found("")?;
    shop.get("/do/save")?;
    shop.follow(&shop.until_found("no_volume:/app/notes.json")?["no_volume:/app/notes.json"])?;
    shop.until_found("")?;
    shop.get("/do/save")?;
    // Once this is found, the other file has been seen too.
    shop.get("/do/upload/first")?;
    shop.until_found("no_volume:/app/photos").map(drop)
}

#[test]
fn files_outside_volumes_are_missing_from_the_backups_until_they_are_adopted() -> Result<()> {
    let Some(shop) = Shop::deploy(&[("photos/shipped", "shipped")])? else { return Ok(()) };
    shop.until_found("")?;
    shop.get("/do/upload/first")?;
    shop.until_found("no_volume:/app/photos")?;
    let target = tempfile::tempdir()?;
    let refusal = shop.0.run(&["backup", "set", &target.path().to_string_lossy()])?.failed(1)?;
    ensure!(refusal.contains("its files in /app/photos are in no volume"), "{refusal}");
    let problem = || -> Result<Option<Value>> {
        let status: Value = serde_json::from_str(&shop.0.run(&["status", "-o", "json"])?.stdout)?;
        let mut problems = status["problem_details"].as_array().context("no problems")?.iter();
        Ok(problems.find(|problem| problem["kind"] == "data_not_in_target").cloned())
    };
    let found = problem()?.context("status does not name the files")?;
    ensure!(found["severity"] == "critical", "{found}");
    shop.follow(&format!("`{}`", found["actions"][0]["command"].as_str().context("it has no action")?))?;
    until("the end of the problem", PATIENCE, || problem()?.map_or(Ok(()), |left| Err(anyhow::anyhow!("{left}"))))
}

#[test]
fn a_project_file_fails_if_the_files_of_an_app_rule_out_its_second_servo() -> Result<()> {
    let Some(shop) = Shop::deploy(&[])? else { return Ok(()) };
    shop.until_found("")?;
    shop.get("/do/save")?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "project = \"default\"\n[apps.shop]\nscale = { web = 2 }\n")?;
    let refusal = shop.0.run(&["project", "apply", &file.path().to_string_lossy()])?.failed(1)?;
    ensure!(refusal.contains("shop stays at one servo"), "{refusal}");
    Ok(())
}

#[test]
fn a_second_servo_is_refused_at_once_if_a_new_file_rules_it_out() -> Result<()> {
    let Some(shop) = Shop::deploy(&[])? else { return Ok(()) };
    shop.until_found("")?;
    shop.get("/do/save")?;
    let refusal = shop.0.run(&["scale", "2", "--no-wait", "--app", "shop"])?.failed(1)?;
    ensure!(refusal.contains("shop stays at one servo"), "{refusal}");
    let autoscaled = shop.run("autoscale set --min 2 --max 3 --requests 20");
    ensure!(autoscaled.is_err_and(|refusal| refusal.to_string().contains("shop stays at one servo")));
    Ok(())
}

#[test]
fn a_printed_secret_reaches_nobody_who_may_not_read_variables() -> Result<()> {
    let printing = "web: echo \"key $KEY\"; test -z \"$EXIT\" && exec python3 server.py\n";
    let Some(shop) = Shop::deploy(&[("Procfile", printing)])? else { return Ok(()) };
    shop.run("env set KEY=former-secret")?;
    shop.run("env set KEY=present-secret")?;
    let failed = shop.0.run(&["env", "set", "EXIT=1", "--app", "shop"])?.failed(1)?;
    ensure!(failed.contains("key [hidden]") && !failed.contains("-secret"), "{failed}");

    let created = shop.0.json(&["token", "create", "--name", "agent", "--scope", "deploy-only:shop"])?;
    let as_agent = |words: &[&str]| {
        let mut command = shop.0.command(&[words, &["--app", "shop"]].concat())?;
        let output = command.env("PONTOON_TOKEN", created["token"].as_str().context("no token")?).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    until("both values in the log", PATIENCE, || {
        let all = shop.run("logs --since 1h")?;
        ensure!(all.contains("key former-secret") && all.contains("key present-secret"), "{all}");
        Ok(())
    })?;
    let seen = as_agent(&["logs", "--since", "1h"])?;
    ensure!(seen.contains("key [hidden]") && !seen.contains("-secret"), "{seen}");
    ensure!(!as_agent(&["logs", "--grep", "key present"])?.contains("key"));
    Ok(())
}
