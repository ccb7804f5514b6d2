//! The signing requests for a CA whose key the directory lacks, and the certificates that come back.
//!
//! That CA signs only what the client port sees: the applications, and the certificate that a member presents there. The
//! quorum ports never trust it, because nothing would tell its members from its clients.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use openssl::x509::X509;

use super::certificates::{self, Subject};
use super::description::Description;
use super::directory::{Directory, openssl_failed};
use super::files::{self, PRIVATE, failed};
use super::sources::{OUTSIDE, ca_file};
use super::{Failure, bundles};

/// A member or an application.
pub(super) struct Applicant {
    pub bundle: String,
    subject: Subject,
    application: Option<String>,
}

pub(super) fn applicants(description: &Description) -> Vec<Applicant> {
    let members = description.members.iter().map(|member| Applicant {
        bundle: bundles::of_member(member),
        subject: Subject { name: member.host.clone(), hosts: member.names().cloned().collect() },
        application: None,
    });
    let applications = description.applications.iter().map(|(name, application)| Applicant {
        bundle: bundles::of_application(name),
        subject: Subject { name: application.common_name.clone(), hosts: BTreeSet::new() },
        application: Some(name.clone()),
    });
    members.chain(applications).collect()
}

impl Applicant {
    /// The key and the certificate in use.
    pub(super) fn signed_file(&self) -> String {
        format!("certificates/outside/{}.pem", self.bundle)
    }

    /// It exists while a request is open.
    pub(super) fn next_key_file(&self) -> String {
        format!("certificates/outside/{}.key", self.bundle)
    }

    pub(super) fn request_file(&self) -> String {
        format!("requests/{}.csr", self.bundle.replace('/', "-"))
    }
}

impl Directory {
    /// Adds the certificates in `file` to those of the outside CA.
    pub(super) fn trust_outside(&self, file: &std::path::Path) -> Result<(), Failure> {
        let own = self.path.join(ca_file(OUTSIDE));
        let mut text = files::read(&own)?.unwrap_or_default();

        for certificate in read_certificates(file)? {
            if !certificates::is_authority(&certificate) {
                return Err(failed(
                    file,
                    "this is not the certificate of a CA. Name the one that will sign the requests",
                ));
            }
            let pem = certificates::to_pem(&certificate).map_err(openssl_failed)?;
            if !text.contains(&pem) {
                text = format!("{}\n{pem}", text.trim_end()).trim_start().into();
            }
        }
        files::write(&own, &text, PRIVATE)
    }

    fn outside_ca(&self) -> Result<Option<String>, Failure> {
        files::read(&self.path.join(ca_file(OUTSIDE)))
    }

    /// Accepts the certificates in these files, for [`Directory::publish`] to store. Returns the notes for the operator.
    pub(super) fn take_signed(&mut self, given: &[PathBuf]) -> Result<Vec<String>, Failure> {
        let no_ca = || Failure::new("this directory has no outside CA. Run oxkeeper setup ca FILE first");
        let trusted = self.outside_ca()?.ok_or_else(no_ca)?;
        let mut all = Vec::new();
        for file in given {
            all.extend(read_certificates(file)?.into_iter().map(|certificate| (file, certificate)));
        }
        let pool = Vec::from_iter(all.iter().map(|(_, certificate)| certificate.clone()));

        let mut unused = BTreeSet::from_iter(all.iter().filter(|it| !certificates::is_authority(&it.1)).map(|it| it.0));
        for applicant in applicants(&self.description) {
            let matching = |key: &Option<String>| {
                all.iter().rfind(|(_, it)| key.as_ref().is_some_and(|key| certificates::is_for_key(it, key)))
            };
            if let Some((file, _)) = matching(&files::read(&self.path.join(applicant.signed_file()))?) {
                unused.remove(file);
            }

            let key = files::read(&self.path.join(applicant.next_key_file()))?;
            let (Some((file, certificate)), Some(key)) = (matching(&key), &key) else { continue };
            let refuse =
                |why| failed(file, format!("the certificate for {}: {why}; nothing was changed", applicant.bundle));
            let chain = certificates::verify(certificate, &applicant.subject, &pool, &trusted).map_err(refuse)?;
            if let Some(name) = &applicant.application {
                self.description.add_subject(name, certificates::subject_of(certificate)).map_err(refuse)?;
            }

            unused.remove(file);
            self.taken.insert(applicant.bundle, format!("{key}{chain}"));
        }

        let next = "update the members, and then give the applications their new files".to_owned();
        let mut flaws =
            unused.into_iter().map(|file| format!("{}: it answers no request of this directory", file.display()));
        match self.taken.is_empty().then(|| flaws.next()).flatten() {
            Some(flaw) => Err(Failure::new(format!("{flaw}. Have the files in requests signed as they are"))),
            None => Ok(flaws.map(|flaw| format!("warning: {flaw}")).chain([next]).collect()),
        }
    }

    /// The key and the certificates from the outside CA, by bundle.
    pub(super) fn signed(&self) -> Result<BTreeMap<String, String>, Failure> {
        let mut signed = BTreeMap::new();
        if self.outside_ca()?.is_none() {
            return Ok(signed);
        }

        for applicant in applicants(&self.description) {
            // An interrupted removal leaves the file of an earlier application with this name.
            let is_known = |name: &String| !self.description.applications[name].outside_subjects.is_empty();
            let stored = files::read(&self.path.join(applicant.signed_file()))?;
            let stored = stored.filter(|_| applicant.application.as_ref().is_none_or(is_known));
            signed.extend(self.taken.get(&applicant.bundle).cloned().or(stored).map(|pem| (applicant.bundle, pem)));
        }
        Ok(signed)
    }

    /// The files to write: the accepted certificates, and the requests that are due, each after its key.
    pub(super) fn outside_files(&self, signed: &BTreeMap<String, String>) -> Result<Vec<(String, String)>, Failure> {
        let mut due = Vec::new();
        if self.outside_ca()?.is_none() {
            return Ok(due);
        }

        for applicant in applicants(&self.description) {
            let Applicant { bundle, subject, .. } = &applicant;
            if let Some(pem) = self.taken.get(bundle) {
                due.push((applicant.signed_file(), pem.clone()));
                continue;
            }

            let is_served = signed.get(bundle).is_some_and(|pem| certificates::has_hosts(pem, subject));
            let key = match files::read(&self.path.join(applicant.next_key_file()))? {
                Some(key) => key,
                None if is_served && self.renewal_days.is_none() => continue,
                None => {
                    let key = certificates::new_key().map_err(openssl_failed)?;
                    due.push((applicant.next_key_file(), key.clone()));
                    key
                }
            };

            let present = files::read(&self.path.join(applicant.request_file()))?;
            if !present.is_some_and(|request| certificates::is_request_for(&request, &key, subject)) {
                due.push((applicant.request_file(), certificates::request(&key, subject).map_err(openssl_failed)?));
            }
        }
        Ok(due)
    }

    /// The requests that wait for their certificates.
    pub(super) fn open_requests(&self) -> Vec<PathBuf> {
        let all = applicants(&self.description).into_iter().map(|applicant| self.path.join(applicant.request_file()));
        all.filter(|file| file.exists()).collect()
    }
}

fn read_certificates(file: &std::path::Path) -> Result<Vec<X509>, Failure> {
    const NO_PEM: &str =
        "it has no certificate in PEM format. Convert it with openssl x509, or with openssl pkcs7 -print_certs";

    let text = files::read(file)?.ok_or_else(|| failed(file, "the file is missing"))?;
    X509::stack_from_pem(text.as_bytes()).ok().filter(|all| !all.is_empty()).ok_or_else(|| failed(file, NO_PEM))
}
