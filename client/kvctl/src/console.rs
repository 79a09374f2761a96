//! `console`: serves the web console on loopback, with the operator's own context.
//!
//! * `serve`: offers the same pages over HTTPS, to people who sign in with OpenID Connect.
//! * `launch`: opens the browser. `auth`: decides which requests are the operator's.
//! * `server`: headers, sign-in and assets. `request`: the fields of a request.
//! * `pages`: one module for each page. `view`: the HTML that they share.
//! * `state`: what outlives a request, with `operator` (the navigation), `monitor` (health and traffic), `pending`
//!   (results between two requests) and `progress` (actions that are still running).
//! * `scan`: reads a bounded part of any number of keys.
//!
//! Invariants:
//! 1. The console has no permissions of its own. It asks the servers which actions to offer, and they check each call.
//! 2. All HTML comes from `maud`, which escapes what it inserts.
//! 3. A secret's value appears only in the response to `reveal`, which is not a page.
//! 4. A `GET` changes nothing in the cluster.
//! 5. A page uses only its `Console` and its request: no global state, and no file of this machine.
//! 6. A page is current as a whole, or says since when it is not: `currency`, and `assets/refresh.js`.
//! 7. A button acts on the state that its page has shown, once: `shown`, and `assets/action.js`.
//! 8. A page takes names as people type them, and as the store matches them: `names`.

mod auth;
mod currency;
mod download;
mod launch;
mod monitor;
mod names;
mod operator;
mod pages;
mod pending;
mod progress;
mod request;
mod rights;
mod scan;
mod serve;
mod server;
mod shown;
mod state;
mod view;

use std::{future::IntoFuture as _, net::Ipv4Addr, path::PathBuf, sync::Arc};

use serde_json::json;
use tokio::net::TcpListener;

use self::{auth::Auth, state::Console};
use crate::{error::CommandError, session::Session, signals};

/// Open the web console in a browser
///
/// Serves it on 127.0.0.1 with your own context and roles, until ctrl-c. One browser can sign in, with a token that works
/// once. $BROWSER selects the browser.
///
/// With --serve, it is a service for people without a shell: they sign in with their company account, and get the roles
/// of their groups. Your context then only reads the HTTPS certificate.
#[derive(Debug, clap::Args)]
pub(crate) struct ConsoleCommand {
    /// Port on 127.0.0.1 [default: a free one]
    #[arg(long)]
    port: Option<u16>,

    /// Only print the address and the token, for example to connect through an SSH tunnel
    #[arg(long)]
    no_browser: bool,

    /// Serve it over HTTPS with these settings [default: /etc/holdfast/console.toml]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["port", "no_browser"])]
    #[arg(num_args = 0..=1, default_missing_value = SETTINGS)]
    serve: Option<PathBuf>,
}

impl ConsoleCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        if let Some(file) = &self.serve {
            return serve::run(session, file).await;
        }
        let port = self.port.unwrap_or(0);
        let failed = |error| {
            CommandError::failed(format!(
                "could not serve on 127.0.0.1:{port}: {error}; select another port with --port"
            ))
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
            .await
            .map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let console = Arc::new(Console::connect(session.client()?, None).await?);
        let auth = Arc::new(Auth::new(address.port())?);
        let mut signals = signals::listen()?;

        let (output, origin) = (&session.output, format!("http://{address}"));
        if session.is_json() {
            output.json_line(&json!({ "url": origin, "token": auth.token() }))?;
        } else {
            output.line(format_args!("console: {origin}"))?;
            output.line(format_args!("token:   {}", auth.token()))?;
            output.info("the token works once; ctrl-c ends the console");
        }
        let sign_in_file = if self.no_browser {
            None
        } else {
            launch::open(&origin, auth.token())
                .inspect_err(|error| output.warn(error))
                .ok()
        };
        let sign_in = async {
            auth.signed_in().await;
            drop(sign_in_file);
            output.info(format_args!(
                "a browser has signed in at {origin}{}",
                auth.base()
            ));
        };
        let background = futures::future::join(sign_in, console.keep_current());
        let router = server::router(Arc::clone(&auth), Arc::clone(&console));
        tokio::select! {
            served = axum::serve(listener, router).into_future() => served.map_err(failed),
            _ = background => Ok(()),
            _ = signals.received() => Ok(()),
        }
    }
}

const SETTINGS: &str = if cfg!(windows) {
    r"C:\ProgramData\Holdfast\console.toml"
} else {
    "/etc/holdfast/console.toml"
};
