//! The apps and services in the output of `status`.

use holdfast_client::Finding;
use holdfast_model::{
    advice::without_tools,
    condition::{Assessment, Condition},
};

use crate::{command::condition, error::CommandError, output::Output};

/// A table, and the reasons that none of the findings will give.
pub(super) fn show(
    output: &Output,
    assessments: &[Assessment],
    findings: &[Finding],
) -> Result<(), CommandError> {
    if assessments.is_empty() {
        return Ok(());
    }
    let row = |it: &Assessment| {
        [
            it.name.clone(),
            it.condition.to_string(),
            condition::cell(&it.active),
            condition::cell(&it.spares),
        ]
    };
    output.line("")?;
    output.rows(
        ["APP", "CONDITION", "RUNS ON", "SPARES"],
        assessments.iter().map(row).collect(),
    )?;
    output.line("")?;
    let is_finding = |it: &Assessment| {
        findings
            .iter()
            .any(|finding| without_tools(&finding.description) == without_tools(&it.reason))
    };
    assessments
        .iter()
        .filter(|it| it.condition != Condition::Protected && !is_finding(it))
        .try_for_each(|it| condition::show(output, it, "kvctl status"))
}
