//! What the bundle on this host says about the applications, for the commands that act on the running ensemble.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::Failure;
use super::bundles::MANIFEST;
use super::confinement;
use super::description::Share;
use super::files::{self, failed};
use super::install::{RECORD_DIR, Record};
use crate::config::{ClientAddress, ConfinementMode, Member};

pub(crate) struct Installed {
    pub mode: ConfinementMode,
    /// The bundle is of release 1.4.0, so its mode is no choice of the operator.
    pub predates_confinement: bool,
    pub tenants: Vec<Tenant>,
    /// The SASL user that owns the root.
    pub administrator: String,
    /// `None` unless the ensemble was adopted.
    pub stage: Option<u16>,
    /// The zoo.cfg with which an adopted member has run before.
    pub original_config: Option<PathBuf>,
    /// The plaintext client address that the line of an adopted member is to have, by id.
    pub client_addresses: BTreeMap<i64, Option<ClientAddress>>,
}

/// An application, as the members know it.
pub(crate) struct Tenant {
    /// Also its SASL user.
    pub name: String,
    /// The subject of its certificate.
    pub subject: String,
    /// Those of its earlier certificates, if an outside CA has chosen another.
    pub former_subjects: Vec<String>,
    pub subtree: String,
    pub own_znodes: BTreeSet<String>,
    pub shares: BTreeMap<String, Share>,
}

impl Installed {
    pub(crate) fn read() -> Result<Installed, Failure> {
        let file = Path::new(RECORD_DIR).join(MANIFEST);
        if File::open(&file).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
            return Err(failed(&file, "this user cannot read it. Run the command as root"));
        }

        let missing =
            || failed(&file, "this host has no bundle. Run the command on a member, after oxkeeper setup install");
        let Record { manifest, settings, .. } = files::read_json(&file)?.ok_or_else(missing)?;

        let subjects = |name: &String| manifest.subjects.get(name).cloned().unwrap_or_default();
        let tenant = |(name, subtree): (&String, &String)| Tenant {
            name: name.clone(),
            subject: subjects(name).pop().unwrap_or_else(|| confinement::subject(name)),
            former_subjects: subjects(name).into_iter().rev().skip(1).collect(),
            own_znodes: manifest.own_znodes.get(name).cloned().unwrap_or_default(),
            subtree: subtree.clone(),
            shares: manifest.shares.get(name).cloned().unwrap_or_default(),
        };
        let tenants = manifest.subtrees.iter().map(tenant).collect();

        let adopted = manifest.adopted.as_ref();
        let is_closed = adopted.is_some_and(|it| it.closes_lines(&settings));
        let client_address = |(id, line): (&u8, &String)| {
            Some(((*id).into(), Member::parse((*id).into(), line).ok()?.client.filter(|_| !is_closed)))
        };
        Ok(Installed {
            mode: confinement::mode(&settings),
            predates_confinement: manifest.format == 1,
            tenants,
            administrator: manifest.administrator().into(),
            original_config: adopted.map(|it| it.source.clone()),
            stage: adopted.map(|it| it.stage),
            client_addresses: adopted.iter().flat_map(|it| &it.open_lines).filter_map(client_address).collect(),
        })
    }

    /// Whether this host has a bundle, even if the caller cannot read it.
    pub(crate) fn exists() -> bool {
        Path::new(RECORD_DIR).join(MANIFEST).exists()
    }
}

impl Tenant {
    /// The znodes above its subtree, beginning with `/`.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = &str> {
        self.subtree.match_indices('/').map(|(end, _)| &self.subtree[..end.max(1)])
    }
}
