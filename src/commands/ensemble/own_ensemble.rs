//! What the tools for files need to know of the running ensemble that this host belongs to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::census::{AdminArgs, Census};
use super::{Failure, Target, acls, in_session, refusals};
use crate::client::{Client, Error};
use crate::commands::connect::ConnectArgs;
use crate::commands::http::{AdminUrl, Request};
use crate::commands::own_server::own_secure_port;
use crate::commands::tools::Reliance;
use crate::commands::tools::setup::{Installed, Members, Tenant};
use crate::os::local_socket::Process;
use crate::survey::{
    ConfinementMode, MemberStatus, Prober, SecretsReport, Session, SessionListing, Status, TLS_RESPONSE_TIMEOUT,
};

const TREE_TIMEOUT: Duration = Duration::from_secs(60);
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);
/// HBase has this znode in its top znode.
const OF_HBASE: &str = "hbaseid";
/// HDFS and YARN have one of these two levels below their top znode.
const OF_HADOOP: [&str; 2] = ["ActiveStandbyElectorLock", "ActiveBreadCrumb"];
/// A top znode of Hadoop has a child for each name service.
const NAME_SERVICES_MAX: usize = 32;

fn own_target() -> Result<Target, String> {
    let server = own_secure_port().ok_or("this host's zoo.cfg has no secureClientPort")?;
    target_of(&ConnectArgs::default().naming(&[server]))
}

fn target_of(args: &ConnectArgs) -> Result<Target, String> {
    let connector = args.connector()?;
    let prober = Prober { tls: connector.configuration.tls.clone(), timeout: TLS_RESPONSE_TIMEOUT };
    Ok(Target::new(connector, prober))
}

/// Fails with the reason unless all members are known to enforce the same rules.
pub(super) fn all_enforce(status: &Status) -> Result<(), String> {
    if status.enforced_rules().is_some() {
        return Ok(());
    }

    let enforces =
        |member: &&MemberStatus| member.confinement.as_ref().is_some_and(|it| it.mode == ConfinementMode::Enforce);
    let others = status.members.iter().filter(|member| !enforces(member));
    Err(match Vec::from_iter(others.map(|member| format!("server.{}", member.id))).as_slice() {
        [] => "the members have different rules of confinement".into(),
        [one] => format!("{one} is not known to enforce confinement"),
        several => format!("{} are not known to enforce confinement", several.join(", ")),
    })
}

pub(crate) struct OwnEnsemble;

/// At the first stage of an adoption, this asks on the plaintext port, because not all members have another.
fn own_status() -> Result<Status, String> {
    target_of(&ConnectArgs::default())?.status().map_err(|failure| failure.text)
}

impl Members for OwnEnsemble {
    fn enforcement(&self) -> Result<(), String> {
        let status = own_target().and_then(|target| target.status().map_err(|failure| failure.text));
        all_enforce(&status.map_err(|why| format!("the members could not be asked ({why})"))?)
    }

    fn stages(&self) -> Result<BTreeMap<i64, Option<u16>>, String> {
        Ok(own_status()?.stages())
    }

    fn secrets(&self) -> Result<BTreeMap<i64, SecretsReport>, String> {
        Ok(own_status()?.known_secrets())
    }

    fn clients(&self) -> Result<(Vec<Session>, Vec<String>), String> {
        let text = |failure: Failure| failure.text;
        let target = own_target()?;
        let mut census = Census::new(&target, &AdminArgs::default()).map_err(text)?;
        census.count("").map_err(text)?;
        if !census.left_out.is_empty() {
            return Err(census.notes().join("; "));
        }

        let mut observed = Vec::new();
        for member in census.status.members.iter().filter(|member| member.confinement.is_some()) {
            observed.extend(refusals::listing(&target, member).map_err(text)?.rules.into_keys());
        }
        Ok((census.sessions.into_values().collect(), observed))
    }
}

/// The sessions that are connected to one server on this host. It is asked on its local socket, which needs no login.
pub(crate) fn sessions_of(pid: u32) -> Result<Vec<Session>, String> {
    let url = AdminUrl::of_process(Process { pid, namespace: None });
    let request =
        Request { method: "GET", command: "sessions", authorization: None, tls: None, timeout: LISTING_TIMEOUT };
    let response = url.send(&request).map_err(|error| format!("{}: {error}", url.server))?;

    match serde_json::from_slice::<SessionListing>(response.body()) {
        Ok(listing) if response.status == 200 => Ok(listing.sessions),
        _ => Err(format!("{} does not list its sessions", url.server)),
    }
}

pub(crate) fn reliance() -> Result<Reliance, String> {
    let text = |failure: Failure| failure.text;
    let (installed, target) = (Installed::read().map_err(text)?, own_target()?);

    let mut census = Census::new(&target, &AdminArgs::default()).map_err(text)?;
    census.count("").map_err(text)?;
    let without_sasl = without_sasl(&installed.tenants, census.sessions.values());

    let connector = target.connector.as_super_user();
    let find = async |client: &Client| on_ancestors(client, &installed.tenants).await;
    let on_ancestors = in_session(&connector, &connector.servers[0], TREE_TIMEOUT, find)?;
    Ok(Reliance { without_sasl, on_ancestors: on_ancestors.map_err(|error| error.to_string())?, gaps: census.notes() })
}

/// The connected clients without a SASL login: applications by their names, and others by their identities.
fn without_sasl<'a>(tenants: &[Tenant], sessions: impl Iterator<Item = &'a Session>) -> Vec<String> {
    let name = |identity: &String| {
        let tenant = tenants.iter().find(|tenant| identity.strip_prefix("x509:") == Some(&tenant.subject));
        tenant.map_or(identity, |tenant| &tenant.name).clone()
    };
    let lacking = sessions.filter(|session| !session.identities.iter().any(|identity| identity.starts_with("sasl:")));
    let names = lacking.filter_map(|session| session.identities.first().map(name).or(session.address.clone()));
    Vec::from_iter(BTreeSet::from_iter(names))
}

/// The applications that would miss the open ancestors, or `None` if these are closed. A create that finds its znode
/// leaves no trace, so the applications are recognized by their znodes.
async fn on_ancestors(client: &Client, tenants: &[Tenant]) -> Result<Option<Vec<String>>, Error> {
    if !client.acl("/").await?.0.contains(&acls::passage()) {
        return Ok(None);
    }

    let mut names = Vec::new();
    for tenant in tenants {
        if tenant.ancestors().count() > 1 || creates_top_znode(client, &tenant.subtree).await? {
            names.push(tenant.name.clone());
        }
    }
    Ok(Some(names))
}

async fn creates_top_znode(client: &Client, top: &str) -> Result<bool, Error> {
    if client.exists(top, false).await?.is_none() {
        return Ok(false);
    }
    let (children, _) = client.children(top, false).await?;
    if children.iter().any(|child| child == OF_HBASE) {
        return Ok(true);
    }

    for child in children.iter().take(NAME_SERVICES_MAX) {
        for name in OF_HADOOP {
            if client.exists(&format!("{top}/{child}/{name}"), false).await?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
