//! Prints the candidates and the plan, as text or JSON. Must not decide anything.

use std::io::Write;

use serde_json::{Value, json};

use super::plan::{Plan, Start, Work};
use super::{Member, Recover};
use crate::commands::tools::output::{Failure, Output};
use crate::commands::tools::time::rfc3339;
use crate::commands::tools::tool_disk::{config_argument, undo_advice};
use crate::disk::procedures::disaster_recovery::{History, Source};
use crate::wire::proto::Zxid;

/// The steps of the plan, in words.
fn steps(plan: &Plan<'_>) -> Vec<String> {
    let mut steps = Vec::new();
    if let Some(Start { member, zxid, work }) = &plan.start {
        let (name, aside) = (member.name.display(), plan.aside_of(member));
        steps.push(format!("{name} starts the new ensemble at {zxid}"));
        match work {
            Work::Resume(_) => steps.push(format!("{name}: complete the recovery that was interrupted")),
            Work::Standalone(source) => steps.push(format!(
                "{name}: write {} as the new snapshot of {}, and move the old files to {aside}/",
                name_of(*source),
                member.files.standalone_start()
            )),
            Work::Prepare(choice) => {
                let source = name_of(choice.source);
                steps.push(match choice.source.rewrites() {
                    true => format!("{name}: write {source} as a new snapshot, and move the old files to {aside}/"),
                    false => {
                        format!("{name}: keep the snapshots and logs, and move the epoch and marker files to {aside}/")
                    }
                });
                let (accepted, current) = (choice.accepted_epoch, choice.current_epoch);
                let reset = if choice.resets_membership { ", create resetMembership" } else { "" };
                steps.push(format!(
                    "{name}: write acceptedEpoch {accepted} and currentEpoch {current}{reset}, and record the choice"
                ));
            }
        }
        if member.heals {
            steps.push("all sessions end when this data is served, with their ephemeral znodes".into());
        }
    }
    for member in &plan.emptied {
        let (name, aside) = (member.name.display(), plan.aside_of(member));
        steps.push(format!("{name}: move the data, epoch and marker files to {aside}/, so that it starts empty"));
    }
    steps
}

fn name_of(source: Source<'_>) -> &'static str {
    match source {
        Source::Current(_) => "the usable data",
        Source::Superseded(_) => "the superseded data",
        Source::EmptyTree => "an empty tree",
    }
}

/// The candidates and, if there is one, the plan.
pub(super) fn text(members: &[Member], plan: Option<&Plan<'_>>, out: &mut Output) -> Result<(), Failure> {
    let epoch = |epoch: Option<i64>| epoch.map_or("none".into(), |epoch| epoch.to_string());
    for member in members {
        writeln!(out, "{} ({})", member.name.display(), member.files.dirs)?;
        let lost = if member.files.is_replacing() { "; the member has marked its data as lost" } else { "" };
        writeln!(
            out,
            "  epochs: accepted {}, current {}{lost}",
            epoch(member.files.accepted_epoch),
            epoch(member.files.current_epoch)
        )?;
        match &member.files.current {
            Ok(history) => describe("data", history, out)?,
            Err(problems) => {
                writeln!(out, "  data: none that can be used")?;
                problems.iter().try_for_each(|problem| writeln!(out, "    {problem}"))?;
            }
        }
        if member.files.standalone_after() == Some(Zxid::ZERO) {
            writeln!(
                out,
                "    a standalone server created this database: it has none of the ensemble's data, whatever its epochs"
            )?;
        } else if let Some(after) = member.files.standalone_after() {
            writeln!(out, "    a standalone server wrote its transactions after {after}; the ensemble never had them")?;
        }
        member.files.superseded.iter().try_for_each(|history| describe("superseded data", history, out))?;
        for dir in &member.set_aside {
            writeln!(out, "  not compared: {}. {}", dir.display(), undo_advice(dir, &config_argument(&member.name)))?;
        }
    }
    if let Some(plan) = plan {
        writeln!(out, "plan:")?;
        steps(plan).iter().try_for_each(|step| writeln!(out, "  {step}"))?;
        plan.warnings.iter().try_for_each(|warning| writeln!(out, "warning: {warning}"))?;
    }
    Ok(())
}

fn describe(what: &str, history: &History, out: &mut Output) -> Result<(), Failure> {
    let state = if history.problems.is_empty() { "intact" } else { "damaged, usable" };
    let when = history.time_ms.map_or_else(String::new, |ms| format!(", written {}", rfc3339(ms)));
    writeln!(
        out,
        "  {what}: {state} up to {}{when}: {} nodes, digest {:#x}",
        history.last, history.nodes, history.digest
    )?;
    Ok(history.problems.iter().try_for_each(|problem| writeln!(out, "    {problem}"))?)
}

/// The last line of a run that has not failed.
pub(super) fn conclusion(args: &Recover, out: &mut Output) -> Result<(), Failure> {
    let text = match (args.yes, args.rejoin) {
        (false, _) => "Nothing was changed. To carry out this plan, run the command again with --yes",
        (true, true) => "Done. Start the member; it takes its data from the leader",
        (true, false) => {
            "Done. Start the chosen member, and the others once it answers: they take its data. Members that run Apache \
             ZooKeeper or an earlier release need `oxkeeper recover --rejoin --yes` with their zoo.cfg first. If other \
             data wins, `oxkeeper status` warns of it"
        }
    };
    Ok(writeln!(out, "{text}")?)
}

/// `outcome` says whether the plan was carried out, or why the run failed.
pub(super) fn json(
    members: &[Member],
    plan: Option<&Plan<'_>>,
    outcome: Result<bool, &Failure>,
    out: &mut Output,
) -> Result<(), Failure> {
    let history = |history: &History| {
        json!({
            "zxid": history.last.to_string(),
            "lastTime": history.time_ms.map(rfc3339),
            "nodes": history.nodes,
            "digest": format!("{:#x}", history.digest),
            "lostUpTo": history.lost_up_to.map(|zxid| zxid.to_string()),
            "partialUpTo": history.partial_up_to.map(|zxid| zxid.to_string()),
            "problems": history.problems,
        })
    };
    let member = |member: &Member| {
        json!({
            "name": member.name.display().to_string(),
            "snapshotFolder": member.files.dirs.snapshots.display().to_string(),
            "logFolder": member.files.dirs.logs.display().to_string(),
            "acceptedEpoch": member.files.accepted_epoch,
            "currentEpoch": member.files.current_epoch,
            "data": member.files.current.as_ref().ok().map(history),
            "problems": member.files.current.as_ref().map_or_else(|problems| problems, |history| &history.problems),
            "superseded": member.files.superseded.iter().map(history).collect::<Value>(),
            "setAsideIn": plan.map(|plan| plan.aside_of(member)),
        })
    };
    let start = plan.and_then(|plan| plan.start.as_ref());
    let report = json!({
        "members": members.iter().map(member).collect::<Value>(),
        "chosen": start.map(|start| start.member.name.display().to_string()),
        "zxid": start.map(|start| start.zxid.to_string()),
        "plan": plan.map(steps),
        "warnings": plan.map(|plan| &plan.warnings),
        "applied": outcome == Ok(true),
        "error": outcome.err().map(|failure| &failure.text),
    });
    Ok(writeln!(out, "{}", crate::wire::printable::json(&report))?)
}
