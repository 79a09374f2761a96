//! Recognises a dialect by the name of a file, its sections and its names. Signs that other programs use, too, do not count.

use std::path::Path;

use holdfast_proto::Value;

use super::{mysql, samba};
use crate::{Dialect, document, name};

#[derive(Default)]
pub(super) struct Evidence {
    /// The file is named like an option file, as those of OpenSSL are, too.
    is_cnf: bool,
    is_named_for_python: bool,
    by_name: Option<Dialect>,
    by_content: Option<Dialect>,
    /// Other programs with `[DEFAULT]` allow more than Python, so it must be able to read the file.
    pub(super) suggests_python: bool,
}

/// The dialect of a file with these keys.
pub(crate) fn dialect_of(entries: &[(String, Value)], path: &Path) -> Option<Dialect> {
    let mut evidence = Evidence::of_path(path);
    let mut has_top_name = false;
    for (key, value) in entries {
        let (section, name) = match key.rsplit_once('/') {
            _ if document::is_empty_table(value) => (key.as_str(), ""),
            Some(split) => split,
            None => ("", key.as_str()),
        };
        has_top_name |= section.is_empty() && !mysql::is_directive(name);
        evidence.add(section, &name::decode(name).unwrap_or_default());
    }
    // These two could not read names outside of sections.
    let needs_sections = |dialect: &Dialect| matches!(dialect, Dialect::Mysql | Dialect::Python);
    let dialect = evidence
        .dialect()
        .or(evidence.suggests_python.then_some(Dialect::Python));
    dialect.filter(|dialect| !(has_top_name && needs_sections(dialect)))
}

impl Evidence {
    pub(super) fn of_text(text: &str, path: &Path) -> Self {
        let mut evidence = Self::of_path(path);
        let mut section = "";
        // A deeper line may be part of a value, which says nothing about the file.
        let mut above = usize::MAX;
        for line in text.lines() {
            let indentation = line.len() - line.trim_ascii_start().len();
            let line = line.trim_ascii();
            if line.is_empty() || line.starts_with(['#', ';']) || indentation > above {
                continue;
            }
            above = if line.starts_with('[') {
                usize::MAX
            } else {
                indentation
            };
            match line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                Some((name, _)) => {
                    section = name;
                    evidence.add(section, "");
                }
                None => {
                    let end = if line.starts_with('!') { ' ' } else { '=' };
                    evidence.add(
                        section,
                        line.split(end).next().unwrap_or_default().trim_ascii_end(),
                    );
                    evidence.suggests_python |= line.contains("%(") && line.contains(")s");
                }
            }
        }
        evidence
    }

    pub(super) fn dialect(&self) -> Option<Dialect> {
        self.by_name
            .or(self.by_content.filter(|_| !self.is_named_for_python))
    }

    fn of_path(path: &Path) -> Self {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        let by_name = match name.as_str() {
            "my.cnf" | ".my.cnf" | "my.ini" => Some(Dialect::Mysql),
            "php.ini" | "php-cli.ini" | "php-fpm.conf" | "www.conf" | ".user.ini" => {
                Some(Dialect::Php)
            }
            _ if name.starts_with("php.ini-") => Some(Dialect::Php),
            "smb.conf" | "smb4.conf" => Some(Dialect::Samba),
            _ => None,
        };
        let is_named_for_python = PYTHON_FILES.contains(&name.as_str());
        Self {
            is_cnf: name.ends_with(".cnf"),
            by_name,
            by_content: None,
            is_named_for_python,
            suggests_python: is_named_for_python,
        }
    }

    fn add(&mut self, section: &str, name: &str) {
        self.suggests_python |= section == "DEFAULT";
        if self.by_content.is_some() || section.len().max(name.len()) > MAX_NAME_BYTES {
            return;
        }
        let is_mysql = mysql::is_directive(name)
            || ["mysqld", "mariadbd", "client-server"]
                .iter()
                .any(|group| section.starts_with(group))
            || (self.is_cnf
                && ["client", "mysql", "mariadb", "server", "galera"]
                    .iter()
                    .any(|group| section.starts_with(group)));
        let is_php = section == "PHP"
            || name.ends_with("[]")
            || (section.is_empty() && matches!(name, "extension" | "zend_extension"))
            || [
                "php_value[",
                "php_flag[",
                "php_admin_",
                "pm.max_",
                "listen.owner",
                "opcache.",
                "xdebug.",
            ]
            .iter()
            .any(|begin| name.starts_with(begin));
        let is_samba = || match samba::setting(name).as_str() {
            "workgroup" | "serverrole" | "netbiosname" | "passdbbackend" | "maptoguest" => {
                samba::is_global(section)
            }
            setting => {
                name.contains(' ')
                    && matches!(
                        setting,
                        "validusers" | "guestok" | "createmask" | "vfsobjects"
                    )
            }
        };
        self.by_content = match () {
            () if is_mysql => Some(Dialect::Mysql),
            () if is_php => Some(Dialect::Php),
            () if (name.contains(' ') || name == "workgroup") && is_samba() => Some(Dialect::Samba),
            () => None,
        };
    }
}

const PYTHON_FILES: [&str; 8] = [
    "setup.cfg",
    "tox.ini",
    "pytest.ini",
    "mypy.ini",
    "alembic.ini",
    "pip.conf",
    "pip.ini",
    "ansible.cfg",
];
/// Longer than the names above.
const MAX_NAME_BYTES: usize = 128;
