//! `oxkeeper setup apply`: makes the running ensemble agree with the bundle on this host. It changes the tree
//! with `acls`, and has all members reload their files.

use std::time::{Duration, Instant};

use serde_json::json;

use super::acls::{self, Changes, Failed};
use super::own_ensemble::all_enforce;
use super::{
    Common, Failure, Outcome, Output, Target, Waiter, client_ports, in_session, invalid, refused, reload, seconds,
};
use crate::client::Client;
use crate::commands::own_server::own_secure_port;
use crate::commands::tools::setup::{Installed, after_stage};
use crate::config::{ConfinementMode, ReloadMode};
use crate::survey::LAST_STAGE;
use crate::wire::printable::escape;
use crate::wire::proto::ErrorCode;

/// How long to wait for the remaining members once there is a quorum. They may have been started a moment ago.
const START_GRACE: Duration = Duration::from_secs(10);
/// It may have to visit every znode of an application.
const TREE_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The longest time to wait for a quorum
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    timeout: Duration,
    #[command(flatten)]
    common: Common,
}

pub(crate) fn run(args: &Args, out: &mut Output) -> Result<u8, Failure> {
    // Another server may listen on the default address, and a plaintext port never gets the super user's password.
    let is_named =
        args.common.connection.has_server() || std::env::var_os("OXKEEPER_SERVER").is_some_and(|it| !it.is_empty());
    let own = if is_named { None } else { own_secure_port() };

    let installed = Installed::read();
    // Before stage 2, the commands have no login, and some members may have no secure port.
    if let Ok(Installed { stage: Some(stage @ ..2), .. }) = installed {
        return args.common.run(out, |target| {
            let text = check_stage(target, stage)?.unwrap_or_default();
            Ok(Outcome { code: 0, json: json!({"next": text}), text })
        });
    }

    args.common.naming(own.as_slice()).run(out, |target| {
        let installed = installed?;
        if !target.connector.is_secure_port {
            return Err(invalid(format!(
                "{} is not a secure port of this host's ensemble; nothing was changed. Omit --server, unset \
                 OXKEEPER_SERVER, and check secureClientPort in zoo.cfg",
                target.connector.servers.join(",")
            )));
        }
        wait_for_members(target, args.timeout)?;

        let next = installed.stage.map(|stage| check_stage(target, stage)).transpose()?.flatten();
        let lines = client_ports::set(target, &installed.client_addresses, args.timeout)?;

        // Until the last stage, clients without the files of `setup` must be able to use every znode as before.
        let is_finished = installed.stage.is_none_or(|stage| stage == LAST_STAGE);
        let mut changes = match is_finished {
            true => as_super_user(target, async |client| acls::prepare(client, &installed).await)?,
            false => Changes::default(),
        };
        let reloaded = reload::all(target, ReloadMode { is_forced: false, is_dry_run: false })?;
        if is_finished && installed.mode == ConfinementMode::Enforce {
            open_ancestors(target, &installed, &mut changes)?;
        }

        let has_finished = installed.stage.is_some() && changes.protected.iter().any(|path| path == "/");
        let next =
            next.or(has_finished.then(|| format!("the members run stage {LAST_STAGE}, which ends the adoption")));

        let Changes { protected, created, granted, opened, closed, warnings } = &changes;
        let done =
            |verb: &str, paths: &[String]| Vec::from_iter(paths.iter().map(|it| format!("{verb} {}", escape(it))));
        let text = [
            done("reconfigured", &lines),
            done("protected", protected),
            done("created", created),
            done("extended the ACL of", granted),
            done("closed", closed),
            vec![reloaded.text],
            done("applications can now pass", opened),
            done("warning:", warnings),
            Vec::from_iter(next.clone()),
        ];

        let mut json = json!(changes);
        json["servers"] = reloaded.json["servers"].clone();
        json["reconfigured"] = lines.into();
        json["next"] = next.into();
        Ok(Outcome { code: reloaded.code, text: text.concat().join("\n"), json })
    })
}

/// Fails unless the members that respond run the stage of this host's bundle. Returns the next step, if there is one.
fn check_stage(target: &Target, stage: u16) -> Result<Option<String>, Failure> {
    let mut others = target.status()?.stages().into_iter().filter_map(|(id, running)| Some((id, running?)));
    match others.find(|(_, running)| *running != stage) {
        Some((id, running)) => Err(refused(format!(
            "server.{id} runs stage {running}, and this host's bundle has stage {stage}; nothing was changed. Give all \
             members their bundles, and restart them in turn"
        ))),
        None => Ok(after_stage(stage).map(|next| format!("the members run stage {stage}. Next, {next}"))),
    }
}

fn as_super_user<T>(target: &Target, work: impl AsyncFnOnce(&Client) -> Result<T, Failed>) -> Result<T, Failure> {
    let connector = target.connector.as_super_user();
    let result = in_session(&connector, &connector.servers[0], TREE_TIMEOUT, work).map_err(interrupted);
    result.and_then(|done| done.map_err(failed)).map_err(|why| refused(why + &target.without_super_user()))
}

/// The members are asked after the reload, because a bundle on this host says nothing about the others.
fn open_ancestors(target: &Target, installed: &Installed, changes: &mut Changes) -> Result<(), Failure> {
    let status = target.status().map_err(|failure| failure.text);
    match status.and_then(|status| all_enforce(&status)) {
        Ok(()) => changes.opened = as_super_user(target, async |client| acls::open_ancestors(client, installed).await)?,
        Err(why) => changes.warnings.push(format!(
            "{why}, so no znode above a subtree was opened. HBase and Hadoop need that. Run this command again when all \
             members enforce"
        )),
    }
    Ok(())
}

fn interrupted(why: String) -> String {
    format!("{why}; run the command again to continue")
}

fn failed(Failed(path, error): Failed) -> String {
    let why = format!("{}: {error}", escape(&path));
    if error.code() != Some(ErrorCode::NO_AUTH) {
        return interrupted(why);
    }
    format!(
        "{why}; the server has not accepted the super user. After a change of its password, run systemctl reload oxkeeper \
         on each member, and then this command again"
    )
}

fn wait_for_members(target: &Target, timeout: Duration) -> Result<(), Failure> {
    let (mut waiter, mut quorum_since) = (Waiter::new(timeout), None);
    loop {
        let obstacle = match target.status() {
            Ok(status) if status.failures_tolerated.is_some() => {
                let has_waited = quorum_since.get_or_insert_with(Instant::now).elapsed() > START_GRACE;
                if has_waited || status.members.iter().all(|one| one.healthy) || !waiter.pause(&status.summary) {
                    return Ok(());
                }
                continue;
            }
            Ok(status) => refused(status.summary),
            Err(failure) => failure,
        };

        if !waiter.pause(&obstacle.text) {
            let text = format!(
                "{}; nothing was changed. Run oxkeeper status. The members of a new ensemble elect a leader only if they \
                 were started after oxkeeper setup install --new-ensemble",
                obstacle.text
            );
            return Err(Failure { text, ..obstacle });
        }
    }
}
