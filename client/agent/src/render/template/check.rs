//! Finds the mistakes in a template that need no values: its syntax, and unknown filters and tests.
//!
//! minijinja looks a filter up only when it applies it, so this reads the compiled instructions of all branches.

use std::collections::BTreeSet;

use minijinja::{
    Environment, Template,
    machinery::{Instruction, Instructions, get_compiled_template},
    tests::{is_filter, is_test},
};

use super::{NAME, place, why};

/// Also checks the templates that `source` includes by a fixed name.
pub(super) fn check(environment: &Environment<'_>, source: &str) -> Result<(), String> {
    let template = environment.template_from_named_str(NAME, source);
    let template = template.map_err(|error| why(&error, source, false))?;
    check_template(environment, &template, &mut BTreeSet::new())
}

fn check_template(
    environment: &Environment<'_>,
    template: &Template<'_, '_>,
    seen: &mut BTreeSet<String>,
) -> Result<(), String> {
    let compiled = get_compiled_template(template);
    for instructions in [&compiled.instructions]
        .into_iter()
        .chain(compiled.blocks.values())
    {
        check_names(environment, instructions)?;
        for name in included(instructions) {
            // A template that cannot be loaded may be in a branch that this node never takes.
            if seen.insert(name.to_owned())
                && let Ok(template) = environment.get_template(name)
            {
                check_template(environment, &template, seen)?;
            }
        }
    }
    Ok(())
}

fn check_names(
    environment: &Environment<'_>,
    instructions: &Instructions<'_>,
) -> Result<(), String> {
    let state = environment.empty_state();
    for (index, instruction) in numbered(instructions) {
        let (kind, name) = match instruction {
            Instruction::ApplyFilter(name, ..) if !is_filter(&state, name) => ("filter", name),
            Instruction::PerformTest(name, ..) if !is_test(&state, name) => ("test", name),
            _ => continue,
        };
        let place = place(Some(instructions.name()), instructions.get_line(index));
        return Err(format!(
            "{place}the {kind} {name} is unknown; check its spelling"
        ));
    }
    Ok(())
}

/// The fixed names after `include`, `import` and `extends`.
fn included<'a>(instructions: &'a Instructions<'_>) -> Vec<&'a str> {
    let names = numbered(instructions).filter_map(|(index, instruction)| {
        match (instruction, instructions.get(index + 1)?) {
            (Instruction::LoadConst(name), Instruction::Include(_) | Instruction::LoadBlocks) => {
                name.as_str()
            }
            _ => None,
        }
    });
    names.collect()
}

fn numbered<'a, 'source>(
    instructions: &'a Instructions<'source>,
) -> impl Iterator<Item = (u32, &'a Instruction<'source>)> {
    (0..).map_while(|index| Some((index, instructions.get(index)?)))
}
