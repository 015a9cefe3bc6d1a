//! `pontoon mcp`: the Model Context Protocol on standard input and output, for coding agents (docs/decisions/0071).

mod answer;
mod tools;

use std::borrow::Cow;
use std::io::{self, Write};
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::Context;
use bytes::Bytes;
use futures_util::stream;
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, ContentBlock, Implementation, ListToolsResult,
    PaginatedRequestParams, ServerCapabilities, ServerConfig, Tool, ToolAnnotations,
};
use rmcp::service::RequestContext;
use rmcp::{ErrorData, RoleServer, ServerHandler, ServiceExt};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::task::LocalSet;
use tokio_util::io::StreamReader;

use crate::args::GlobalArgs;
use crate::client::Client;
use crate::runtime::block_on;
use crate::session::Session;
use tools::{Call, Effect};

const INSTRUCTIONS: &str = "Pontoon builds the app in a folder and runs it. Call deploy, then wait with its id until \
    the state is live or failed. A failure has its reason, the last output and findings with their fixes. A web app \
    must listen on 0.0.0.0:$PORT, and keep its files in a volume. A first deploy creates the databases and secrets \
    that the source needs. Ask the person to create apps, domains, other variables and later databases.";

struct Server(Rc<Client>);

#[derive(Debug, clap::Args)]
pub struct McpArgs {
    /// The only folder from which it may upload [default: the current one]
    #[arg(long, value_name = "PATH")]
    folder: Option<PathBuf>,
}

/// Returns when the client has closed standard input.
pub fn run(global: &GlobalArgs, args: &McpArgs) -> anyhow::Result<()> {
    block_on(LocalSet::new().run_until(async {
        let server = Server(Session::open(global.output, global.context.as_deref())?.client.into());
        if let Some(folder) = &args.folder {
            std::env::set_current_dir(folder)
                .with_context(|| format!("cannot open the folder {}", folder.display()))?;
        }
        let serving = server.serve((json_lines(), tokio::io::stdout())).await;
        serving.context("no MCP client has connected; let your coding agent start this command")?.waiting().await?;
        Ok(())
    }))
}

/// Standard input, without the lines that are not JSON. The library ignores those, but JSON-RPC asks for an answer.
fn json_lines() -> impl AsyncRead + Send + Unpin {
    let lines = stream::try_unfold(BufReader::new(tokio::io::stdin()), |mut input| async move {
        loop {
            let mut line = Vec::new();
            if input.read_until(b'\n', &mut line).await? == 0 {
                return io::Result::Ok(None);
            }
            let text = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line).trim_ascii();
            match serde_json::from_slice::<IgnoredAny>(text) {
                Ok(_) => return Ok(Some((Bytes::from(line), input))),
                Err(_) if text.is_empty() => {}
                Err(error) => {
                    let error = ErrorData::parse_error(format!("the message is not JSON: {error}"), None);
                    let answer = json!({ "jsonrpc": "2.0", "id": null, "error": error });
                    // In one write, which the library's own answers cannot interrupt.
                    io::stdout().write_all(format!("{answer}\n").as_bytes())?;
                }
            }
        }
    });
    StreamReader::new(Box::pin(lines))
}

impl ServerHandler for Server {
    fn get_info(&self) -> ServerConfig {
        ServerConfig::new(ServerCapabilities::builder().enable_tools().build())
            .with_server_info(Implementation::new("pontoon", env!("CARGO_PKG_VERSION")))
            .with_instructions(INSTRUCTIONS)
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        Ok(ListToolsResult::with_all_items(tools::described().into_iter().map(tool).collect()))
    }

    async fn call_tool(
        &self,
        CallToolRequestParams { name, arguments, .. }: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        if tools::described().iter().all(|known| known.name != name) {
            return Err(ErrorData::invalid_params(format!("there is no tool {name:.50}"), None));
        }
        // Wrong arguments are an answer too, so that the model can correct them.
        let calling = async {
            let call = json!({ "tool": name, "arguments": arguments.unwrap_or_default() });
            serde_json::from_value::<Call>(call).context("wrong arguments")?.run(&self.0).await
        };
        let outcome = context.ct.run_until_cancelled(calling).await;
        let text = |value: Value| vec![ContentBlock::text(answer::bounded(value))];
        Ok(match outcome.unwrap_or_else(|| Err(anyhow::anyhow!("the call was cancelled"))) {
            Ok(value) => CallToolResult::success(text(value)),
            Err(error) => CallToolResult::error(text(json!({ "error": format!("{error:#}") }))),
        }
        .into())
    }
}

fn tool(tools::Description { name, text, arguments, effect }: tools::Description) -> Tool {
    let hints = ToolAnnotations::new().read_only(effect == Effect::Reads).open_world(false);
    Tool::new(Cow::Owned(name), text, arguments).with_annotations(hints)
}
