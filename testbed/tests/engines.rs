//! `pontoon dev`, and the agent's tests of Dockerfiles, on newer versions of Docker, which build in another way.

use anyhow::Result;
use pontoon_testbed::lab::images::Engine;
use pontoon_testbed::lab::{Shell, Site};
use pontoon_testbed::{binary, skip};

/// The agent's tests ask for those of Python.
const IMAGES: [&str; 5] = [
    "pontoon/run-python-3.13:1",
    "pontoon/build-python-3.13:1",
    "pontoon/base:bookworm",
    "pontoon/run-base:1",
    "pontoon/build-base:1",
];
const DOCKERFILE: &str = r#"
FROM pontoon/run-base:1
RUN head -c 3000000 /dev/urandom >/tmp/noise
COPY . /app
WORKDIR /app
CMD ["perl", "server.pl"]
"#;

#[test]
fn newest_docker() -> Result<()> {
    builds_and_runs_apps(Engine::Newest)
}

#[test]
fn docker_of_debian_13() -> Result<()> {
    builds_and_runs_apps(Engine::Stable)
}

fn builds_and_runs_apps(engine: Engine) -> Result<()> {
    if !skip::lab_or_skip("other versions of Docker") {
        return Ok(());
    }
    let machines = engine.start_alone(&IMAGES)?;
    let machine = machines.shell(Site::A);
    machine.copy(binary::pontoon()?, "/usr/local/bin/pontoon")?;
    machine.copy(binary::agent_tests()?, "/usr/local/bin/")?;
    machine.until("docker version")?;
    use_dev(machine).map_err(|error| error.context(machine.read("/srv/dev.log").unwrap_or_default()))?;

    let tests = "PONTOON_REQUIRE_DOCKER=1 agent-tests";
    machine.says(format!("{tests} --test-threads 2 docker_image::"), &["... ok"])?;
    // Their builds share Docker's own bridge.
    machine.says(format!("{tests} --test-threads 1 docker_walls::"), &["... ok"]).map(drop)
}

fn use_dev(machine: Shell) -> Result<()> {
    machine.copy("examples/procfile-hello", "/srv/built")?;
    machine.ok(r#"sed -i '/^runtime/a command = "perl -c server.pl"' /srv/built/pontoon.toml"#)?;
    start_dev(machine, "--deploy /srv/built")?;
    until_served(machine, "procfile-hello")?;
    stop_dev(machine, "KILL")?;
    start_dev(machine, "")?;
    until_served(machine, "procfile-hello")?;
    an_image_runs_also_after_it_was_fetched(machine)?;
    stop_dev(machine, "INT")?;
    machine.prints("cat /run/dev.code", "0")?;
    machine.prints("docker ps --all --quiet; docker network ls --quiet --filter name=pontoon-", "")
}

fn an_image_runs_also_after_it_was_fetched(machine: Shell) -> Result<()> {
    machine.ok("mkdir /srv/image; cp /srv/built/server.pl /srv/image")?;
    machine.write("/srv/image/Dockerfile", DOCKERFILE)?;
    machine.ok("pontoon app create image; pontoon deploy /srv/image --app image")?;
    let image = machine.output("docker image ls --quiet pontoon/bundle | head -n 1")?;
    machine.ok("pontoon scale web=0 --app image")?;
    machine.until(format!("! docker ps --all --quiet --filter ancestor={image} | grep ."))?;
    machine.ok(format!("docker image rm --force {image}; pontoon scale web=1 --app image"))?;
    until_served(machine, "image")
}

fn start_dev(machine: Shell, options: &str) -> Result<()> {
    machine.write("/run/dev.sh", &format!("echo $$ >/run/dev.pid; exec pontoon dev {options}"))?;
    machine.ok("rm -f /run/dev.code; setsid --fork sh -c 'sh /run/dev.sh; echo $? >/run/dev.code' >>/srv/dev.log 2>&1")
}

fn stop_dev(machine: Shell, signal: &str) -> Result<()> {
    machine.ok(format!("kill -{signal} $(cat /run/dev.pid)"))?;
    machine.until("test -s /run/dev.code")
}

fn until_served(machine: Shell, app: &str) -> Result<()> {
    let request = format!("timeout 5 busybox wget -O - --header 'Host: {app}.localhost' http://127.0.0.1:8000/");
    machine.until(format!("{request} | grep Hello"))
}
