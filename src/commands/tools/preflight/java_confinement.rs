//! `check --for-java`: what a Java member takes from the separation of applications, and whom the defences that Java
//! has would cut off. The operator chooses, so none of this changes the exit code.

use std::path::Path;

use super::super::log_check::{Finding, Level};
use super::for_java::Release;
use crate::commands::installation::is_service;
use crate::commands::tools::setup::Installed;
use crate::config::{Config, ConfinementMode};

const PAGE: &str = "See \"Run Java on a member\" in docs/reference/setup.md";

/// The applications of a running ensemble from `setup` that need what only confinement makes safe.
pub(crate) struct Reliance {
    /// Those that are connected without a SASL login.
    pub without_sasl: Vec<String>,
    /// Those that create or test the znodes above their subtrees. `None` if these znodes are closed.
    pub on_ancestors: Option<Vec<String>>,
    /// Why some members' clients are missing.
    pub gaps: Vec<String>,
}

pub(crate) type AskReliance = fn() -> Result<Reliance, String>;

pub(super) fn advice(release: Release, file: &Path, config: &Config, ask: AskReliance) -> Vec<Finding> {
    let mut findings = Vec::new();
    if config.confinement_mode == ConfinementMode::Enforce {
        let text =
            format!("{release} ignores confinement.mode, so its clients could use every znode that an ACL allows");
        findings.push(warning(text, "The ACLs that most clients create allow everything"));
    }
    // Before stage 2, an adopted ensemble has nothing that Java lacks.
    if !is_service(file) || !Installed::exists() || Installed::read().is_ok_and(|it| matches!(it.stage, Some(..2))) {
        return findings;
    }

    match ask() {
        Ok(reliance) => findings.extend(choices(release, config.session_require_sasl, &reliance)),
        Err(why) => {
            let text = format!("the applications that depend on confinement are unknown: {why}");
            findings.push(warning(text, "Run the command as root, while this member serves"));
        }
    }
    findings
}

fn warning(text: String, remedy: impl Into<String>) -> Finding {
    Finding::new(Level::Warning, text).remedy(remedy)
}

fn choices(release: Release, requires_sasl: bool, reliance: &Reliance) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !requires_sasl {
        let text = format!("{release} would admit every certificate of the CA, also that of a removed application");
        let cost = match reliance.without_sasl.as_slice() {
            [] => "No client is connected without SASL now".into(),
            names => format!("That cuts off {}, connected without SASL", names.join(", ")),
        };
        let gaps = String::from_iter(reliance.gaps.iter().map(|gap| format!("; {gap}")));
        findings.push(warning(text, format!("To prevent it, require SASL. {cost}{gaps}. {PAGE}")));
    }

    if let Some(names) = &reliance.on_ancestors {
        let text = format!("{release} would let every application list / and create znodes there");
        let known = if names.is_empty() { String::new() } else { format!("{}, and ", names.join(", ")) };
        let cost = format!("That can stop the next start of {known}any client that creates its own top znode");
        findings.push(warning(text, format!("To prevent it, close the ancestors. {cost}. {PAGE}")));
    }
    findings
}
