//! Detects the project of a .NET app, and its version.

use pontoon_api::manifest::Manifest;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::inspect::read_files::{DOTNET_PROPERTIES, is_dotnet_project};
use crate::languages::rules::{Rules, Web};
use crate::languages::versions::Wanted;
use crate::note::listed;
use crate::xml;
use pontoon_kit::shell::quoted;

pub(crate) const RULES: Rules =
    Rules { language: "dotnet", manifests: &["*.csproj", "*.fsproj", "*.sln", "*.slnx"], files: &[], version, web };

fn projects(files: &Inspection) -> impl Iterator<Item = (&str, &str)> {
    files.texts().filter(|(path, _)| is_dotnet_project(path))
}

pub(crate) fn web_projects(files: &Inspection) -> Vec<(&str, &str)> {
    let is_web = |text| xml::values(text, "Sdk").iter().any(|sdk| sdk.starts_with("Microsoft.NET.Sdk.Web"));
    projects(files).filter(|(_, text)| is_web(text)).collect()
}

/// The path and the text of the only web project, or else of the only one.
fn project(files: &Inspection) -> Result<(&str, &str), SourceError> {
    let (web, all) = (web_projects(files), Vec::from_iter(projects(files)));
    match (&web[..], &all[..]) {
        ([only], _) | ([], [only]) => Ok(*only),
        (_, []) => Err(SourceError::Bad("a .NET app needs a .csproj or .fsproj file, and this source has none".into())),
        _ => Err(SourceError::Bad(format!(
            "it is not clear which of these projects to run: {}. In pontoon.toml, write command = \"dotnet publish \
             PROJECT -o publish\" under [build], and web = \"{}\" under [processes]",
            listed(&Vec::from_iter(all.iter().map(|(path, _)| path))),
            start("NAME")
        ))),
    }
}

fn version(files: &Inspection) -> Option<Wanted> {
    let texts = web_projects(files).into_iter().chain(projects(files)).map(|(_, text)| text);
    let target =
        texts.chain(files.text(DOTNET_PROPERTIES)).find_map(|text| xml::values(text, "TargetFramework").pop())?;
    Some(Wanted::new(target.strip_prefix("net")?, "TargetFramework of the project"))
}

/// It looks for its settings and its `wwwroot` in the working directory.
fn start(assembly: &str) -> String {
    format!("cd publish && ASPNETCORE_HTTP_PORTS=$PORT dotnet {}", quoted(&format!("{assembly}.dll")))
}

fn web(files: &Inspection, _: &Manifest) -> Result<Web, SourceError> {
    let (path, text) = project(files)?;
    let file = path.rsplit('/').next().unwrap_or(path);
    let own_name = xml::values(text, "AssemblyName").pop().filter(|name| !name.contains('$'));
    let command = start(own_name.as_deref().unwrap_or(&file[..file.len() - ".csproj".len()]));
    Ok(Web { command, because: path.to_owned().into(), is_site: false, build: Vec::new() })
}

pub(crate) fn compile(files: &Inspection) -> Result<String, SourceError> {
    let options = "--artifacts-path /tmp/artifacts --disable-build-servers -p:UseAppHost=false";
    Ok(format!("dotnet publish {} -o publish {options}", quoted(&format!("./{}", project(files)?.0))))
}
