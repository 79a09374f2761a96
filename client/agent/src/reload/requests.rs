//! Requests for a reload: SIGHUP, or a connection to a socket in the runtime folder of the agent's unit.
//!
//! The socket returns the result, so that `systemctl reload` waits for it and fails with it.

use std::{env, fs, io, path::PathBuf, process::ExitCode, time::Duration};

use holdfast_os::{
    ReloadSignal,
    local_socket::{self, Listener, Stream},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::error::{CommandError, Exit};

pub(super) struct Requests {
    hangups: ReloadSignal,
    listener: Option<Listener>,
}

/// Has a connection if its sender waits for the result.
pub(super) struct Request(Option<Stream>);

/// `kvagent reload`.
pub(crate) async fn request() -> Result<ExitCode, CommandError> {
    let path = path().ok_or_else(|| {
        let why = "this command is for a unit with RuntimeDirectory=; use `systemctl reload kvagent`, or send SIGHUP";
        CommandError::new(Exit::Usage, why)
    })?;
    let mut answer = String::new();
    let asking = async {
        local_socket::connect_to_any_user(&path)
            .await?
            .read_to_string(&mut answer)
            .await
    };
    let why = match asking.await {
        Ok(_) if answer == RELOADED => return Ok(ExitCode::SUCCESS),
        Ok(1..) => format!("the agent keeps its earlier settings: {answer}"),
        _ => format!("no agent answers at {}; restart it", path.display()),
    };
    Err(CommandError::new(Exit::Failed, why))
}

impl Requests {
    pub(super) fn listen() -> io::Result<Self> {
        let listener = path().and_then(|path| {
            // The unit keeps its folder, with the socket of the last run.
            let _ = fs::remove_file(&path);
            Listener::bind(path)
                .inspect_err(|error| tracing::warn!(%error, "only SIGHUP can reload the agent"))
                .ok()
        });
        let hangups = ReloadSignal::listen()?;
        Ok(Self { hangups, listener })
    }

    pub(super) async fn next(&mut self) -> Request {
        tokio::select! {
            () = self.hangups.received() => Request(None),
            Some(stream) = accept(self.listener.as_ref()) => Request(Some(stream)),
        }
    }
}

impl Request {
    pub(super) async fn answer(self, refusal: Option<CommandError>) {
        let answer = refusal.map_or_else(|| RELOADED.to_owned(), |why| why.to_string());
        if let Some(mut stream) = self.0 {
            // The sender may have left.
            let _ = stream.write_all(answer.as_bytes()).await;
        }
    }
}

/// Waits for a user who could also send the signal.
async fn accept(listener: Option<&Listener>) -> Option<Stream> {
    loop {
        if let Ok((stream, _)) = listener?.accept().await
            && local_socket::is_peer_trusted(&stream)
        {
            return Some(stream);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

fn path() -> Option<PathBuf> {
    let folders = env::var_os("RUNTIME_DIRECTORY")?;
    Some(env::split_paths(&folders).next()?.join("reload.sock"))
}

const RELOADED: &str = "reloaded";
const RETRY_DELAY: Duration = Duration::from_millis(100);
