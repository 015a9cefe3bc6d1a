//! Recognizes programs that only start a script and wait for it, such as `npm start`.

use std::fs;

use nix::unistd::Pid;

const NAMES: [&str; 8] = ["npm", "npx", "pnpm", "yarn", "yarnpkg", "corepack", "cross-env", "concurrently"];
/// Package managers set it to the name of the script that they run.
const SCRIPT_VARIABLE: &str = "npm_lifecycle_event=";

/// Whether `parent` is such a program, and `child` its script.
pub fn has_launched(parent: Pid, child: Pid) -> bool {
    match program(&read(parent, "cmdline")) {
        // Bun is also a runtime, so this may be the app with a child of its own.
        Some("bun" | "bunx") => script(child).is_some_and(|name| Some(name) != script(parent)),
        Some(name) => NAMES.contains(&name),
        None => false,
    }
}

/// For example `yarn` for `node .yarn/releases/yarn-4.9.1.cjs start`. npm replaces its arguments by a title.
fn program(command_line: &str) -> Option<&str> {
    let paths = command_line.split(['\0', ' ']).filter(|word| !word.starts_with('-'));
    let file = paths.filter_map(|path| path.rsplit('/').next()).find(|file| *file != "node")?;
    let stem = file.split('.').next()?;
    match stem.rsplit_once('-') {
        Some((name, suffix)) if suffix == "cli" || suffix.parse::<u32>().is_ok() => Some(name),
        _ => Some(stem),
    }
}

fn script(pid: Pid) -> Option<String> {
    read(pid, "environ").split('\0').find_map(|variable| variable.strip_prefix(SCRIPT_VARIABLE)).map(str::to_owned)
}

/// Empty if the process has exited.
fn read(pid: Pid, file: &str) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default()).into_owned()
}
