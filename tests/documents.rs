//! Checks the Markdown documents: links, paths and line widths. `compat/tests/test_documents.py` runs their
//! commands. Also checks the width of Rust comments, which rustfmt does not wrap.

use std::fs;
use std::path::{Path, PathBuf};

const MAX_COLUMNS: usize = 120;

#[test]
fn prose_is_wrapped() {
    // A row of a table cannot be wrapped.
    check_lines(|_, line| line.trim_start().starts_with('|') || line.chars().count() <= MAX_COLUMNS);
}

#[test]
fn comments_are_wrapped() {
    let mut wrong = Vec::new();
    for source in files(top(), ".rs") {
        for (number, line) in (1..).zip(read(&source).lines()) {
            let comment = line.trim_start().strip_prefix("//");
            let is_prose = comment.is_some_and(|text| !text.trim_start_matches(['/', '!', ' ']).starts_with('|'));
            if is_prose && line.chars().count() > MAX_COLUMNS {
                wrong.push(format!("{}:{number}: {line}", source.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn relative_links_lead_to_files_and_headings() {
    check_lines(|document, line| {
        let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        links
            .filter(|link| !link.contains("://"))
            .all(|link| resolves(document, link))
    });
}

#[test]
fn quoted_source_paths_exist() {
    let roots = [
        "bench/",
        "compat/",
        "crates/",
        "protocol-tests/",
        "scripts/",
        "src/",
        "tests/",
    ];
    check_lines(|_, line| {
        let quoted = line.split('`').skip(1).step_by(2);
        quoted
            .filter_map(|code| code.split(' ').next())
            .filter(|path| roots.iter().any(|root| path.starts_with(root)))
            .filter(|path| !path.contains(char::is_uppercase)) // Placeholders such as NAME.
            .all(|path| top().join(path).exists())
    });
}

/// Fails with a list of the lines of prose that break the rule.
fn check_lines(rule: impl Fn(&Path, &str) -> bool) {
    let documents = files(top(), ".md");
    assert!(documents.contains(&top().join("docs/README.md")));
    let mut wrong = Vec::new();
    for document in documents {
        for (number, line) in prose(&read(&document)).filter(|(_, line)| !rule(&document, line)) {
            wrong.push(format!("{}:{number}: {line}", document.display()));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn resolves(document: &Path, link: &str) -> bool {
    let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() {
        document.to_owned()
    } else {
        document.with_file_name(file)
    };
    let is_heading = |(_, line): (usize, &str)| line.starts_with('#') && anchor(line) == fragment;
    target.exists() && (fragment.is_empty() || prose(&read(&target)).any(is_heading))
}

/// The anchor that GitHub gives to a heading.
fn anchor(heading: &str) -> String {
    let mut anchor = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    anchor.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
    anchor
}

/// The numbered lines outside of fenced and indented code.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    let mut may_be_code = true;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        fenced ^= line.trim_start().starts_with("```");
        // Indented code begins after an empty line. Other indented lines continue an item of a list.
        may_be_code = line.is_empty() || (may_be_code && line.starts_with("    "));
        !fenced && !may_be_code
    })
}

fn files(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_generated = name.starts_with('.') || ["target", "node_modules", "vendor"].contains(&name.as_str());
        if name.ends_with(suffix) {
            found.push(entry.path());
        } else if entry.file_type().unwrap().is_dir() && !is_generated {
            found.extend(files(&entry.path(), suffix));
        }
    }
    found
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap()
}

fn top() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}
