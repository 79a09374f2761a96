//! `context`: the file that says which cluster, where, and as whom.

use clap::Subcommand;
use holdfast_client::{Client, Context, Member, Role};
use serde_json::json;

use crate::{default_context::Source, error::CommandError, session::Session};

/// Show the context, or update its addresses
#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// Show the context file in use, its cluster and its addresses
    #[command(visible_alias = "list")]
    Show,
    /// Write the addresses of all members into the context file
    ///
    /// kvctl and kvagent remember the members without this; a service without a cache does not.
    Refresh {
        /// Ask this node, if none in the context file responds, for instance because all nodes have moved
        #[arg(long = "endpoint", value_name = "HOST:PORT")]
        endpoints: Vec<String>,
    },
}

impl ContextCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let context = session.own_context()?;
        let endpoints = match (self, &context.file) {
            // Without a file, they come from the node and are current.
            (Self::Show, _) | (_, None) => context.endpoints.clone(),
            (Self::Refresh { .. }, _) if uses_dns(&context) => {
                return Err(CommandError::failed(
                    "this context finds the nodes by DNS; nothing was changed",
                ));
            }
            (Self::Refresh { endpoints }, Some(file)) => {
                let client = if endpoints.is_empty() {
                    session.connect().await?
                } else {
                    session.connect_to(endpoints).await?
                };
                let members = with_all_members(&context, &client).await?;
                // An address that answers and that no member has is a proxy or a tunnel, and may be the only way.
                let answers = client.cluster().status_each().await.into_iter();
                let proxies = answers.filter(|(address, status)| {
                    let mut rows = status.iter().flat_map(|status| &status.members);
                    status.is_ok()
                        && rows.all(|row| row.member.address != *address)
                        && !members.contains(address)
                });
                let mut endpoints: Vec<_> = proxies.map(|(address, _)| address).collect();
                endpoints.extend(members);
                Context::set_endpoints(file, &endpoints)?;
                endpoints
            }
        };
        let output = &session.output;
        if session.is_json() {
            return output.json(&json!({
                "file": context.file,
                "cluster": context.cluster,
                "endpoints": endpoints,
            }));
        }
        match &context.file {
            Some(file) => output.line(format_args!("file       {}", file.display()))?,
            None => {
                output.line("file       none; the node on this machine gives root an identity")?
            }
        }
        output.line(format_args!("cluster    {}", context.cluster))?;
        output.line(format_args!("endpoints  {}", endpoints.join(", ")))
    }
}

/// Updates the addresses in the context file after a look at the members, so that it still works when the nodes that it
/// knew are gone. Only a convenience: a file that cannot be written stays as it is.
pub(super) fn learn(session: &Session, members: &[Member]) {
    let (Ok(Source::File(file)), Ok(context)) = (session.source(), session.own_context()) else {
        return;
    };
    let endpoints = endpoints_of(&context, members);
    // Addresses that no member has may be those of a proxy.
    let is_direct = |known: &String| endpoints.contains(known);
    if !uses_dns(&context)
        && endpoints != context.endpoints
        && context.endpoints.iter().any(is_direct)
        && Context::set_endpoints(&file, &endpoints).is_ok()
    {
        session
            .output
            .info(format_args!("{} now lists all members", file.display()));
    }
}

/// The addresses of all members that serve clients, those of the context first.
pub(super) async fn with_all_members(
    context: &Context,
    client: &Client,
) -> Result<Vec<String>, CommandError> {
    if uses_dns(context) {
        return Ok(context.endpoints.clone());
    }
    let members = client.cluster().member_list().await?.members;
    Ok(endpoints_of(context, &members))
}

fn endpoints_of(context: &Context, members: &[Member]) -> Vec<String> {
    let serving = members.iter().filter(|member| member.role != Role::Witness);
    let all: Vec<String> = serving.map(|member| member.address.clone()).collect();
    let known = context.endpoints.iter().filter(|known| all.contains(known));
    let mut endpoints: Vec<String> = known.cloned().collect();
    for address in all {
        if !endpoints.contains(&address) {
            endpoints.push(address);
        }
    }
    endpoints
}

/// Such a context finds new members by itself.
fn uses_dns(context: &Context) -> bool {
    let mut endpoints = context.endpoints.iter();
    endpoints.any(|endpoint| endpoint.starts_with("srv:"))
}
