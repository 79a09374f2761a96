//! Controls the services of this machine. All functions block.

use std::{
    ffi::OsString,
    io,
    path::Path,
    time::{Duration, Instant},
};

use windows_registry::LOCAL_MACHINE;
use windows_service::{
    service::{
        Service as Handle, ServiceAccess, ServiceAction, ServiceActionType, ServiceErrorControl,
        ServiceExitCode, ServiceFailureActions, ServiceFailureResetPeriod, ServiceInfo,
        ServiceStartType, ServiceState, ServiceType,
    },
    service_manager::{ServiceManager, ServiceManagerAccess},
};
use windows_sys::Win32::Foundation::{
    ERROR_DEPENDENT_SERVICES_RUNNING, ERROR_SERVICE_ALREADY_RUNNING, ERROR_SERVICE_DOES_NOT_EXIST,
    ERROR_SERVICE_NOT_ACTIVE,
};

use super::registry::Key;

/// A service, by its name. If it does not exist, the functions fail with `NotFound`.
#[derive(Clone, Copy)]
pub struct Service<'a>(pub &'a str);

impl Service<'_> {
    /// Creates the service, or changes it. It runs as SYSTEM, starts with the machine, and starts again after a failure.
    pub fn register(
        self,
        description: &str,
        program: &Path,
        arguments: Vec<OsString>,
    ) -> io::Result<()> {
        let info = ServiceInfo {
            name: self.0.into(),
            display_name: self.0.into(),
            service_type: ServiceType::OWN_PROCESS,
            start_type: ServiceStartType::AutoStart,
            error_control: ServiceErrorControl::Normal,
            executable_path: program.to_owned(),
            launch_arguments: arguments,
            dependencies: Vec::new(),
            account_name: None,
            account_password: None,
        };
        let rights = ServiceAccess::CHANGE_CONFIG | ServiceAccess::START;
        let service = match self.open(rights) {
            Ok(service) => service.change_config(&info).map(|()| service),
            Err(_) => manager(ServiceManagerAccess::CREATE_SERVICE)?.create_service(&info, rights),
        };
        let restart = ServiceAction {
            action_type: ServiceActionType::Restart,
            delay: RESTART_DELAY,
        };
        let configure = |service: Handle| {
            service.set_description(description)?;
            service.update_failure_actions(ServiceFailureActions {
                reset_period: ServiceFailureResetPeriod::Never,
                reboot_msg: None,
                command: None,
                actions: Some(vec![restart]),
            })?;
            // Not every system has this setting, and `restarts_after_failure` tells.
            let _ = service.set_failure_actions_on_non_crash_failures(true);
            Ok(())
        };
        service.and_then(configure).map_err(from_manager)
    }

    /// Deletes the service, which should be stopped.
    pub fn delete(self) -> io::Result<()> {
        self.open(ServiceAccess::DELETE)?
            .delete()
            .map_err(from_manager)
    }

    /// Whether it starts with the machine.
    pub fn starts_automatically(self) -> io::Result<bool> {
        let config = self.open(ServiceAccess::QUERY_CONFIG)?.query_config();
        Ok(config.map_err(from_manager)?.start_type == ServiceStartType::AutoStart)
    }

    /// Whether the service manager starts it again when it fails.
    pub fn restarts_after_failure(self) -> io::Result<bool> {
        let service = self.open(ServiceAccess::QUERY_CONFIG)?;
        let actions = service.get_failure_actions().map_err(from_manager)?.actions;
        let restarts = actions
            .iter()
            .flatten()
            .any(|it| it.action_type == ServiceActionType::Restart);
        Ok(restarts
            && service
                .get_failure_actions_on_non_crash_failures()
                .map_err(from_manager)?)
    }

    /// The name of the account as which it runs.
    pub fn account(self) -> io::Result<String> {
        let config = self.open(ServiceAccess::QUERY_CONFIG)?.query_config();
        let name = config.map_err(from_manager)?.account_name;
        Ok(name.map_or_else(|| "LocalSystem".to_owned(), |it| it.display().to_string()))
    }

    /// Whether it is stopped, or about to be.
    pub fn is_stopped(self) -> io::Result<bool> {
        let status = self.open(ServiceAccess::QUERY_STATUS)?.query_status();
        let state = status.map_err(from_manager)?.current_state;
        Ok(matches!(
            state,
            ServiceState::Stopped | ServiceState::StopPending
        ))
    }

    /// The id of its process, while it runs.
    pub fn process(self) -> io::Result<Option<u32>> {
        let status = self.open(ServiceAccess::QUERY_STATUS)?.query_status();
        Ok(status.map_err(from_manager)?.process_id)
    }

    /// The name of the resource by which a failover cluster runs it, from the cluster's database on this node.
    pub fn cluster_resource(self) -> Option<String> {
        let resources = Key::open(RESOURCES).and_then(|it| it.subkeys()).ok()?;
        resources.iter().find_map(|id| {
            let resource = LOCAL_MACHINE
                .open(format!(r"{RESOURCES}\{}", id.display()))
                .ok()?;
            let service = resource
                .open("Parameters")
                .ok()?
                .get_string("ServiceName")
                .ok()?;
            resource
                .get_string("Name")
                .ok()
                .filter(|_| service.eq_ignore_ascii_case(self.0))
        })
    }

    /// Stops it, and waits for that. Returns `false` if someone else has stopped it.
    pub fn stop(self, deadline: Instant) -> io::Result<bool> {
        let service = self.open(ServiceAccess::STOP | ServiceAccess::QUERY_STATUS)?;
        if until_settled(&service, deadline)? == ServiceState::Stopped {
            return Ok(false);
        }
        match service.stop().map_err(from_manager) {
            Err(error) if has_code(&error, ERROR_SERVICE_NOT_ACTIVE) => return Ok(false),
            Err(error) if has_code(&error, ERROR_DEPENDENT_SERVICES_RUNNING) => {
                return Err(io::Error::other(
                    "running services depend on it; use a command that restarts them, too",
                ));
            }
            stopped => stopped?,
        };
        until(&service, deadline, |state| state == ServiceState::Stopped).map(|_| true)
    }

    /// Starts it, and fails unless it then keeps running for `trial`. The error is `Interrupted` if it has stopped without a failure.
    pub fn start(self, trial: Duration, deadline: Instant) -> io::Result<()> {
        let service = self.open(ServiceAccess::START | ServiceAccess::QUERY_STATUS)?;
        match service.start::<&str>(&[]).map_err(from_manager) {
            Err(error) if has_code(&error, ERROR_SERVICE_ALREADY_RUNNING) => {}
            started => started?,
        }
        until_settled(&service, deadline)?;
        self.keeps_running(trial)
    }

    /// Fails if it stops within this time, with the same errors as [`Self::start`].
    pub fn keeps_running(self, trial: Duration) -> io::Result<()> {
        let service = self.open(ServiceAccess::QUERY_STATUS)?;
        let is_stopped = |state| state == ServiceState::Stopped;
        if until(&service, Instant::now() + trial, is_stopped).is_err() {
            return Ok(());
        }
        Err(match self.failure()? {
            Some(code) => io::Error::other(format!("it has stopped again, with the code {code}")),
            None => io::Error::new(
                io::ErrorKind::Interrupted,
                "it has stopped again, without an error",
            ),
        })
    }

    /// The code with which it has last stopped, unless that was an orderly stop.
    pub fn failure(self) -> io::Result<Option<u32>> {
        let status = self.open(ServiceAccess::QUERY_STATUS)?.query_status();
        let (ServiceExitCode::Win32(code) | ServiceExitCode::ServiceSpecific(code)) =
            status.map_err(from_manager)?.exit_code;
        Ok(Some(code).filter(|code| *code != 0))
    }

    fn open(self, rights: ServiceAccess) -> io::Result<Handle> {
        let opened = manager(ServiceManagerAccess::CONNECT)?.open_service(self.0, rights);
        opened.map_err(from_manager)
    }
}

pub(super) fn from_manager(error: windows_service::Error) -> io::Error {
    match error {
        windows_service::Error::Winapi(error) if has_code(&error, ERROR_SERVICE_DOES_NOT_EXIST) => {
            io::Error::new(io::ErrorKind::NotFound, "Windows has no such service")
        }
        windows_service::Error::Winapi(error) => error,
        error => io::Error::other(error),
    }
}

fn manager(rights: ServiceManagerAccess) -> io::Result<ServiceManager> {
    ServiceManager::local_computer(None::<&str>, rights).map_err(from_manager)
}

/// A service takes no request while it starts or stops.
fn until_settled(service: &Handle, deadline: Instant) -> io::Result<ServiceState> {
    let pending = [ServiceState::StartPending, ServiceState::StopPending];
    until(service, deadline, |state| !pending.contains(&state))
}

fn until(
    service: &Handle,
    deadline: Instant,
    is_reached: impl Fn(ServiceState) -> bool,
) -> io::Result<ServiceState> {
    loop {
        match service.query_status().map_err(from_manager)?.current_state {
            state if is_reached(state) => return Ok(state),
            state if Instant::now() >= deadline => {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("it is still in the state {state:?}"),
                ));
            }
            _ => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

fn has_code(error: &io::Error, code: u32) -> bool {
    error.raw_os_error() == Some(code.cast_signed())
}

const RESOURCES: &str = r"Cluster\Resources";
const RESTART_DELAY: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
