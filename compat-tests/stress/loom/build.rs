//! Turns shipped source files into modules of this program: once as they are, and once for each seeded bug. Two lines
//! are appended to each, which replace `std::sync` with loom's and add the model from `models/`.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// A name, a piece of the shipped code, and its faulty replacement.
type Bug = [&'static str; 3];

/// A file without a bug has no model of its own.
const FILES: &[(&str, &[Bug])] = &[
    (
        "server/tree_lock.rs",
        &[["skips_a_reader", "in &self.own {", "in self.own.iter().filter(|own| own.0.try_lock().is_ok()) {"]],
    ),
    (
        "server/driver/mailbox.rs",
        &[
            [
                "wakes_too_early",
                "self.lock().queries.push(query);\n        self.wake.notify_one();",
                "self.wake.notify_one(); self.lock().queries.push(query);",
            ],
            [
                "clears_the_flag_too_late",
                "std::mem::take(&mut mail.deliveries)",
                "let all = std::mem::take(&mut mail.deliveries); drop(mail); self.has_deliveries.swap(false, Ordering::Relaxed); all",
            ],
        ],
    ),
    (
        "server/peers/loan.rs",
        &[
            ["reads_after_the_end", ".filter(|guard| !guard.state.has_ended)", ""],
            ["ends_without_a_wake_up", "self.loan.shared.ended.notify_one();", ""],
        ],
    ),
    ("member/step/stall.rs", &[["ends_unordered", "store(NEVER, Release)", "store(NEVER, Relaxed)"]]),
    ("reactor/common/reactor_set.rs", &[["lacks_a_fence", "fence(SeqCst);\n        condition()", "condition()"]]),
    ("reactor/limits/pool.rs", &[["lacks_a_fence", "});\n        fence(SeqCst);", "});"]]),
    ("reactor/common/lock.rs", &[]),
    ("reactor/common/total.rs", &[]),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let here = env::current_dir()?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let mut checks = String::new();

    for layer in ["server", "member", "reactor"] {
        let mut modules = String::new();
        for (file, bugs) in FILES.iter().filter(|(file, _)| file.starts_with(layer)) {
            let path = here.join("../../../src").join(file);
            println!("cargo:rerun-if-changed={}", path.display());
            let stem = Path::new(file).file_stem().ok_or(*file)?.display().to_string();
            let model = here.join(format!("models/{stem}.rs"));

            for (name, mut text) in variants(&stem, &fs::read_to_string(&path)?, bugs) {
                text += "use crate::loom_std as std;\n";
                if !bugs.is_empty() {
                    writeln!(text, "#[path = {model:?}] pub mod model;")?;
                    writeln!(
                        checks,
                        "Check {{ name: {name:?}, has_bug: {}, model: {layer}::{name}::model::run }},",
                        name != stem
                    )?;
                }

                let copy = out.join(format!("{name}.rs"));
                fs::write(&copy, text)?;
                writeln!(modules, "#[path = {copy:?}] pub mod {name};")?;
            }
        }
        fs::write(out.join(format!("{layer}.rs")), modules)?;
    }
    Ok(fs::write(out.join("checks.rs"), format!("&[{checks}]"))?)
}

fn variants(stem: &str, shipped: &str, bugs: &[Bug]) -> Vec<(String, String)> {
    let seeded = bugs.iter().map(|[name, right, wrong]| {
        assert_eq!(shipped.matches(right).count(), 1, "{stem}.rs has changed: update the seeded bug {name}");
        (format!("{stem}_{name}"), shipped.replace(right, wrong))
    });
    [(stem.to_owned(), shipped.to_owned())].into_iter().chain(seeded).collect()
}
