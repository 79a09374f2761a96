//! A history engine that fails on demand. Faults of the log's disk are injected from outside the process,
//! see `tests/crash.rs`.

use std::sync::{
    Arc,
    atomic::{AtomicU8, Ordering},
};

use holdfast_core::VersionId;

use crate::history::{
    EngineError, HistoryEngine, HistoryReader, HistoryRow, memory::MemoryHistory,
};

/// Which calls of a [`FaultyHistory`] fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None = 0,
    Reads = 1,
    Writes = 2,
    /// Writes wait until the fault ends.
    Stall = 3,
}

/// Sets the fault of an engine that is in use.
#[derive(Clone, Default)]
pub(crate) struct Switch(Arc<AtomicU8>);

impl Switch {
    pub(crate) fn set(&self, fault: Fault) {
        self.0.store(fault as u8, Ordering::SeqCst);
    }

    fn check(&self, fault: Fault) -> Result<(), EngineError> {
        if self.0.load(Ordering::SeqCst) == fault as u8 {
            return Err(EngineError("input/output error".to_owned()));
        }
        Ok(())
    }
}

/// A history in memory that fails on demand.
#[derive(Clone, Default)]
pub(crate) struct FaultyHistory {
    rows: MemoryHistory,
    pub(crate) switch: Switch,
}

impl HistoryEngine for FaultyHistory {
    fn insert(&mut self, rows: &[Arc<HistoryRow>]) -> Result<(), EngineError> {
        self.switch.check(Fault::Writes)?;
        while self.switch.check(Fault::Stall).is_err() {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        self.rows.insert(rows)
    }

    fn remove(&mut self, ids: &[VersionId]) -> Result<(), EngineError> {
        self.switch.check(Fault::Writes)?;
        self.rows.remove(ids)
    }

    fn flush(&mut self) -> Result<(), EngineError> {
        self.switch.check(Fault::Writes)
    }

    fn reader(&self) -> Box<dyn HistoryReader> {
        Box::new(self.clone())
    }
}

impl HistoryReader for FaultyHistory {
    fn row(&self, id: &VersionId) -> Result<Option<HistoryRow>, EngineError> {
        self.switch.check(Fault::Reads)?;
        self.rows.row(id)
    }
}
