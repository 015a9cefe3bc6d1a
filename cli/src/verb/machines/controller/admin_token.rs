//! `pontoon controller admin-token`: for a cluster whose admin tokens are all lost.

use std::path::PathBuf;

use clap::Args;
use pontoon_controller::Config;
use pontoon_controller::access::admin_token::create_admin_token;
use pontoon_kit::pki::new_api_token;
use serde_json::json;

use crate::args::Format;
use crate::output;
use crate::role::parse_config;

/// Arguments of `controller admin-token`.
#[derive(Debug, Args)]
pub struct AdminTokenArgs {
    /// This controller's configuration file (TOML)
    #[arg(long, value_name = "FILE", value_parser = parse_config, default_value = "/etc/pontoon/controller.toml")]
    config: PathBuf,
}

/// Prints the new token alone to stdout, as `token create` does.
pub async fn run(args: &AdminTokenArgs, format: Format) -> anyhow::Result<()> {
    let token = new_api_token();
    let id = create_admin_token(&Config::load(&args.config)?, &token).await?;
    if format == Format::Table {
        output::note(&format!(
            "created admin token {id}, which is shown only once; log in with `pontoon login URL`\n\
             the lost token is still valid: find it with `pontoon token list`, then run `pontoon token remove ID`"
        ));
    }
    Ok(output::print(format, &json!({ "id": id, "token": token }), |_| token.clone())?)
}
