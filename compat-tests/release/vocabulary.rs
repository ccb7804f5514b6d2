//! Keeps non-standard terms out of everything that an operator reads: the program's messages, its `--help` output, the manual,
//! and the files in conf/ and docker/. Operators search logs and documents for ZooKeeper's own terms. The same rule holds for the
//! comments in src/, which ZooKeeper's developers must be able to read.

use regex::Regex;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// Patterns of rejected terms, and what to write instead. Words that also have an ordinary meaning here, such as "copy", "term" and
/// "alone", are left to review.
const TERMS: &[(&str, &str)] = &[
    (r"(?:of|in|as|with|by|than|from) the original(?:[,.;:)]|$)|the original(?:'s| does| has| is)", "Apache ZooKeeper"),
    (r"folders?\b", "directory"),
    (r"access lists?\b", "ACL"),
    (r"(?:in|out of) step(?:$|[^ a-z]| [a-z])", "synced"),
    (r"brought up to date\b", "synchronized"),
    (r"(?:takes?|taken|taking|took)(?: it| them)? back\b", "truncate, roll back"),
    (r"(?:sends?|sent|turns?|turned)(?: it| them| clients)? away\b", "disconnect, reject"),
    (r"(?:stands?|standing|stood) down\b", "step down"),
    (r"in force\b", "active, committed"),
    (r"given out\b", "assigned, released"),
    (r"mend(?:s|ed|ing)?\b", "repair"),
    (r"strangers?\b", "unauthenticated peer"),
    (r"(?:outrun|deserted|deaf|askers?|sharers?)\b", "a description of the state"),
    (r"patience\b", "timeout"),
    (r"(?:who(?:m|so)?ever|nobody|somebody|anybody|everybody)\b", "the actor: the leader, the client"),
];

/// Rust comments, raw strings (group 1), strings (group 2) and character literals.
const TOKEN: &str = r##"(?s)//[^\n]*|/\*.*?\*/|\br#"(.*?)"#|\br"[^"]*"|"((?:[^"\\]|\\.)*)"|'(?:[^'\\]|\\.[^']*)'"##;
static TOKENS: LazyLock<Regex> = LazyLock::new(|| regex(TOKEN));

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap()
}

/// Describes each rejected term in `text`. Line breaks count as spaces.
fn findings(origin: &str, text: &str) -> Vec<String> {
    static PATTERNS: LazyLock<Vec<Regex>> =
        LazyLock::new(|| TERMS.iter().map(|(pattern, _)| regex(&format!(r"(?-u:\b)(?:{pattern})"))).collect());
    // Format placeholders, shell variables and source file names are identifiers, not prose.
    static IDENTIFIER: LazyLock<Regex> =
        LazyLock::new(|| regex(r"\$\{?\w+|\{\w+(?::[^{} ]*)?\}|\w+=|for \w+ in /|\w+\.(?:rs|py)\b"));
    let prose = IDENTIFIER.replace_all(text, "_").split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase();
    let mut found = Vec::new();
    for (pattern, (_, instead)) in PATTERNS.iter().zip(TERMS) {
        for term in pattern.find_iter(&prose) {
            let context = &prose[prose.floor_char_boundary(term.start().saturating_sub(40))..term.end()];
            found.push(format!("{origin}: \"...{context}\": write {instead}"));
        }
    }
    found
}

/// The string literals of a Rust file up to its test module, with their line numbers.
fn literals(source: &str) -> Vec<(usize, String)> {
    static TEST_MODULE: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)^#\[cfg\(test\)\]\n.*\bmod \w+ \{"));
    let code = &source[..TEST_MODULE.find(source).map_or(source.len(), |tests| tests.start())];
    let strings = TOKENS.captures_iter(code).filter_map(|token| token.get(1).or(token.get(2)));
    let line = |at: usize| code[..at].matches('\n').count() + 1;
    strings.map(|text| (line(text.start()), text.as_str().replace("\\\n", "").replace("\\n", " "))).collect()
}

/// The comments of a Rust file, with their first line numbers. Adjacent lines are joined, and code in backticks is left out.
fn comments(source: &str) -> Vec<(usize, String)> {
    static CODE: LazyLock<Regex> = LazyLock::new(|| regex(r"`[^`]*`"));
    let (mut blocks, mut line, mut end) = (Vec::<(usize, String)>::new(), 1, 0);
    for token in TOKENS.find_iter(source).filter(|token| token.as_str().starts_with('/')) {
        let (gap, text) = (&source[end..token.start()], token.as_str().trim_start_matches(['/', '!', '*']));
        line += gap.matches('\n').count();
        match blocks.last_mut().filter(|_| gap.trim().is_empty()) {
            Some((_, block)) => block.push_str(text),
            None => blocks.push((line, text.to_owned())),
        }
        (line, end) = (line + text.matches('\n').count(), token.end());
    }
    blocks.into_iter().map(|(line, text)| (line, CODE.replace_all(&text, "_").into_owned())).collect()
}

/// A file, or all files below a directory. Cargo runs tests in the repository root.
fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect()
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension == wanted)
}

fn assert_none(found: &[String]) {
    assert!(found.is_empty(), "non-standard terms:\n{}", found.join("\n"));
}

#[test]
fn messages_use_standard_terms() {
    let test_only = regex(r"(^|[/_])(tests?|testing|testdata|simulation|mutant|tidy|log_filter)[/.]");
    let mut found = Vec::new();
    for file in files(Path::new("src")) {
        if has_extension(&file, "rs") && !test_only.is_match(&file.to_string_lossy()) {
            for (line, text) in literals(&fs::read_to_string(&file).unwrap()) {
                found.extend(findings(&format!("{}:{line}", file.display()), &text));
            }
        }
    }
    assert_none(&found);
}

#[test]
fn comments_use_standard_terms() {
    let mut found = Vec::new();
    for file in files(Path::new("src")).into_iter().filter(|file| has_extension(file, "rs")) {
        for (line, text) in comments(&fs::read_to_string(&file).unwrap()) {
            found.extend(findings(&format!("{}:{line}", file.display()), &text));
        }
    }
    assert_none(&found);
}

#[test]
fn comments_are_joined_and_exclude_code() {
    let source = "f(\"// a\");\n/// b `c`\n/// d\ng(); // e\n";
    assert_eq!(comments(source), [(2, " b _ d".to_owned()), (4, " e".to_owned())]);
}

/// Checks the help of a command and of the subcommands that it lists.
fn check_help(command: &[&str], found: &mut Vec<String>) {
    let output = Command::new(env!("CARGO_BIN_EXE_oxkeeper")).args(command).arg("--help").output().unwrap();
    let help = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let origin = format!("oxkeeper {} --help", command.join(" "));
    assert!(help.contains("Usage: oxkeeper"), "{origin} printed: {help}");
    found.extend(findings(&origin, &help));
    for section in help.split("\n\n").filter(|section| section.starts_with("Commands")) {
        for names in regex(r"(?m)^  ([\w-]+(?:, \w+)*)").captures_iter(section) {
            for name in names[1].split(", ").filter(|name| !["help", "version"].contains(name)) {
                check_help(&[command, &[name]].concat(), found);
            }
        }
    }
}

#[test]
fn help_uses_standard_terms() {
    let mut found = Vec::new();
    check_help(&[], &mut found);
    assert_none(&found);
}

#[test]
fn the_manual_and_deployment_files_use_standard_terms() {
    let all = ["README.md", "docs", "conf", "docker"].into_iter().flat_map(|path| files(Path::new(path)));
    let check = |file: PathBuf| findings(&file.to_string_lossy(), &fs::read_to_string(&file).unwrap());
    assert_none(&all.filter(|file| !has_extension(file, "png")).flat_map(check).collect::<Vec<_>>());
}

#[test]
fn terms_are_found_in_prose_but_not_in_identifiers() {
    for text in ["the data Folder", "getting in\nstep: DIFF", "it is taken back", "as in the original.", "mended"] {
        assert_eq!(findings("", text).len(), 1, "{text}");
    }
    for text in ["{folder}: $folders", "as in step 3", "we recommend it", "a copy of the original file", "folders.py"] {
        assert_eq!(findings("", text), [""; 0], "{text}");
    }
}

#[test]
fn only_literals_outside_comments_and_tests_are_checked() {
    let source = "// \"a\"\nf('\"', \"b \\\" c\");\ng(r#\"d\"e\"#);\n#[cfg(test)]\nmod tests {\n\"f\"\n}\n";
    assert_eq!(literals(source), [(2, "b \\\" c".to_owned()), (3, "d\"e".to_owned())]);
}
