//! The pages of the manual, and the parts of Markdown that the tests need.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// One Markdown file.
pub(crate) struct Page {
    /// Its path from the root of the repository.
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

/// A fenced code block.
pub(crate) struct Block<'a> {
    /// The word after the opening fence.
    pub(crate) language: &'a str,
    pub(crate) lines: Vec<&'a str>,
}

/// The root of the repository.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// All pages, README first.
pub(crate) fn all() -> Vec<Page> {
    let mut paths = vec![
        "README.md".into(),
        "CONTRIBUTING.md".into(),
        "SECURITY.md".into(),
    ];
    for folder in [
        "docs",
        "docs/guides",
        "docs/reference",
        "docs/internals",
        "docs/internals/formats",
    ] {
        let files = fs::read_dir(root().join(folder)).unwrap();
        let names = files.map(|file| file.unwrap().file_name());
        let pages = names.filter(|name| name.to_str().unwrap().ends_with(".md"));
        paths.extend(pages.map(|name| Path::new(folder).join(name)));
    }
    paths.iter().map(Page::read).collect()
}

/// The pages in `docs/guides` that `package::guides` runs, by name.
pub(crate) fn guides() -> Vec<Page> {
    let mut guides = all();
    guides.retain(|page| page.path.starts_with("docs/guides"));
    // `new_project`, `package::apps` and `package::container` run these.
    let others = ["embedding.md", "app-add.md", "containers.md"];
    guides.retain(|page| !others.iter().any(|other| page.path.ends_with(other)));
    guides.sort_by(|one, other| one.path.cmp(&other.path));
    guides
}

impl Page {
    pub(crate) fn read(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref().to_path_buf();
        let text = fs::read_to_string(root().join(&path)).unwrap();
        Self { path, text }
    }

    /// The text under the heading `## heading`, up to the next one of that level.
    pub(crate) fn section(&self, heading: &str) -> &str {
        let start = format!("\n## {heading}\n");
        let (_, rest) = self.text.split_once(&start).unwrap_or_else(|| {
            panic!("{} has no section {heading:?}", self.path.display());
        });
        rest.split("\n## ").next().unwrap()
    }

    /// The text without its code blocks.
    pub(crate) fn prose(&self) -> Vec<&str> {
        let mut is_code = false;
        let is_prose = |line: &&str| {
            let is_fence = line.starts_with("```");
            is_code ^= is_fence;
            !is_code && !is_fence
        };
        self.text.lines().filter(is_prose).collect()
    }
}

/// The code blocks of a text.
pub(crate) fn blocks(text: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(language) = line.strip_prefix("```") {
            let lines = lines.by_ref().take_while(|line| *line != "```").collect();
            blocks.push(Block { language, lines });
        }
    }
    blocks
}

/// What a line has between backticks.
pub(crate) fn code_spans(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}
