//! The revisions that a mirror or a configuration can wait for.

use holdfast_proto::Revision;

/// The `revision` of any write's result, as [`Config::wait_for`](crate::Config::wait_for) and
/// [`Mirror::wait_for`](crate::Mirror::wait_for) take it.
///
/// That is a [`Revision`], a `u64`, or an `Option` of either. `None` comes from a write that has changed nothing, so there
/// is nothing to wait for. Other crates cannot implement this trait.
pub trait AwaitedRevision: sealed::Sealed {}

impl AwaitedRevision for u64 {}
impl AwaitedRevision for Revision {}
impl<R: AwaitedRevision> AwaitedRevision for Option<R> {}

mod sealed {
    use holdfast_proto::Revision;

    pub trait Sealed: Send {
        fn number(self) -> Option<u64>;
    }

    impl Sealed for u64 {
        fn number(self) -> Option<u64> {
            Some(self)
        }
    }

    impl Sealed for Revision {
        fn number(self) -> Option<u64> {
            Some(self.get())
        }
    }

    impl<R: Sealed> Sealed for Option<R> {
        fn number(self) -> Option<u64> {
            self?.number()
        }
    }
}
