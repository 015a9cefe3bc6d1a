//! Coolify's templates: a compose file in its dialect, which `compose` reads.

use std::path::Path;

use anyhow::Context;

use super::Rendered;
use crate::compose::dialect::coolify::{is_generated, is_provided};
use crate::compose::references::{Reference, Rule, references};
use crate::compose::upload::FOLDER;
use crate::compose::{Entry, Kind, Node, Template};

pub(super) fn render(text: &str, port: Option<u16>, out: &mut Rendered) -> anyhow::Result<()> {
    let services = Some(Node::parse_plain(text)?.take("services")).filter(|services| services.value.is_object());
    let mut used = Vec::new();
    for (_, mut service) in services.context("it has no services")?.entries()? {
        // The content of a file is taken as it is.
        let mounts = service.value.get_mut("volumes").and_then(|mounts| mounts.as_array_mut()).into_iter().flatten();
        mounts.filter_map(|mount| mount.as_object_mut()).for_each(|mount| drop(mount.remove("content")));
        used.extend(references(&service.value));
        let bare = service.take("environment").entries()?.into_iter().filter(|(_, value)| !value.is_set());
        used.extend(bare.map(|(name, _)| Reference { name, rule: Rule::Plain }));
    }
    used.retain(|reference| !is_provided(&reference.name));
    for Reference { name, .. } in &used {
        let mut uses = used.iter().filter(|other| other.name == *name);
        // `${NAME:?word}` has `word` filled in.
        let default = uses.clone().find_map(|one| match &one.rule {
            Rule::Default(word) | Rule::Required(word) if !word.is_empty() => Some(word.clone()),
            _ => None,
        });
        match is_generated(name) {
            true => out.add_input(name, false, true, None),
            false => out.add_input(name, default.is_none() && uses.any(Reference::is_required), false, default),
        }
    }
    out.upload.settings.file = Path::new(FOLDER).join("compose.yaml");
    out.upload.add(&out.upload.settings.file.clone(), Entry::of(Kind::File), text.as_bytes())?;
    out.options.template = Some(Template { is_of_coolify: true, port, routes: Vec::new() });
    Ok(())
}
