//! The name under which a command reports.
//!
//! Commands that run at the same time need different names, or one report would hide the other. A command that starts again
//! needs its earlier name, or the report of a killed run would stay. So each takes the first name that is free on its machine.

use std::io;

use holdfast_client::{
    Context,
    certificates::{CertificateChain, CertificateFile},
};
use holdfast_os::NameLock;
use holdfast_proto::limits;

/// A name that no other command of this machine uses with the same identity for one of the same prefixes.
pub(crate) struct Instance {
    pub(crate) name: String,
    _locks: Vec<NameLock>,
}

impl Instance {
    /// Takes `wanted`, or else `wanted#2`, `wanted#3` and so on.
    pub(crate) fn claim(wanted: &str, context: &Context, prefixes: &[String]) -> Self {
        let mut number = 1;
        loop {
            let name = numbered(wanted, number);
            let locks = lock(&name, context, prefixes).unwrap_or_else(|error| {
                tracing::warn!(%error, name, "cannot tell whether another command reports under this name");
                Some(Vec::new())
            });
            match locks {
                Some(_locks) => return Self { name, _locks },
                None => number += 1,
            }
        }
    }
}

/// A report shortens long names, which must not cut off the number.
fn numbered(wanted: &str, number: u32) -> String {
    if number == 1 {
        return wanted.to_owned();
    }
    let suffix = format!("#{number}");
    let end = wanted.floor_char_boundary(limits::FLEET_NAME_BYTES - suffix.len());
    format!("{}{suffix}", &wanted[..end])
}

/// `None` if another command has the name for one of the prefixes.
fn lock(name: &str, context: &Context, prefixes: &[String]) -> io::Result<Option<Vec<NameLock>>> {
    let sender = (&context.cluster, identity(context));
    let locks = prefixes.iter().map(|prefix| {
        let id = blake3::hash(format!("{:?}", (&sender, name, prefix)).as_bytes());
        NameLock::acquire(&format!("holdfast-exec-{}", id.to_hex()))
    });
    locks.collect()
}

/// The subject of the context's certificate, which a renewal keeps. Empty for the socket of an agent.
fn identity(context: &Context) -> String {
    let file = CertificateFile::read(&context.cert, None).ok();
    let chain = file.and_then(|file| CertificateChain::new(file.certificates, None).ok());
    chain.map_or_else(String::new, |chain| chain.info().subject.clone())
}
