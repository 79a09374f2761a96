//! Findings as text.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use holdfast_client::{Finding, Severity};

use crate::{
    convert::{
        text::{count, escape},
        time,
    },
    error::CommandError,
    output::{BAD, FAINT, GOOD, Output, WARNING},
};

/// Prints what does not work now, and then the other findings.
pub(super) fn show(
    output: &Output,
    problems: &[String],
    findings: &[Finding],
    are_apps_safe: bool,
) -> Result<(), CommandError> {
    let advise = |finding: &Finding| {
        let (since, solution) = (time::short(finding.since), escape(&finding.solution));
        output.line(format_args!(
            "  {FAINT}{} since {since}:{FAINT:#} {solution}",
            finding.id
        ))
    };
    for problem in problems {
        output.line(format_args!("{BAD}problem{BAD:#}: {problem}"))?;
        findings
            .iter()
            .filter(|finding| finding.description == *problem)
            .try_for_each(advise)?;
    }
    if problems.is_empty() {
        let serious = findings.iter().filter(|it| it.severity > Severity::Notice);
        match serious.count() {
            0 if !are_apps_safe => output.line("no problems with the nodes")?,
            0 => output.line(format_args!("{GOOD}no problems{GOOD:#}"))?,
            more => output.line(format_args!(
                "no problems with the nodes now, but {}:",
                count(more as u64, "finding")
            ))?,
        }
    }
    for finding in findings
        .iter()
        .filter(|finding| !problems.contains(&finding.description))
    {
        let style = if finding.severity == Severity::Critical {
            BAD
        } else {
            WARNING
        };
        output.line(format_args!(
            "{style}{}{style:#}: {}",
            finding.severity,
            escape(&finding.description)
        ))?;
        advise(finding)?;
    }
    Ok(())
}

/// Accepts the ids of findings.
pub(super) fn id_parser() -> impl TypedValueParser<Value = String> {
    PossibleValuesParser::new(Finding::IDS)
}
