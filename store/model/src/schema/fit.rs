//! Adapts settings to a schema by the rules with which the SDK adapts them to the type of that schema.

use serde_json::Value as Json;

use super::fields::{MAX_DEPTH, resolve, type_of};
use crate::setting::{Content, Member, Origin, Scalar, Setting, choose_variants};

/// Chooses variants, adds required groups, and gives values the form that their fields accept.
pub(super) fn fit(root: &Json, settings: &mut Setting) {
    let mut fitter = Fitter {
        root,
        steps_left: MAX_STEPS,
    };
    fitter.fit(root, settings, MAX_DEPTH);
}

struct Fitter<'s> {
    root: &'s Json,
    /// References can make a small schema expand without end.
    steps_left: usize,
}

impl<'s> Fitter<'s> {
    /// `depth` limits the steps that lead no deeper into what is stored.
    fn fit(&mut self, schema: &'s Json, setting: &mut Setting, depth: usize) {
        if !self.step(depth) {
            return;
        }
        if let Some(form) = self.other_form(schema, &setting.content) {
            setting.content = form;
        }
        for part in self.parts_of(schema) {
            self.fit(part, setting, depth - 1);
        }
        for keyword in ENUMS {
            if let Some(variant) = self.choose(list(schema, keyword).collect(), setting) {
                self.fit(variant, setting, depth - 1);
            }
        }
        match &mut setting.content {
            Content::Group(fields) => self.fit_fields(schema, fields, depth),
            Content::List(items) => {
                for (position, item) in items.iter_mut().enumerate() {
                    let own = schema["prefixItems"].get(position);
                    self.fit(own.unwrap_or(&schema["items"]), item, MAX_DEPTH);
                }
            }
            _ => {}
        }
    }

    fn fit_fields(&mut self, schema: &'s Json, fields: &mut Vec<Setting>, depth: usize) {
        for name in missing(schema, fields) {
            let absent = Setting::absent(name);
            let own = &schema["properties"][name];
            if self.reads(own, &absent.content) {
                fields.push(absent);
            }
        }
        // A map by numbers has one pattern for all its names.
        let patterns = schema["patternProperties"].as_object();
        let entry = patterns.and_then(|patterns| patterns.values().next());
        let entry = entry.unwrap_or(&schema["additionalProperties"]);
        for field in fields {
            let depth = match field.origin {
                Origin::Absent => depth - 1,
                _ => MAX_DEPTH,
            };
            let own = schema["properties"].get(&field.name);
            self.fit(own.unwrap_or(entry), field, depth);
        }
    }

    /// Removes the fields that lower layers have for other variants.
    fn choose(&mut self, mut variants: Vec<&'s Json>, setting: &mut Setting) -> Option<&'s Json> {
        variants.retain(|variant| self.admits(variant, &setting.content, MAX_DEPTH));
        let (Content::Group(fields), [_, _, ..]) = (&mut setting.content, &variants[..]) else {
            return variants.first().copied();
        };
        let is_tag = |variant: &Json, field: &Setting| {
            let tag = variant["properties"][&field.name]["const"].as_str();
            tag.is_some_and(|tag| field.content.scalar() == Some(Scalar::Text(tag.to_owned())))
        };
        for variant in &variants {
            if let Some(tag) = fields.iter().find(|field| is_tag(variant, field)) {
                self.remove_foreign(variant, tag.rank_of_change(), fields);
                return Some(variant);
            }
        }
        let member = |field: &Setting| Member {
            rank: field.rank,
            variants: (0..variants.len())
                .filter(|&number| self.field(variants[number], &field.name).is_some())
                .collect(),
        };
        let (left, displaced) = choose_variants(&Vec::from_iter(fields.iter().map(member)));
        for position in displaced.into_iter().rev() {
            fields.remove(position);
        }
        let left = left.into_iter().map(|number| variants[number]);
        left.min_by_key(|variant| missing(resolve(self.root, variant), fields).len())
    }

    /// Removes what the variant of a tag cannot have, from the layers below the one that has chosen it.
    fn remove_foreign(&self, variant: &'s Json, rank: usize, fields: &mut Vec<Setting>) {
        let is_strict = resolve(self.root, variant)["additionalProperties"] == false;
        fields.retain_mut(|field| {
            let Some(own) = self.field(variant, &field.name) else {
                return field.rank >= rank || !is_strict;
            };
            if let Content::Group(below) = &mut field.content {
                self.remove_foreign(own, rank, below);
            }
            true
        });
    }

    fn field(&self, variant: &'s Json, name: &str) -> Option<&'s Json> {
        let own = variant["properties"].get(name);
        own.or_else(|| resolve(self.root, variant)["properties"].get(name))
    }

    fn reads(&mut self, schema: &'s Json, content: &Content<()>) -> bool {
        self.admits(schema, content, MAX_DEPTH) || self.other_form(schema, content).is_some()
    }

    fn other_form(&mut self, schema: &'s Json, content: &Content<()>) -> Option<Content<()>> {
        if self.admits(schema, content, MAX_DEPTH) {
            return None;
        }
        let mut forms = content.other_forms().into_iter();
        forms.find(|form| self.admits(schema, form, MAX_DEPTH))
    }

    /// Whether a schema allows the type of a value.
    fn admits(&mut self, schema: &'s Json, content: &Content<()>, depth: usize) -> bool {
        let kind = match (content, content.scalar()) {
            (Content::Group(_), _) => "object",
            (Content::List(_), _) => "array",
            (_, Some(Scalar::Float(_))) => "number",
            (_, Some(scalar)) => type_of(&serde_json::json!(scalar)),
            (_, None) => return true,
        };
        let is_kind = |name: &Json| name == kind || (name == "number" && kind == "integer");
        let has_type = match &schema["type"] {
            Json::Null => true,
            Json::Array(names) => names.iter().any(is_kind),
            name => is_kind(name),
        };
        if !has_type || !self.step(depth) {
            return false;
        }
        let mut parts = self.parts_of(schema);
        let mut admits = |other| self.admits(other, content, depth - 1);
        let has_variant = variants(schema).next().is_none() || variants(schema).any(&mut admits);
        has_variant && parts.all(admits)
    }

    /// The further schemas that a value must also satisfy.
    fn parts_of(&self, schema: &'s Json) -> impl Iterator<Item = &'s Json> + use<'s> {
        let target = schema.get("$ref").map(|_| resolve(self.root, schema));
        list(schema, "allOf").chain(target)
    }

    fn step(&mut self, depth: usize) -> bool {
        self.steps_left = self.steps_left.saturating_sub(1);
        depth > 0 && self.steps_left > 0
    }
}

fn missing<'s>(schema: &'s Json, fields: &[Setting]) -> Vec<&'s str> {
    let required = list(schema, "required").filter_map(Json::as_str);
    required
        .filter(|name| fields.iter().all(|field| field.name != *name))
        .collect()
}

fn variants(schema: &Json) -> impl Iterator<Item = &Json> {
    ENUMS.into_iter().flat_map(|keyword| list(schema, keyword))
}

fn list<'s>(schema: &'s Json, keyword: &'static str) -> impl Iterator<Item = &'s Json> {
    schema[keyword].as_array().into_iter().flatten()
}

/// A structure that flattens a tagged and an untagged enum has both.
const ENUMS: [&str; 2] = ["oneOf", "anyOf"];
/// Enough for 100,000 keys.
const MAX_STEPS: usize = 1_000_000;
