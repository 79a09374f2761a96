//! The constructors of a client for the nodes of a context, or for an agent.

use std::{path::Path, sync::Arc};

use tokio::task::JoinSet;

use super::{Client, discovery::Discovery};
use crate::{
    ClientOptions, ConnectError, Context,
    context::srv_name,
    transport::{connect::Dialer, credentials::Credentials, node::Nodes},
};

impl Client {
    /// Connects to a cluster with the default options, and waits until one server has responded.
    ///
    /// A service that must start while all servers are down uses [`Client::lazy`] instead.
    ///
    /// # Errors
    ///
    /// * [`ConnectError::Unreachable`] if no server responds within 10 s.
    /// * [`ConnectError::Unauthorized`] if the servers and this client do not trust each other.
    /// * [`ConnectError::NoAgent`] or [`ConnectError::AgentRefuses`] if the context names an agent
    ///   that does not respond, or does not serve this user.
    /// * The errors of [`Client::lazy`] if the context cannot be used.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{Client, Context};
    ///
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = Client::connect(&Context::discover()?).await?;
    /// client.put("shop/greeting", "hello").await?;
    /// # Ok(()) }
    /// ```
    pub async fn connect(context: &Context) -> Result<Self, ConnectError> {
        Self::with_options(context, ClientOptions::default()).await
    }

    /// Connects to a cluster with the given options, and waits until one server has responded.
    ///
    /// # Errors
    ///
    /// * [`ConnectError::Unreachable`] if no server responds within
    ///   [`ClientOptions::request_timeout`].
    /// * The other errors of [`Client::connect`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// use holdfast_client::{Client, ClientOptions, Context};
    ///
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let options = ClientOptions {
    ///     request_timeout: Duration::from_secs(2),
    ///     ..ClientOptions::default()
    /// };
    /// let client = Client::with_options(&Context::discover()?, options).await?;
    /// # Ok(()) }
    /// ```
    pub async fn with_options(
        context: &Context,
        options: ClientOptions,
    ) -> Result<Self, ConnectError> {
        let client = Self::lazy(context, options)?;
        client.wait_for_server().await?;
        Ok(client)
    }

    /// Creates a client that connects on first use, so that a service can start while all servers
    /// are down.
    ///
    /// Call this function in a tokio runtime. The client works for as long as that runtime exists.
    ///
    /// # Errors
    ///
    /// * [`ConnectError::NoRuntime`] outside a tokio runtime.
    /// * [`ConnectError::Credentials`] if the context's certificate, key or CA is invalid.
    /// * [`ConnectError::NoEndpoints`] or [`ConnectError::Endpoint`] if the context has no
    ///   endpoint, or an invalid one.
    /// * [`ConnectError::NoSockets`] if the context names an agent on a platform without Unix
    ///   sockets.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{Client, ClientOptions, Context};
    ///
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let context = Context::load("/etc/billing/context.toml")?;
    /// let client = Client::lazy(&context, ClientOptions::default())?;
    /// # Ok(()) }
    /// ```
    pub fn lazy(context: &Context, options: ClientOptions) -> Result<Self, ConnectError> {
        require_runtime()?;
        if let Some(socket) = &context.agent {
            return Self::through_agent(socket, &context.cluster, options);
        }
        let dialer = Dialer::new(Credentials::new(context)?, &options);
        let renewal = Arc::clone(&dialer.renewal);
        let nodes = Nodes::from_endpoints(&context.endpoints, dialer)?;
        let name_server = options.name_server;
        let client = Self::new(nodes, options, context.cluster.clone(), None);
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&renewal.credentials).follow_files());
        tasks.spawn(renewal.run(Arc::downgrade(&client.inner)));
        let srv_names = context.endpoints.iter().filter_map(|it| srv_name(it));
        let srv_names: Vec<String> = srv_names.map(str::to_owned).collect();
        if !srv_names.is_empty() {
            let discovery = Discovery {
                srv_names,
                name_server,
                client: Arc::downgrade(&client.inner),
            };
            tasks.spawn(discovery.run());
        }
        // Cannot fail: nothing else sets it.
        let _ = client.inner.tasks.set(tasks);
        Ok(client)
    }

    /// Creates a client that connects through the Unix socket of the agent on this host, which is
    /// `/run/kvagent/kvagent.sock` by default. The client connects on first use.
    ///
    /// The agent's settings define the permissions of this process, by its user. While no server is
    /// reachable, the agent serves its last known state. Reads with
    /// [`Consistency::Local`](crate::Consistency::Local), mirrors and configurations then continue
    /// and report their age, and writes fail.
    ///
    /// The agent has a cache, so this process rarely needs its own. If it does, pass a key to
    /// [`ConfigBuilder::cache_with_key`](crate::ConfigBuilder::cache_with_key).
    ///
    /// # Errors
    ///
    /// * [`ConnectError::NoRuntime`] outside a tokio runtime.
    /// * [`ConnectError::NoSockets`] on a platform without Unix sockets.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::Client;
    ///
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = Client::agent("/run/kvagent/kvagent.sock")?;
    /// let greeting = client.get("shop/greeting").await?;
    /// # Ok(()) }
    /// ```
    pub fn agent(socket: impl AsRef<Path>) -> Result<Self, ConnectError> {
        Self::through_agent(socket.as_ref(), "", ClientOptions::default())
    }

    fn through_agent(
        socket: &Path,
        cluster: &str,
        options: ClientOptions,
    ) -> Result<Self, ConnectError> {
        require_runtime()?;
        let nodes = Nodes::agent(socket, crate::transport::agent::dial(socket, &options)?);
        let mut client = Self::new(nodes, options, cluster.to_owned(), None);
        if let Some(inner) = Arc::get_mut(&mut client.inner) {
            inner.agent = Some(socket.to_owned());
        }
        Ok(client)
    }
}

fn require_runtime() -> Result<(), ConnectError> {
    match tokio::runtime::Handle::try_current() {
        Ok(_) => Ok(()),
        Err(_) => Err(ConnectError::NoRuntime),
    }
}
