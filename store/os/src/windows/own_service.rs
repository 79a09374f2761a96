//! Runs this process as a service. Requests of the service manager arrive as [`StopSignals`](crate::StopSignals) and
//! [`ReloadSignal`](crate::ReloadSignal).

use std::{
    io,
    sync::{LazyLock, Mutex, OnceLock},
    time::Duration,
};

use tokio::sync::watch;
use windows_service::{
    service::{
        ServiceControl, ServiceControlAccept, ServiceExitCode, ServiceState, ServiceStatus,
        ServiceType,
    },
    service_control_handler::{self, ServiceControlHandlerResult, ServiceStatusHandle},
    service_dispatcher,
};

use super::services::from_manager;

type Main = Box<dyn FnOnce() -> u8 + Send>;

/// Runs `main`, whose result is the exit code of the service. Fails unless the service manager has started this process.
///
/// The service counts as running at once, because the manager would kill one that waits for the network.
pub fn run(main: impl FnOnce() -> u8 + Send + 'static) -> io::Result<()> {
    MAIN.get_or_init(|| Mutex::new(Some(Box::new(main))));
    service_dispatcher::start(ANY_NAME, serve).map_err(from_manager)
}

/// Whether this process runs as a service.
pub fn is_running() -> bool {
    STATUS.get().is_some()
}

extern "system" fn serve(_count: u32, _arguments: *mut *mut u16) {
    let main = MAIN.get().and_then(|main| main.lock().ok()?.take());
    let (Some(main), Ok(status)) = (main, service_control_handler::register(ANY_NAME, handle))
    else {
        return;
    };
    STATUS.get_or_init(|| status);
    report(ServiceState::Running, 0);
    report(ServiceState::Stopped, super::run_main(main));
}

fn handle(control: ServiceControl) -> ServiceControlHandlerResult {
    match control {
        // Like a signal without a handler, a request that nobody waits for ends the process at once.
        ServiceControl::Stop | ServiceControl::Shutdown if STOP.is_closed() => {
            report(ServiceState::Stopped, 0)
        }
        ServiceControl::Stop | ServiceControl::Shutdown => {
            report(ServiceState::StopPending, 0);
            STOP.send_replace(());
        }
        ServiceControl::ParamChange => RELOAD.send_replace(()),
        ServiceControl::Interrogate => {}
        _ => return ServiceControlHandlerResult::NotImplemented,
    }
    ServiceControlHandlerResult::NoError
}

fn report(state: ServiceState, code: u8) {
    let accepted = ServiceControlAccept::STOP
        | ServiceControlAccept::SHUTDOWN
        | ServiceControlAccept::PARAM_CHANGE;
    let status = ServiceStatus {
        service_type: ServiceType::OWN_PROCESS,
        current_state: state,
        controls_accepted: match state {
            ServiceState::Running => accepted,
            _ => ServiceControlAccept::empty(),
        },
        exit_code: match code {
            0 => ServiceExitCode::NO_ERROR,
            code => ServiceExitCode::ServiceSpecific(code.into()),
        },
        checkpoint: 0,
        wait_hint: STOP_TIME,
        process_id: None,
    };
    // Fails only if the manager is gone.
    let _ = STATUS.get().map(|handle| handle.set_service_status(status));
}

pub(super) static STOP: LazyLock<watch::Sender<()>> = LazyLock::new(watch::Sender::default);
pub(super) static RELOAD: LazyLock<watch::Sender<()>> = LazyLock::new(watch::Sender::default);
static MAIN: OnceLock<Mutex<Option<Main>>> = OnceLock::new();
static STATUS: OnceLock<ServiceStatusHandle> = OnceLock::new();
/// The manager ignores the name of a service that has its process to itself.
const ANY_NAME: &str = "service";
const STOP_TIME: Duration = Duration::from_secs(40);
