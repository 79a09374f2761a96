//! Whether AppArmor or SELinux keeps a service from reading its certificate, and what to allow.

use std::{fs, path::Path};

use holdfast_app::listening::listening_processes;

use super::systemd::Unit;

/// What the kernel enforces for a service.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Confinement {
    /// With the name of the profile.
    AppArmor(String),
    SeLinux,
}

impl Confinement {
    /// That of its processes. For a stopped unit, as on a spare, that which its program would get.
    pub(super) fn of(unit: &Unit) -> Option<Self> {
        let mut processes = listening_processes(unit.get("ControlGroup")).unwrap_or_default();
        processes.push(unit.get("MainPID").to_owned());
        let mut labels = Vec::from_iter(
            processes
                .iter()
                .map(|pid| read(format!("/proc/{pid}/attr/current"))),
        );
        // In a container, all processes have the profile of the container.
        let of_machine = read("/proc/1/attr/current");
        labels.retain(|it| !it.is_empty() && *it != of_machine);
        if read("/sys/fs/selinux/enforce").trim() == "1" {
            let is_confined =
                labels.is_empty() || labels.iter().any(|it| !it.contains("unconfined"));
            return is_confined.then_some(Self::SeLinux);
        }
        let loaded = read("/sys/kernel/security/apparmor/profiles");
        let profile = if labels.is_empty() {
            loaded
                .lines()
                .filter_map(enforced)
                .find(|it| is_profile_of(it, unit))
        } else {
            labels.iter().find_map(|it| enforced(it))
        };
        profile.map(|it| Self::AppArmor(it.to_owned()))
    }

    /// How to let the service read below `folder`. `None` if that was done.
    pub(super) fn advice(&self, folder: &Path) -> Option<String> {
        let folder = folder.to_string_lossy();
        match self {
            Self::AppArmor(profile) => {
                advice_for_profile(Path::new("/etc/apparmor.d"), profile, &folder)
            }
            Self::SeLinux if read(SELINUX_RULES).contains(&*folder) => None,
            Self::SeLinux => Some(format!(
                "SELinux may keep the service from reading its certificate; on each node, run \
                 `semanage fcontext -a -t cert_t '{folder}(/.*)?' && restorecon -R {folder}`"
            )),
        }
    }
}

fn enforced(label: &str) -> Option<&str> {
    label.trim().strip_suffix(" (enforce)")
}

/// Profiles have the path or the name of their program.
fn is_profile_of(profile: &str, unit: &Unit) -> bool {
    let name = profile.rsplit('/').next().unwrap_or(profile);
    unit.get("ExecStart").contains(&format!("/{name} ")) || unit.get("AppArmorProfile") == profile
}

fn advice_for_profile(profiles: &Path, profile: &str, folder: &str) -> Option<String> {
    let problem =
        format!("the AppArmor profile {profile} keeps the service from reading its certificate");
    let rule = format!("{folder}/** r,");
    let declares =
        |line: &str| line.ends_with('{') && line.split_whitespace().any(|it| it == profile);
    let files = profiles.read_dir().into_iter().flatten().flatten();
    // The leftovers of packages have longer names.
    let file = files
        .map(|it| it.path())
        .filter(|it| read(it).lines().any(declares))
        .min();
    let text = file.as_ref().map(read).unwrap_or_default();
    let local = text
        .split(['<', '>'])
        .find(|it| it.starts_with("local/"))
        .map(|it| profiles.join(it));
    if text.contains(folder) || local.iter().any(|it| read(it).contains(folder)) {
        return None;
    }
    Some(match file.zip(local) {
        Some((file, local)) => format!(
            "{problem}; on each node, run `echo '{rule}' >>{} && apparmor_parser -r {}`",
            local.display(),
            file.display()
        ),
        None => format!("{problem}; on each node, add `{rule}` to that profile, and load it again"),
    })
}

/// Empty if the file cannot be read.
fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

const SELINUX_RULES: &str = "/etc/selinux/targeted/contexts/files/file_contexts.local";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_names_the_local_rules_until_they_allow_the_folder() {
        let profiles = tempfile::tempdir().unwrap();
        let at = |name| profiles.path().join(name);
        let advice = |profile| advice_for_profile(profiles.path(), profile, "/keys");
        for name in ["bin.shop", "bin.shop.dpkg-old"] {
            fs::write(
                at(name),
                "profile shop /bin/shop {\n  #include <local/bin.shop>\n}\n",
            )
            .unwrap();
        }
        let command = format!(
            "`echo '/keys/** r,' >>{} && apparmor_parser -r {}`",
            at("local/bin.shop").display(),
            at("bin.shop").display()
        );
        assert!(advice("shop").unwrap().ends_with(&command));
        assert!(advice("till").unwrap().contains("add `/keys/** r,`"));

        fs::create_dir(at("local")).unwrap();
        fs::write(at("local/bin.shop"), "/keys/** r,\n").unwrap();
        assert_eq!(advice("shop"), None);
    }
}
