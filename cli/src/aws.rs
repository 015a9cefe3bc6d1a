//! AWS credentials, for S3-compatible stores and EC2.

use std::io::{self, IsTerminal};

use clap::Args;

use crate::error::Usage;
use crate::silent::ask_silently;

/// How to reach an S3-compatible store.
#[derive(Debug, Clone, Args)]
pub struct AccessArgs {
    /// URL of the S3-compatible store [default: AWS S3]
    #[arg(long, value_name = "URL", env = "AWS_ENDPOINT_URL", hide_env_values = true)]
    pub endpoint: Option<String>,
    /// Region of the bucket [default: us-east-1]
    #[arg(long, env = "AWS_REGION", hide_env_values = true)]
    pub region: Option<String>,
    /// Access key; the secret key is taken from AWS_SECRET_ACCESS_KEY (with AWS_SESSION_TOKEN, if set), or asked for
    #[arg(long, value_name = "KEY", env = "AWS_ACCESS_KEY_ID", hide_env_values = true)]
    pub access_key: Option<String>,
}

impl AccessArgs {
    /// The secret key that belongs to the access key.
    pub fn secret_key(&self) -> anyhow::Result<Option<String>> {
        match (&self.access_key, std::env::var("AWS_SECRET_ACCESS_KEY")) {
            (None, _) => Ok(None),
            (Some(_), Ok(key)) => Ok(Some(key)),
            (Some(_), Err(_)) if !io::stdin().is_terminal() => {
                Err(Usage("there is no terminal to ask for the secret key; set AWS_SECRET_ACCESS_KEY".into()).into())
            }
            (Some(key), Err(_)) => Ok(Some(ask_silently(&format!("Secret key of {key}"))?)),
        }
    }
}

/// The token that belongs to AWS_SECRET_ACCESS_KEY, if that is a temporary key.
pub fn session_token() -> Option<String> {
    std::env::var_os("AWS_SECRET_ACCESS_KEY")?;
    std::env::var("AWS_SESSION_TOKEN").ok().filter(|token| !token.is_empty())
}
