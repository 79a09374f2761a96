//! The signed-in browsers, and their identities in the cluster.

use std::{net::IpAddr, sync::Arc};

use holdfast_client::{
    Client, ClientOptions,
    identity::{Enrolled, Enrolment, EnrolmentError},
};
use parking_lot::Mutex;

use super::{
    log,
    person::{Account, Person},
    problem::Problem,
    session::Session,
    settings::Settings,
};
use crate::{
    console::auth::{equal, random},
    error::CommandError,
};

pub(super) struct Sessions {
    settings: Arc<Settings>,
    /// The console's own. Unlike the token, it follows new members and a new CA.
    connection: Client,
    options: ClientOptions,
    /// Oldest first.
    all: Mutex<Vec<Arc<Session>>>,
}

impl Sessions {
    pub(super) fn new(settings: Arc<Settings>, connection: Client, options: ClientOptions) -> Self {
        Self {
            settings,
            connection,
            options,
            all: Mutex::default(),
        }
    }

    /// Fails if the cluster refuses the token, or a role of a group.
    pub(super) async fn check_token(&self) -> Result<(), CommandError> {
        let granted = match async { self.token()?.sign_in_roles().await }.await {
            Ok(granted) => granted,
            Err(EnrolmentError::Unavailable(why)) => {
                log().warn(format_args!("the token could not be checked: {why}"));
                return Ok(());
            }
            Err(error) => return Err(CommandError::from(error).context("token_file")),
        };
        let mut wanted = self.settings.groups.values().flatten();
        match wanted.find(|role| !granted.contains(role)) {
            None => Ok(()),
            Some(role) => Err(CommandError::usage(format!(
                "[groups] has the role {role}, but the token grants only {}; correct the name, or create another \
                 token with `kvctl identity token --sign-in`",
                granted.join(", ")
            ))),
        }
    }

    /// Fails if the account has no usable name or no role. Without a role, it also loses its sessions.
    pub(super) async fn admit(&self, account: &Account) -> Result<Person, Problem> {
        let provider = &self.settings.provider;
        let roles = account.roles(provider, &self.settings.groups);
        // Before the name is checked: a provider that withholds the groups may withhold the name too.
        if roles.is_empty() {
            self.remove_roles(&account.subject(provider)).await?;
        }
        account.person(provider, roles)
    }

    /// Returns the id of the new session.
    pub(super) async fn start(
        &self,
        person: Person,
        logout: Option<String>,
        peer: IpAddr,
    ) -> Result<String, Problem> {
        if self.all.lock().len() >= MAX_SESSIONS {
            return Err(Problem::busy());
        }
        let enrolled = self.sign_in(&person).await.map_err(cluster_problem)?;
        let client = Client::lazy(&enrolled.context, self.options.clone()).map_err(outage)?;
        let roles = person.roles.join(", ");
        let opened = Session::open(
            client,
            enrolled.identity,
            person,
            logout,
            self.settings.session,
        );
        let session = Arc::new(opened.await.map_err(outage)?);
        log().info(format_args!(
            "{} has signed in from {peer}, with the roles {roles}",
            session.identity
        ));
        self.all.lock().push(Arc::clone(&session));
        let is_own = |one: &Session| one.subject == session.subject;
        let count = self.all.lock().iter().filter(|one| is_own(one)).count();
        let mut oldest = 0..count.saturating_sub(MAX_SESSIONS_OF_PERSON);
        self.end_where(|one| is_own(one) && oldest.next().is_some())
            .await;
        Ok(session.id.clone())
    }

    /// Gives the identity of a session the person's present roles.
    ///
    /// They are written even if they are those of the session, because a sign-in elsewhere may have added others.
    pub(super) async fn update_roles(
        &self,
        session: &Session,
        person: Person,
    ) -> Result<(), Problem> {
        let has_lost_role = session
            .roles
            .lock()
            .iter()
            .any(|role| !person.roles.contains(role));
        match self.sign_in(&person).await {
            Ok(enrolled) => {
                self.discard(&enrolled).await;
                *session.roles.lock() = person.roles;
                session.console.refresh_operator().await;
                Ok(())
            }
            // A recovery key can be revealed without a quorum.
            Err(EnrolmentError::Unavailable(_)) if !has_lost_role => Ok(()),
            Err(error) => {
                if has_lost_role {
                    self.end(&session.id).await;
                }
                Err(cluster_problem(error))
            }
        }
    }

    pub(super) fn find(&self, id: &str) -> Option<Arc<Session>> {
        let all = self.all.lock();
        let found = all.iter().find(|one| equal(&one.id, id));
        found.filter(|one| !one.has_expired()).cloned()
    }

    pub(super) async fn end(&self, id: &str) -> Option<Arc<Session>> {
        self.end_where(|session| equal(&session.id, id)).await.pop()
    }

    pub(super) async fn end_all(&self) {
        self.end_where(|_| true).await;
    }

    /// Revokes nothing, so that a running import can finish. Then the private key is gone.
    pub(super) fn drop_expired(&self) {
        self.all.lock().retain(|session| !session.has_expired());
    }

    async fn sign_in(&self, person: &Person) -> Result<Enrolled, EnrolmentError> {
        let token = self.token()?;
        token
            .sign_in(&person.name, &person.subject, &person.roles)
            .await
    }

    /// Revokes a certificate that no session needs, so that it does not count towards the person's limit.
    async fn discard(&self, enrolled: &Enrolled) {
        // A lazy client would ask for the members after its sign-out, which the audit log records as a denial.
        if let Ok(client) = Client::with_options(&enrolled.context, self.options.clone()).await {
            // Nobody else has its key.
            let _ = client.access().sign_out().await;
        }
    }

    /// Ends the account's sessions at this console. Its sessions at other consoles lose their roles.
    async fn remove_roles(&self, subject: &str) -> Result<(), Problem> {
        self.end_where(|session| session.subject == subject).await;
        // The cluster finds a known account by its subject, and creates no identity without roles. Any free name will do.
        let name = random().map_err(|_| Problem::busy())?;
        match async { self.token()?.sign_in(&name, subject, &[]).await }.await {
            Ok(_) | Err(EnrolmentError::NoRole) => Ok(()),
            Err(error) => Err(cluster_problem(error)),
        }
    }

    async fn end_where(&self, mut is_meant: impl FnMut(&Session) -> bool) -> Vec<Arc<Session>> {
        let ended = Vec::from_iter(self.all.lock().extract_if(.., |one| is_meant(one)));
        futures::future::join_all(ended.iter().map(|session| session.sign_out())).await;
        ended
    }

    /// Read for each sign-in, so that a new token needs no restart.
    fn token(&self) -> Result<Enrolment, EnrolmentError> {
        let token = Enrolment::from_file(&self.settings.token_file)?;
        Ok(token
            .through(&self.connection)
            .with_timeout(self.options.request_timeout))
    }
}

fn cluster_problem(error: EnrolmentError) -> Problem {
    match error {
        EnrolmentError::Unavailable(why) => outage(why),
        EnrolmentError::Waiting(why) => Problem::refused("Your name is taken", why),
        EnrolmentError::Revoked(_) => Problem::revoked_account(),
        error => {
            let why = CommandError::from(error);
            Problem::misconfigured(format!("The cluster has not signed you in: {why}."))
        }
    }
}

fn outage(why: impl std::fmt::Display) -> Problem {
    log().warn(why);
    Problem::unavailable(
        "The cluster does not respond",
        "Signing in needs a majority of its nodes. Try again later. In an emergency, an administrator can use kvctl \
         with a certificate file.",
    )
}

const MAX_SESSIONS: usize = 500;
const MAX_SESSIONS_OF_PERSON: usize = 8;
