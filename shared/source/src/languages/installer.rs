//! Which tool installs the packages of a Python, PHP or Ruby app. Detection and the build script both follow it.

use crate::inspect::Inspection;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Installer {
    /// The app lists no packages.
    None,
    Pip,
    Uv,
    Poetry,
    Pipenv,
    Setuptools,
    Composer,
    Bundler,
}

impl Installer {
    pub(crate) const VARIABLE: &str = "PONTOON_INSTALLER";
    pub(crate) const LANGUAGES: [&str; 3] = ["python", "php", "ruby"];

    /// `None` for the other languages.
    pub(crate) fn of(language: &str, files: &Inspection) -> Option<Self> {
        let with = |file, installer| if files.has_file(file) { installer } else { Self::None };
        match language {
            "python" => Some(Self::of_python(files)),
            "php" => Some(with("composer.json", Self::Composer)),
            "ruby" => Some(with("Gemfile", Self::Bundler)),
            _ => None,
        }
    }

    /// requirements.txt comes first, since the file of another tool beside it may be for development only.
    pub(crate) fn of_python(files: &Inspection) -> Self {
        let lines = |file| files.text(file).unwrap_or_default().lines().map(str::trim);
        let has_table = |name: &str| lines("pyproject.toml").any(|line| line.starts_with(name));
        let has_setup = |file| lines(file).any(|line| line.contains("install_requires"));
        let candidates = [
            (Self::Pip, lines("requirements.txt").any(|line| !line.is_empty() && !line.starts_with('#'))),
            (Self::Uv, files.has_file("uv.lock")),
            (
                Self::Poetry,
                files.has_file("poetry.lock") || has_table("[tool.poetry]") || has_table("[tool.poetry.dependencies]"),
            ),
            (Self::Pipenv, files.has_file("Pipfile")),
            (Self::Uv, has_table("[project]")),
            (Self::Setuptools, has_setup("setup.py") || has_setup("setup.cfg")),
        ];
        candidates.into_iter().find(|(_, fits)| *fits).map_or(Self::None, |(installer, _)| installer)
    }

    /// As the scripts know it.
    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

#[cfg(test)]
mod tests {
    use crate::inspect::{Files, Inspection};

    #[test]
    fn the_plan_adds_a_server_unless_its_installer_brings_one() {
        let (app, pipfile) = (("app.py", "app = Flask()"), ("Pipfile", "[packages]\nflask = '*'\ngunicorn = '*'"));
        let project = ("pyproject.toml", "[project]\ndependencies = ['flask', 'gunicorn']");
        let cases: [(Files, &str, bool); 8] = [
            (&[app, ("requirements.txt", "flask"), pipfile], "pip", true),
            (&[app, ("requirements.txt", "flask"), project], "pip", true),
            (&[app, ("requirements.txt", "-e ."), project], "pip", false),
            (&[app, ("requirements.txt", "# see the Pipfile\n"), pipfile], "pipenv", false),
            (&[app, project], "uv", false),
            (&[app, project, ("poetry.lock", "")], "poetry", false),
            (&[app, ("setup.cfg", "install_requires = flask")], "setuptools", true),
            (&[app], "none", true),
        ];
        for (files, installer, adds_server) in cases {
            let detected = crate::detect(&Inspection::from_files(files), &Default::default()).unwrap();
            let has_server = detected.settings.build_env.contains_key("PONTOON_SERVER");
            let planned = &detected.plan.variables()[super::Installer::VARIABLE];
            assert_eq!((planned.as_str(), has_server), (installer, adds_server), "{files:?}");
        }
    }
}
