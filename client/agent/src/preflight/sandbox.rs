//! The paths that the agent's unit hides or makes read-only, from the properties that systemd shows.

use std::path::{Path, PathBuf};

use crate::{
    error::{CommandError, Exit},
    service::systemctl,
};

/// The file system as a unit sees it.
pub(crate) struct Sandbox {
    unit: String,
    rules: Vec<Rule>,
}

struct Rule {
    path: PathBuf,
    effect: Effect,
    property: String,
}

/// Of several for one path, the last one applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    ReadOnly,
    Writable,
    /// An empty folder takes its place. Only a bind mount shows something below it.
    Replaced,
    BoundReadOnly,
    Bound,
    /// With everything below it.
    Inaccessible,
}

impl Sandbox {
    /// That of the named unit, or else that of the packaged one if it runs with these settings.
    pub(crate) async fn find(
        named: Option<&str>,
        settings: &Path,
    ) -> Result<Option<Self>, CommandError> {
        let unit = named.unwrap_or("kvagent.service");
        let shown = systemctl(&["show", "--", unit]).await.unwrap_or_default();
        if named.is_some() && !shown.lines().any(|line| line == "LoadState=loaded") {
            let why = format!("systemd knows no unit {unit}; correct --unit");
            return Err(CommandError::new(Exit::Usage, why));
        }
        let commands = shown.lines().filter(|line| line.starts_with("ExecStart="));
        let mut words = commands.flat_map(|line| line.split([' ', '=']));
        let applies =
            named.is_some() || words.any(|word| resolve(Path::new(word)) == resolve(settings));
        Ok(applies.then(|| Self::parse(unit, &shown)))
    }

    /// Why the unit cannot read a path, or write to it.
    pub(super) fn obstacle(&self, path: &Path, writes: bool) -> Option<String> {
        let (unit, path) = (&self.unit, resolve(path));
        let rules = self
            .rules
            .iter()
            .filter(|rule| path.starts_with(&rule.path));
        let Rule {
            effect, property, ..
        } = rules.max_by_key(|rule| {
            let strength = (
                rule.effect == Effect::Inaccessible,
                rule.effect >= Effect::Replaced,
            );
            (strength, rule.path.components().count(), rule.effect)
        })?;
        let path = path.display();
        match effect {
            Effect::Inaccessible | Effect::Replaced => Some(format!(
                "{property}= hides {path} from {unit}; use another path, or change that with `systemctl edit {unit}`"
            )),
            Effect::ReadOnly | Effect::BoundReadOnly if writes => Some(format!(
                "{property}= makes {path} read-only for {unit}; create the folder, add ReadWritePaths={path} with \
                 `systemctl edit {unit}`, and restart the agent"
            )),
            _ => None,
        }
    }

    fn parse(unit: &str, shown: &str) -> Self {
        let mut rules = Vec::new();
        for (property, value) in shown.lines().filter_map(|line| line.split_once('=')) {
            let mut add = |effect, base: &str, paths: &str| {
                for entry in paths.split_whitespace() {
                    // A bind mount is SOURCE:TARGET:OPTIONS.
                    let mut parts = entry.trim_start_matches(['-', '+']).split(':');
                    let path = parts
                        .clone()
                        .rfind(|it| it.starts_with('/'))
                        .or(parts.next());
                    let path = resolve(&Path::new(base).join(path.unwrap_or_default()));
                    // systemd skips such a path if it is missing.
                    if !entry.starts_with('-') || path.exists() {
                        let property = property.to_owned();
                        rules.push(Rule {
                            path,
                            effect,
                            property,
                        });
                    }
                }
            };
            match (property, value) {
                ("ProtectSystem", "strict") => {
                    add(Effect::ReadOnly, "/", "/");
                    add(Effect::Writable, "/", "dev");
                    if shown.lines().any(|line| line == "ProtectHome=no") {
                        add(Effect::Writable, "/", HOMES);
                    }
                }
                ("ProtectSystem", "full") => add(Effect::ReadOnly, "/", "usr boot efi etc"),
                ("ProtectSystem", "yes") => add(Effect::ReadOnly, "/", "usr boot efi"),
                ("ProtectHome", "yes") => add(Effect::Inaccessible, "/", HOMES),
                ("ProtectHome", "tmpfs") => add(Effect::Replaced, "/", HOMES),
                ("ProtectHome", "read-only") => add(Effect::ReadOnly, "/", HOMES),
                ("PrivateTmp", "yes") => add(Effect::Replaced, "/", "tmp var/tmp"),
                ("InaccessiblePaths", _) => add(Effect::Inaccessible, "/", value),
                ("ReadOnlyPaths", _) => add(Effect::ReadOnly, "/", value),
                ("ReadWritePaths", _) => add(Effect::Writable, "/", value),
                ("BindPaths", _) => add(Effect::Bound, "/", value),
                ("BindReadOnlyPaths", _) => add(Effect::BoundReadOnly, "/", value),
                ("StateDirectory", _) => add(Effect::Writable, "/var/lib", value),
                ("RuntimeDirectory", _) => add(Effect::Writable, "/run", value),
                ("CacheDirectory", _) => add(Effect::Writable, "/var/cache", value),
                ("LogsDirectory", _) => add(Effect::Writable, "/var/log", value),
                ("ConfigurationDirectory", _) => add(Effect::Writable, "/etc", value),
                _ => {}
            }
        }
        let unit = unit.to_owned();
        Self { unit, rules }
    }
}

/// Follows the links in the part of a path that exists.
fn resolve(path: &Path) -> PathBuf {
    let resolved = path.ancestors().find_map(|above| {
        let mut resolved = above.canonicalize().ok()?;
        resolved.extend(path.strip_prefix(above).ok()?);
        Some(resolved)
    });
    resolved.unwrap_or_else(|| path.to_owned())
}

const HOMES: &str = "home root run/user";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_packaged_unit_blocks_and_hides_paths() {
        let additions = "ReadWritePaths=/etc/app /home/app /tmp/app -/etc/missing\nBindPaths=/srv/a:/tmp/bound:rbind";
        let unit = include_str!("../../packaging/kvagent.service");
        let sandbox = Sandbox::parse("kvagent.service", &format!("{unit}{additions}"));
        for (path, writes, property) in [
            ("/var/lib/kvagent/sets", true, None),
            ("/run/kvagent", true, None),
            ("/etc/app/conf.d", true, None),
            ("/tmp/bound/a", true, None),
            ("/etc/apple", false, None),
            ("/etc/apple", true, Some("ProtectSystem")),
            ("/etc/missing", true, Some("ProtectSystem")),
            ("/home/app", false, Some("ProtectHome")),
            ("/tmp/app", true, Some("PrivateTmp")),
        ] {
            let obstacle = sandbox.obstacle(Path::new(path), writes);
            assert_eq!(
                obstacle.as_ref().and_then(|it| it.split('=').next()),
                property,
                "{path}"
            );
        }
    }
}
