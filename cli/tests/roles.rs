//! Tests of roles as separate processes: their configuration and signals.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use pontoon_cli::dev::provision::{AgentLayout, BalancerLayout, ControllerLayout, Layout, RoleFile, provision};

/// Debug builds are slow, especially if the machine is compiling at the same time.
const PATIENCE: Duration = Duration::from_secs(30);

fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
}

/// The configuration of a balancer whose controller does not exist.
fn layout(data_dir: &Path, listen: SocketAddr) -> Layout {
    let site = || "test.here".parse().unwrap();
    Layout {
        data_dir: data_dir.to_owned(),
        cluster_prefix: "test".into(),
        controllers: vec![ControllerLayout {
            name: "north".parse().unwrap(),
            site: site(),
            rest: free_address(),
            grpc: free_address(),
        }],
        agents: Vec::new(),
        balancers: vec![BalancerLayout {
            name: "b1".parse().unwrap(),
            site: site(),
            listen,
            listen_tls: None,
            peer_listen: None,
        }],
        runtime: "process".into(),
        base_domain: "localhost".into(),
        stop_servos_on_exit: true,
        source_networks: Vec::new(),
    }
}

fn start(role: &str, config: &Path) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
    command.args([role, "--config"]).arg(config).stdin(Stdio::null()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

/// Repeats `look` until it returns a value. After the timeout, it kills the process and panics.
fn until<T>(what: &str, child: &mut Child, mut look: impl FnMut(&mut Child) -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = look(child) {
            return found;
        }
        if started.elapsed() > PATIENCE {
            child.kill().unwrap();
            panic!("waited {PATIENCE:?} for {what}");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn sigterm_stops_a_role_with_exit_code_0() {
    ends_well_by(&["-TERM"]);
}

#[test]
fn two_sigterms_at_once_count_as_one() {
    ends_well_by(&["-TERM", "-TERM", "-INT"]);
}

#[test]
fn closing_the_terminal_stops_a_role_like_sigterm() {
    ends_well_by(&["-HUP", "-HUP", "-TERM"]);
}

/// The output of the role is closed, as when its terminal is closed.
fn ends_well_by(signals: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    let listen = free_address();
    let files = provision(&layout(folder.path(), listen)).unwrap();
    let mut child = start("balancer", &files.balancers[0].config);
    until("the balancer to listen", &mut child, |child| {
        assert!(child.try_wait().unwrap().is_none(), "it has exited by itself");
        TcpStream::connect(listen).ok()
    });
    drop(child.stderr.take());
    for signal in signals {
        // The process id cannot be reused before `wait` is called.
        let sent = Command::new("kill").args([*signal, &child.id().to_string()]).status().unwrap();
        assert!(sent.success());
    }
    let status = until("the balancer to end", &mut child, |child| child.try_wait().unwrap());
    assert_eq!(status.code(), Some(0));
}

#[test]
fn an_invalid_configuration_exits_with_1_and_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("role.toml");
    for role in ["controller", "agent", "balancer"] {
        fs::write(&config, "colour = \"red\"").unwrap();
        let output = start(role, &config).wait_with_output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{role}: {stderr}");
        assert!(stderr.starts_with("error: ") && stderr.contains("role.toml"), "{role}: {stderr}");
    }
}

fn provisioned(folder: &Path) -> [(&'static str, std::path::PathBuf); 3] {
    let mut layout = layout(folder, free_address());
    layout.agents.push(AgentLayout {
        name: "h1".parse().unwrap(),
        site: "test.here".parse().unwrap(),
        ports: "24900-24909".into(),
        memory: None,
    });
    let files = provision(&layout).unwrap();
    let config = |files: &[RoleFile]| files[0].config.clone();
    [
        ("controller", config(&files.controllers)),
        ("agent", config(&files.agents)),
        ("balancer", config(&files.balancers)),
    ]
}

#[test]
fn a_configuration_can_be_checked_without_running_anything() {
    let folder = tempfile::tempdir().unwrap();
    for (role, config) in provisioned(folder.path()) {
        let check = || {
            let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
            let output = command.args([role, "--check", "--config"]).arg(&config).output().unwrap();
            let printed = [output.stdout, output.stderr].concat();
            (output.status.code(), String::from_utf8_lossy(&printed).into_owned())
        };
        assert_eq!(check(), (Some(0), format!("{} is valid\n", config.display())), "{role}");
        let (tls, aside) = (config.with_file_name("tls"), config.with_file_name("aside"));
        fs::rename(&tls, &aside).unwrap();
        // A running role may log something before it exits.
        let same_words = || {
            let (code, printed) = check();
            assert!(code == Some(1) && printed.starts_with("error: "), "{role}: {code:?} {printed}");
            assert!(refused(role, &config).ends_with(&printed), "{role}: {printed}");
        };
        same_words();
        fs::rename(&aside, &tls).unwrap();
        let key = fs::read(tls.join("key.pem")).unwrap();
        fs::write(tls.join("key.pem"), "no key").unwrap();
        same_words();
        fs::write(tls.join("key.pem"), key).unwrap();
        let good = fs::read_to_string(&config).unwrap();
        fs::write(&config, format!("colour = \"red\"\n{good}")).unwrap();
        let (code, printed) = check();
        assert!(code == Some(1) && printed.contains("colour"), "{role}: {code:?} {printed}");
    }
}

/// Starts a role that is expected to fail, and returns its error output.
fn refused(role: &str, config: &Path) -> String {
    let output = start(role, config).wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{role}: {stderr}");
    stderr
}

#[test]
fn keys_that_others_can_read_are_refused() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    for (role, config) in provisioned(folder.path()) {
        let key = config.with_file_name("tls/key.pem");
        fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
        let stderr = refused(role, &config);
        assert!(stderr.contains(&format!("`chmod 600 {}`", key.display())), "{role}: {stderr}");
    }
}

#[test]
fn a_missing_certificate_is_reported_with_a_fix() {
    let folder = tempfile::tempdir().unwrap();
    for (role, config) in provisioned(folder.path()) {
        for file in ["cert.pem", "key.pem"] {
            let path = config.with_file_name("tls").join(file);
            let kept = fs::read(&path).unwrap();
            fs::remove_file(&path).unwrap();
            let stderr = refused(role, &config);
            assert!(stderr.contains(&format!("{} does not exist", path.display())), "{role}: {stderr}");
            assert!(stderr.contains(&format!("`pontoon {role} join ADDR --token TOKEN`")), "{role}: {stderr}");
            fs::write(&path, kept).unwrap();
        }
    }
}

#[test]
fn the_first_controller_can_restore_its_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let run = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
        command.args(["controller", "init", "--data-dir"]).arg(folder.path()).args(args).output().unwrap()
    };
    assert!(run(&["--name", "north", "--advertise", "127.0.0.1"]).status.success());
    let read = |file: &str| fs::read(folder.path().join(file)).unwrap();
    let (key, config, token) = (read("tls/key.pem"), read("config.toml"), read("token"));
    let again = run(&[]);
    let stderr = String::from_utf8_lossy(&again.stderr).into_owned();
    assert!(again.status.code() == Some(1) && stderr.contains("already exists"), "{stderr}");
    let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
    let shown = command.args(["controller", "fingerprint", "--data-dir"]).arg(folder.path()).output().unwrap();
    let authority = pontoon_kit::Authority::load(&folder.path().join("ca")).unwrap().fingerprint().unwrap();
    assert_eq!(String::from_utf8_lossy(&shown.stdout).trim(), authority.to_string());
    fs::remove_file(folder.path().join("tls/cert.pem")).unwrap();
    let again = run(&[]);
    assert!(again.status.success(), "{}", String::from_utf8_lossy(&again.stderr));
    assert_eq!((read("tls/key.pem"), read("config.toml"), read("token")), (key, config, token));
    let identity = pontoon_kit::Identity::load_usable(&folder.path().join("tls")).unwrap();
    assert_eq!(identity.peer().unwrap().to_string(), "controller north");
}

#[test]
fn init_can_print_the_new_cluster_as_json() {
    let folder = tempfile::tempdir().unwrap();
    let run = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
        command.args([
            "controller",
            "init",
            "-o",
            "json",
            "--name",
            "north",
            "--cluster",
            "home",
            "--advertise",
            "10.0.0.5",
        ]);
        let output = command.arg("--data-dir").arg(folder.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()
    };
    let made = run();
    let authority = pontoon_kit::Authority::load(&folder.path().join("ca")).unwrap();
    assert_eq!(made["fingerprint"], authority.fingerprint().unwrap().to_string());
    assert!(made["token"].as_str().unwrap().starts_with("pontoon_"), "{made}");
    for (field, value) in [
        ("cluster", "home"),
        ("name", "north"),
        ("url", "https://10.0.0.5:7700"),
        ("grpc", "10.0.0.5:7710"),
        ("config", folder.path().join("config.toml").to_str().unwrap()),
        ("authority_key", folder.path().join("ca/ca-key.pem").to_str().unwrap()),
    ] {
        assert_eq!(made[field], value, "{field}");
    }
    fs::remove_file(folder.path().join("tls/cert.pem")).unwrap();
    assert_eq!(run()["name"], "north");
}

#[test]
fn a_role_without_a_subcommand_prints_its_help() {
    for (role, sentence) in [
        ("controller", "`pontoon controller init` creates a cluster, `pontoon controller join` adds this machine to"),
        ("agent", "error: `pontoon agent join` adds this machine to"),
        ("balancer", "error: `pontoon balancer join` adds this machine to"),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_pontoon")).arg(role).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.code() == Some(2) && stderr.contains(sentence), "{role}: {stderr}");
    }
}
