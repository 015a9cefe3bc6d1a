//! Internal names between real containers.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, bail, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, app, docker, http, skip, until};

/// Answers `/HOST:PORT` with the page of that address, and `/` slowly with its own name.
const RELAY: &str = r#"
import http.server, os, time, urllib.request

class Relay(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            if self.path == "/":
                time.sleep(0.3)
                text = os.environ["PONTOON_APP"].encode()
            else:
                text = urllib.request.urlopen("http:/" + self.path, timeout=10).read()
        except OSError as error:
            text = f"failed: {error}".encode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(text)

http.server.ThreadingHTTPServer(("0.0.0.0", 8080), Relay).serve_forever()
"#;

/// Deploys a program on the host of `agent`.
fn deploy(cluster: &Cluster, folder: &Path, name: &str, program: &str, agent: usize) -> Result<()> {
    let host = cluster.json(&["host", "list"])?[agent]["name"].as_str().context("a host")?.to_owned();
    cluster.run(&["host", "label", &host, &format!("number={agent}")])?.ok()?;
    let manifest = format!("name = \"{name}\"\n[placement]\nlabels = {{ number = \"{agent}\" }}\n");
    let files = [
        ("Procfile", "web: python3 app.py\n"),
        ("requirements.txt", ""),
        ("app.py", program),
        ("pontoon.toml", &manifest),
    ];
    cluster.run(&["deploy", &app::write(folder, name, &files)?.to_string_lossy()])?.ok().map(drop)
}

#[test]
fn a_link_works_through_restarts_without_controllers_and_behind_a_firewall() -> Result<()> {
    if !skip::root_or_skip("links") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    deploy(&cluster, folder.path(), "front", RELAY, 0)?;
    deploy(&cluster, folder.path(), "api", RELAY, 1)?;
    let balancer = cluster.listen[0];
    let gets = move |address: &str, wanted: &str| {
        let (_, text) = http::get(balancer, "front.localhost", &format!("/{address}:8080"))?;
        ensure!(text.starts_with(wanted), "{address}: {text}");
        Ok(())
    };
    gets("web.internal", "front")?;
    cluster.run(&["link", "add", "api", "--app", "front"])?.ok()?;
    gets("api", "api")?;

    // The server dies at SIGTERM, so only a drain saves its requests.
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let asking = scope.spawn(|| {
            std::iter::repeat(())
                .take_while(|()| !is_done.load(Ordering::Relaxed))
                .try_for_each(|()| gets("api.internal", "api"))
        });
        let restarted = cluster
            .run(&["restart", "--app", "api"])
            .and_then(|output| output.ok())
            .and_then(|_| cluster.until_containers(2));
        is_done.store(true, Ordering::Relaxed);
        restarted.and(asking.join().expect("it does not panic"))
    })?;

    cluster.controllers.iter_mut().try_for_each(|controller| controller.kill())?;
    cluster.agents[0].kill()?;
    cluster.agents[0].restart()?;
    until("the link to work without controllers", PATIENCE, || gets("api", "api"))?;
    cluster.controllers.iter_mut().try_for_each(|controller| controller.restart())?;

    // Its port is taken, so the other agent can only be reached through a controller.
    let (taken, config) = (TcpListener::bind("127.0.0.1:0")?, cluster.agent_config(1).to_owned());
    let others = fs::read_to_string(&config)?.replace("neighbour_port", "# neighbour_port");
    fs::write(&config, format!("neighbour_port = {}\n{others}", taken.local_addr()?.port()))?;
    cluster.agents[1].kill()?;
    cluster.agents[1].restart()?;
    until("the link to work through a controller", PATIENCE, || gets("api", "api"))?;
    ensure!(cluster.agents[1].log().contains("set another `neighbour_port`"));

    cluster.run(&["link", "remove", "api", "--app", "front"])?.ok()?;
    until("the link to be gone", PATIENCE, || gets("api", "failed"))
}

/// The apps `front` and `api` of `links.py`, linked, on the first host.
struct OneHost {
    cluster: Cluster,
    folder: tempfile::TempDir,
}

impl OneHost {
    fn start() -> Result<Self> {
        let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
        for name in ["api", "front"] {
            deploy(&cluster, folder.path(), name, include_str!("links.py"), 0)?;
        }
        cluster.run(&["link", "add", "api", "--app", "front"])?.ok()?;
        cluster.until_containers(2)?;
        Ok(Self { cluster, folder })
    }

    /// The id and the address of an app's container.
    fn container(&self, app: &str) -> Result<(String, String)> {
        let running =
            docker::containers(self.cluster.name(), &["status=running", &format!("label=pontoon.app={app}")])?;
        let id = running.first().context("no container")?;
        Ok((id.clone(), inspect(id, ADDRESS)?))
    }

    /// `api` answers with the address that it sees: that of `front` if the kernel forwards, or else the bridge's.
    fn answers(&self, path: &str, wanted: &str) -> Result<()> {
        let (_, text) = self.cluster.get(0, "front.localhost", path)?;
        ensure!(text == wanted, "{path}: {text}, not {wanted}");
        Ok(())
    }

    /// Runs a Python program at `address` of `network`, in a container that is no servo.
    fn stranger(&self, network: &str, address: &str, program: &str) -> Result<String> {
        let name = self.cluster.name();
        let (network, label) = (format!("--network={network}"), format!("--label=pontoon.cluster={name}"));
        let program = format!("import socket, time\n{program}\ntime.sleep(60)");
        let run = ["run", "-d", &network, &label, "--entrypoint=python3", "pontoon/run-python-3.13:1", "-uc", &program];
        // Docker takes the lowest free address, and earlier servos have left some.
        for _ in 0..4 {
            let id = docker::docker(&run)?.trim().to_owned();
            if inspect(&id, ADDRESS)? == address {
                return Ok(id);
            }
        }
        bail!("Docker has not reused {address}")
    }
}

const ADDRESS: &str = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";

fn inspect(container: &str, format: &str) -> Result<String> {
    Ok(docker::docker(&["inspect", "--format", format, container])?.trim().to_owned())
}

#[test]
fn within_a_host_the_kernel_forwards_through_restarts_until_the_link_is_removed() -> Result<()> {
    if !skip::root_or_skip("links") {
        return Ok(());
    }
    let mut host = OneHost::start()?;
    let (front, own) = host.container("front")?;
    host.answers("/first/0", &own)?;

    host.cluster.agents[0].kill()?;
    host.answers("/first/0", &own).and(host.answers("/new/0", &own)).context("without the agent")?;
    host.cluster.agents[0].restart()?;
    // Longer than the new agent would let a connection linger.
    host.answers("/first/4", &own).context("across the agent's start")?;

    // The server dies at SIGTERM, so only a drain saves this request.
    thread::scope(|scope| {
        let asking = scope.spawn(|| host.answers("/new/15", &own));
        host.cluster.run(&["restart", "--app", "api"])?.ok()?;
        asking.join().expect("it does not panic")
    })?;
    host.cluster.until_containers(2)?;

    // Without controllers, the table still says that the server is ready while it starts again.
    host.cluster.controllers.iter().try_for_each(|controller| controller.pause())?;
    docker::docker(&["kill", &host.container("api")?.0])?;
    until("the server's container to run again", PATIENCE, || host.container("api"))?;
    let (_, text) = host.cluster.get(0, "front.localhost", "/new/0")?;
    ensure!(text.parse::<std::net::IpAddr>().is_ok(), "a connection was not held: {text}");
    host.cluster.controllers.iter().try_for_each(|controller| controller.resume())?;
    host.cluster.until_whole()?;

    until("the kernel to forward again", PATIENCE, || host.answers("/open", &own))?;
    thread::scope(|scope| {
        let asking = scope.spawn(|| host.answers("/first/60", "ConnectionResetError"));
        host.cluster.run(&["link", "remove", "api", "--app", "front"])?.ok()?;
        asking.join().expect("it does not panic")
    })?;

    // Without `ss`, connections could not be closed, so the agent carries them.
    let broken = host.folder.path().join("ss");
    fs::write(&broken, "#!/bin/sh\nexit 1\n")?;
    fs::set_permissions(&broken, fs::Permissions::from_mode(0o755))?;
    let path = format!("{}:{}", host.folder.path().display(), std::env::var("PATH")?);
    host.cluster.agents[0].with_from_now_on(vec![("PATH".into(), path)]);
    host.cluster.agents[0].kill()?;
    host.cluster.agents[0].restart()?;
    let gateway = inspect(&front, "{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}")?;
    host.cluster.run(&["link", "add", "api", "--app", "front"])?.ok()?;
    host.answers("/open", &gateway)?;
    ensure!(host.cluster.agents[0].log().contains("go through the agent"));
    Ok(())
}

#[test]
fn a_container_that_gets_the_address_of_a_linked_servo_does_not_get_its_link() -> Result<()> {
    if !skip::root_or_skip("links") {
        return Ok(());
    }
    let mut host = OneHost::start()?;
    replace_with_stranger(&mut host, true)?;
    host.cluster.agents[0].restart()?;
    replace_with_stranger(&mut host, false)
}

/// Kills the agent and then `front` or `api`, and gives the address to another container.
fn replace_with_stranger(host: &mut OneHost, is_client: bool) -> Result<()> {
    until("the kernel to forward", PATIENCE, || host.answers("/new/0", &host.container("front")?.1))?;
    let ((front, front_at), (api, api_at)) = (host.container("front")?, host.container("api")?);
    let name = docker::docker(&["exec", &front, "getent", "hosts", "api"])?;
    let name = name.split(' ').next().context("no address")?;
    host.cluster.agents[0].kill()?;
    let connect = |to: &str| format!("s = socket.socket(); s.settimeout(2); print(s.connect_ex(('{to}', 7000)) == 0)");
    let printed = |container: &str, wanted: &str| {
        until("the output of a container", Duration::from_secs(20), || {
            let printed = docker::docker(&["logs", container])?;
            ensure!(printed == wanted, "{printed:?}");
            Ok(())
        })
    };
    let front_connects =
        || docker::docker(&["exec", &front, "python3", "-c", &format!("import socket; {}", connect(name))]);
    ensure!(front_connects()? == "True\n");

    let (gone, address, program, wanted) = match is_client {
        true => (&front, &front_at, format!("{}\n{}", connect(name), connect(&api_at)), "False\nFalse\n"),
        false => (&api, &api_at, "s = socket.create_server(('', 7000)); print('listening')".into(), "listening\n"),
    };
    let network = inspect(gone, "{{.HostConfig.NetworkMode}}")?;
    docker::docker(&["kill", gone])?;
    let stranger = host.stranger(&network, address, &program)?;
    printed(&stranger, wanted)?;
    ensure!(is_client || front_connects()? == "False\n", "a stranger has got a connection for `api`");
    docker::docker(&["rm", "-f", &stranger]).map(drop)
}
