//! What `setup apply` does to the tree: it protects the root, creates the applications' subtrees, and adds their
//! certificates and shares to the ACLs. It deletes no znode, and takes no permission from an application.

use std::collections::BTreeSet;

use crate::client::{Client, CreateMode, Error};
use crate::commands::tools::setup::{Installed, Share, Tenant};
use crate::config::{ConfinementMode, shell_quote};
use crate::wire::proto::ErrorCode;
use crate::wire::proto::acl::{self, Acl};
use crate::wire::proto::path::{QUOTA, ZOOKEEPER};

/// What was done to the tree.
#[derive(Default, serde::Serialize)]
pub(super) struct Changes {
    pub protected: Vec<String>,
    pub created: Vec<String>,
    /// The znodes whose ACLs have got an application's identity.
    pub granted: Vec<String>,
    pub opened: Vec<String>,
    pub closed: Vec<String>,
    pub warnings: Vec<String>,
}

/// A request has failed on this znode.
pub(super) struct Failed(pub String, pub Error);

fn at(path: &str) -> impl FnOnce(Error) -> Failed {
    move |error| Failed(path.to_owned(), error)
}

fn of_administrator(installed: &Installed) -> [Acl; 1] {
    [Acl::new(acl::ALL, "sasl", installed.administrator.as_str())]
}

/// The ACL of an adopted `/`. Its applications may create and delete top-level znodes, so only ADMIN goes.
fn without_open_admin(entries: &[Acl], installed: &Installed) -> Option<Vec<Acl>> {
    let lowered = |entry: &Acl| match entry.id.scheme == "world" {
        true => Acl { perms: entry.perms & !acl::ADMIN, ..entry.clone() },
        false => entry.clone(),
    };
    let kept = Vec::from_iter(entries.iter().map(lowered).filter(|entry| entry.perms != 0));
    with(&kept, &of_administrator(installed)).or((kept != entries).then_some(kept))
}

fn of_tenant(tenant: &Tenant, permissions: i32) -> [Acl; 2] {
    [Acl::new(permissions, "sasl", tenant.name.as_str()), Acl::new(permissions, "x509", tenant.subject.as_str())]
}

/// HBase and Hadoop create their own top znode, and need NodeExists in place of NoAuth. Others test each ancestor.
/// Only confinement keeps a client from listing an ancestor with this entry, or creating a new znode in it.
pub(super) fn passage() -> Acl {
    Acl::new(acl::CREATE | acl::READ, "world", "anyone")
}

fn is_open(entries: &[Acl]) -> bool {
    entries.iter().any(|entry| entry.id.scheme == "world" && entry.perms & acl::ADMIN != 0)
}

/// Whether the ACL gives the permissions of `wanted` to its identity, or to everyone.
fn grants(entries: &[Acl], wanted: &Acl) -> bool {
    let applicable = entries.iter().filter(|entry| entry.id == wanted.id || entry.id.scheme == "world");
    applicable.fold(0, |granted, entry| granted | entry.perms) & wanted.perms == wanted.perms
}

/// Replaces a znode's ACL if `change` returns a new one. Returns whether it did.
async fn amend(client: &Client, path: &str, change: impl FnOnce(&[Acl]) -> Option<Vec<Acl>>) -> Result<bool, Failed> {
    let (entries, stat) = match client.acl(path).await {
        Err(error) if error.code() == Some(ErrorCode::NO_NODE) => return Ok(false),
        found => found.map_err(at(path))?,
    };
    let Some(changed) = change(&entries) else { return Ok(false) };
    client.set_acl(path, &changed, stat.aversion).await.map(|_| true).map_err(at(path))
}

/// The ACL with the entries that it does not grant yet, if there are any.
fn with(entries: &[Acl], wanted: &[Acl]) -> Option<Vec<Acl>> {
    let missing = Vec::from_iter(wanted.iter().filter(|entry| !grants(entries, entry)).cloned());
    (!missing.is_empty()).then(|| [entries, &missing].concat())
}

/// Returns false if the znode exists.
async fn create(client: &Client, path: &str, entries: &[Acl]) -> Result<bool, Failed> {
    match client.create(path, Some(b""), entries, CreateMode::Persistent).await {
        Err(error) if error.code() == Some(ErrorCode::NODE_EXISTS) => Ok(false),
        created => created.map(|_| true).map_err(at(path)),
    }
}

/// `/` is among them even without an application, so that the next one finds it open.
fn ancestors(installed: &Installed) -> BTreeSet<&str> {
    installed.tenants.iter().flat_map(Tenant::ancestors).chain(["/"]).collect()
}

/// The changes that are safe whatever the members enforce. They precede the reload.
pub(super) async fn prepare(client: &Client, installed: &Installed) -> Result<Changes, Failed> {
    let mut changes = Changes::default();
    client.sync("/").await.map_err(at("/"))?;
    changes.protect_root(client, installed).await?;

    for tenant in &installed.tenants {
        changes.provide_subtree(client, tenant, installed).await?;
    }
    for tenant in &installed.tenants {
        changes.grant_shares(client, tenant).await?;
    }

    // Observing is a short stay, and closing would keep applications from restarting during it.
    if installed.mode == ConfinementMode::Off && !installed.predates_confinement {
        let without_passage = |entries: &[Acl]| {
            let others = Vec::from_iter(entries.iter().filter(|entry| **entry != passage()).cloned());
            let rest = if others.is_empty() { of_administrator(installed).to_vec() } else { others };
            entries.contains(&passage()).then_some(rest)
        };
        for path in ancestors(installed) {
            changes.closed.extend(amend(client, path, without_passage).await?.then(|| path.to_owned()));
        }
    }
    Ok(changes)
}

/// Call it only when all members enforce. Returns the znodes that it has changed.
pub(super) async fn open_ancestors(client: &Client, installed: &Installed) -> Result<Vec<String>, Failed> {
    let mut opened = Vec::new();
    for path in ancestors(installed) {
        opened.extend(amend(client, path, |entries| with(entries, &[passage()])).await?.then(|| path.to_owned()));
    }

    // The rules keep an application to its own znodes among its parents' children.
    for tenant in &installed.tenants {
        let wanted = [Acl::new(acl::CREATE | acl::DELETE, "x509", tenant.subject.as_str())];
        for parent in BTreeSet::from_iter(tenant.own_znodes.iter().map(|path| parent_of(path))) {
            let is_changed = amend(client, parent, |entries| with(entries, &wanted)).await?;
            opened.extend((is_changed && !opened.iter().any(|path| path == parent)).then(|| parent.to_owned()));
        }
    }
    Ok(opened)
}

/// Gives an application's new subject what the ACLs of its znodes give to its former ones. A top znode is changed last, and so
/// shows that its subtree is done.
async fn follow_subject(client: &Client, tenant: &Tenant) -> Result<(), Failed> {
    let extended = |entries: &[Acl]| {
        let is_former = |it: &&Acl| it.id.scheme == "x509" && tenant.former_subjects.iter().any(|old| *old == it.id.id);
        let permissions = entries.iter().filter(is_former).fold(0, |all, entry| all | entry.perms);
        with(entries, &[Acl::new(permissions, "x509", tenant.subject.as_str())])
    };

    for top in [&tenant.subtree].into_iter().chain(&tenant.own_znodes).filter(|_| !tenant.former_subjects.is_empty()) {
        let is_done = |(entries, _): (Vec<Acl>, _)| entries.iter().any(|entry| entry.id.id == tenant.subject);
        if client.acl(top).await.is_ok_and(is_done) {
            continue;
        }

        let mut pending = vec![top.clone()];
        while let Some(parent) = pending.pop() {
            let names = match client.children(&parent, false).await {
                Err(error) if error.code() == Some(ErrorCode::NO_NODE) => continue,
                listed => listed.map_err(at(&parent))?.0,
            };
            for path in names.iter().map(|name| format!("{parent}/{name}")) {
                amend(client, &path, extended).await?;
                pending.push(path);
            }
        }
        amend(client, top, extended).await?;
    }
    Ok(())
}

fn parent_of(path: &str) -> &str {
    &path[..path.rfind('/').unwrap_or(0).max(1)]
}

impl Changes {
    /// Gives the administrator those of the server's own znodes that any client could take.
    async fn protect_root(&mut self, client: &Client, installed: &Installed) -> Result<(), Failed> {
        // A parent comes first, so that no client can add an open child afterwards.
        let mut pending = [QUOTA, ZOOKEEPER, "/"].map(String::from).to_vec();
        while let Some(path) = pending.pop() {
            let protect = |entries: &[Acl]| match path == "/" && installed.stage.is_some() {
                true => without_open_admin(entries, installed),
                false => is_open(entries).then(|| of_administrator(installed).to_vec()),
            };
            if amend(client, &path, protect).await? {
                self.protected.push(path.clone());
            }
            if path.starts_with(QUOTA) {
                let (names, _) = client.children(&path, false).await.map_err(at(&path))?;
                pending.extend(names.iter().map(|name| format!("{path}/{name}")));
            }
        }
        Ok(())
    }

    async fn provide_subtree(&mut self, client: &Client, tenant: &Tenant, installed: &Installed) -> Result<(), Failed> {
        let (Tenant { name, subject, subtree, .. }, own) = (tenant, of_tenant(tenant, acl::ALL));
        for parent in tenant.ancestors().skip(1) {
            create(client, parent, &of_administrator(installed)).await?;
        }
        if create(client, subtree, &own).await? {
            self.created.push(subtree.clone());
            return Ok(());
        }

        follow_subject(client, tenant).await?;

        let mut is_reserved = false;
        let with_certificate = |entries: &[Acl]| {
            let named = entries.iter().find(|entry| own.iter().any(|identity| identity.id == entry.id));
            // Hadoop opens its own top znode, and an adopted application has its own logins.
            is_reserved = match is_open(entries) {
                true => installed.mode == ConfinementMode::Enforce,
                false => named.is_some() || installed.stage.is_some(),
            };
            with(entries, &[Acl::new(named?.perms, "x509", subject.as_str())])
        };
        if amend(client, subtree, with_certificate).await? {
            self.granted.push(subtree.clone());
        }

        if !is_reserved {
            self.warnings.push(format!(
                "{subtree} exists, and its ACL does not reserve it for {name}. To give it to {name}, run oxkeeper cli \
                 --super setAcl -R {} {}",
                shell_quote(subtree),
                shell_quote(&format!("sasl:{name}:cdrwa,x509:{subject}:cdrwa"))
            ));
        }
        Ok(())
    }

    /// Only the shared znode itself is changed. The ACLs below it are its owner's choice.
    async fn grant_shares(&mut self, client: &Client, tenant: &Tenant) -> Result<(), Failed> {
        for (path, share) in &tenant.shares {
            let permissions = if *share == Share::Read { acl::READ } else { acl::ALL & !acl::ADMIN };
            let wanted = Acl::new(permissions, "x509", tenant.subject.as_str());
            if amend(client, path, |entries| with(entries, &[wanted])).await? && !self.granted.contains(path) {
                self.granted.push(path.clone());
            }
        }
        Ok(())
    }
}
