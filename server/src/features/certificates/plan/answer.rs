//! What becomes of an issuer's answer: it is used, kept until it is valid, or refused.

use holdfast_kernel::{dir::commands::MAX_OUTPUT_BYTES, status::invalid};
use holdfast_model::certificate::{CertificateName, CertificatePart as Part, IssuerAnswer};
use holdfast_pki::{CertificateChain, CertificateFile, PrivateKey, Usage};
use holdfast_proto::{Timestamp, Value};
use tonic::{Code, Status};

use super::{Change, Planner, import::wanted, stored};
use crate::features::certificates::wait;

/// The decision about an answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It ends the request.
    Used,
    /// It is good, but not valid yet.
    Kept,
    /// It cannot be used, for this reason.
    Refused(String),
}

impl Planner<'_> {
    /// The answer that was kept, if it is for the key of the pending request.
    pub(crate) fn kept_answer(&self, name: &CertificateName) -> Result<Option<String>, Status> {
        let kept = stored::issuer_answer(self.state, name).and_then(|answer| answer.kept);
        // This also fails while the node could not judge an answer, so that none is ordered.
        let Some(key) = self.request_key(name)? else {
            return Ok(None);
        };
        Ok(kept.filter(|pem| chain_for(&key, pem.as_bytes()).is_ok()))
    }

    /// Decides about what an issuer has printed. An error is the fault of this node, and says nothing about the answer.
    pub(crate) fn judge_answer(
        &self,
        name: &CertificateName,
        issuer: &str,
        answer: &[u8],
    ) -> Result<(Verdict, Change), Status> {
        match self.use_or_keep(name, issuer, answer) {
            Err(status) if status.code() == Code::InvalidArgument => {
                let why = status.message().to_owned();
                let change = self.refuse(name, issuer, &why);
                Ok((Verdict::Refused(why), change))
            }
            judged => judged,
        }
    }

    fn use_or_keep(
        &self,
        name: &CertificateName,
        issuer: &str,
        answer: &[u8],
    ) -> Result<(Verdict, Change), Status> {
        let key = self
            .request_key(name)?
            .ok_or_else(|| invalid("the request was cancelled"))?;
        let chain = chain_for(&key, answer)?;
        let valid_from = wait::valid_from(&chain);
        if valid_from <= self.now {
            return Ok((Verdict::Used, self.import_answer(name, &chain)?));
        }
        if valid_from > self.now + wait::MAX_KEEPING {
            return Err(invalid(format!(
                "it is valid only from {} UTC, which is more than an hour ahead; check the clocks",
                Timestamp::from(valid_from).to_short_text()
            )));
        }
        // An answer that would be refused then is refused now.
        let then = Planner {
            now: valid_from,
            ..*self
        };
        then.import_answer(name, &chain)?;
        Ok((Verdict::Kept, self.keep_answer(name, issuer, &chain)))
    }

    /// The change must end the request, or the issuer would run again and again.
    fn import_answer(
        &self,
        name: &CertificateName,
        chain: &CertificateChain,
    ) -> Result<Change, Status> {
        chain.check(self.now).map_err(invalid)?;
        // Nobody would read a warning. Only the main usage counts, because public CAs no longer allow TLS clients.
        let (present, has) = (stored::chain(self.state, name), Usage::of(chain));
        let purpose = stored::settings(self.state, name).map(|it| it.purpose);
        let wanted = wanted(purpose.unwrap_or_default());
        let has_any = wanted.iter().any(|usage| has.contains(usage));
        let had = present.as_ref().map(Usage::of).unwrap_or_default();
        let is_lacking = |usage: &&Usage| !has.contains(usage) && (had.contains(usage) || !has_any);
        if let Some(usage) = wanted.first().filter(is_lacking) {
            return Err(invalid(format!(
                "its key usages do not allow {usage}; correct the template of the CA"
            )));
        }
        self.import(name, None, chain.to_pem().as_bytes(), None, false)
    }

    /// Stores only the chain, because an issuer may print a private key too.
    fn keep_answer(
        &self,
        name: &CertificateName,
        issuer: &str,
        chain: &CertificateChain,
    ) -> Change {
        let mut record = stored::issuer_answer(self.state, name).unwrap_or_default();
        record.kept = Some(chain.to_pem());
        let valid_from = Timestamp::from(wait::valid_from(chain)).to_short_text();
        let problem = format!(
            "the answer of the issuer {issuer} is valid only from {valid_from} UTC, so the cluster keeps it and uses it then"
        );
        self.begin_wait(name, &record, problem)
    }

    fn refuse(&self, name: &CertificateName, issuer: &str, why: &str) -> Change {
        let earlier = stored::issuer_answer(self.state, name).unwrap_or_default();
        let record = IssuerAnswer {
            refusals: earlier.refusals.saturating_add(1),
            kept: None,
        };
        let hours = wait::hours_after(record.refusals);
        let problem = format!(
            "the answer of the issuer {issuer} was refused: {why}. The cluster waits {hours} h before it orders another \
             certificate. A manual renewal ends the wait; run `kvctl certificate renew {name}`"
        );
        self.begin_wait(name, &record, problem)
    }

    fn begin_wait(&self, name: &CertificateName, record: &IssuerAnswer, problem: String) -> Change {
        let mut change = Change::new(self.state, name);
        change.put(name.key(Part::IssuerAnswer), Value::Json(record.to_json()));
        change.put(name.key(Part::Problem), Value::Text(problem));
        change
    }

    /// Removes what the answers to an earlier request have left.
    pub(super) fn end_wait(&self, change: &mut Change, name: &CertificateName) {
        if stored::revision(self.state, &name.key(Part::IssuerAnswer)) != 0 {
            change.delete(self.state, name.key(Part::IssuerAnswer));
            change.delete(self.state, name.key(Part::Problem));
        }
    }
}

/// The chain in an answer, if its certificate is for this key.
fn chain_for(key: &PrivateKey, answer: &[u8]) -> Result<CertificateChain, Status> {
    if answer.len() > MAX_OUTPUT_BYTES {
        return Err(invalid(format!(
            "it is longer than {MAX_OUTPUT_BYTES} bytes; let the issuer print its messages to standard error"
        )));
    }
    let file = CertificateFile::read(answer, None).map_err(invalid)?;
    CertificateChain::new(file.certificates, Some(key.public_key())).map_err(invalid)
}
