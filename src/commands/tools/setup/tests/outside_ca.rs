use openssl::asn1::Asn1Time;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::x509::{X509Name, X509Req};

use super::*;

/// A CA outside the directory.
struct Company {
    key: String,
    certificate: String,
}

impl Company {
    fn new() -> Company {
        let key = certificates::new_key().unwrap();
        Company { certificate: certificates::new_authority(&key, "company").unwrap(), key }
    }

    /// Signs a request under its own choice of a subject. Returns the file.
    fn sign(&self, site: &Site, request: &str, common_name: &str, copies_extensions: bool) -> PathBuf {
        let asked = X509Req::from_pem(site.read(&format!("ensemble/requests/{request}.csr")).as_bytes()).unwrap();
        let mut subject = X509Name::builder().unwrap();
        subject.append_entry_by_text("O", "Company").unwrap();
        subject.append_entry_by_text("CN", common_name).unwrap();

        let mut builder = X509::builder().unwrap();
        builder.set_version(2).unwrap();
        builder.set_subject_name(&subject.build()).unwrap();
        builder.set_issuer_name(X509::from_pem(self.certificate.as_bytes()).unwrap().subject_name()).unwrap();
        builder.set_pubkey(&asked.public_key().unwrap()).unwrap();
        builder.set_not_before(&Asn1Time::from_unix(0).unwrap()).unwrap();
        builder.set_not_after(&Asn1Time::days_from_now(90).unwrap()).unwrap();
        for extension in asked.extensions().unwrap().into_iter().filter(|_| copies_extensions) {
            builder.append_extension(extension).unwrap();
        }
        builder.sign(&PKey::private_key_from_pem(self.key.as_bytes()).unwrap(), MessageDigest::sha256()).unwrap();

        site.write(request, &certificates::to_pem(&builder.build()).unwrap().replace('\n', "\r\n"));
        site.path(request)
    }
}

impl Site {
    fn with_company() -> (Site, Company) {
        let (site, company) = (Site::new(), Company::new());
        site.write("company.pem", &company.certificate);
        site.application("app").unwrap();
        site.change(|it| it.trust_outside(&site.path("company.pem")).unwrap()).unwrap();
        (site, company)
    }

    fn take(&self, file: PathBuf) -> Result<(), String> {
        let mut directory = Directory::open(&self.path("ensemble")).unwrap();
        directory.take_signed(&[file]).and_then(|_| directory.publish()).map(drop).map_err(|failure| failure.text)
    }

    fn requests(&self) -> usize {
        Directory::open(&self.path("ensemble")).unwrap().open_requests().len()
    }
}

#[test]
fn the_outside_ca_is_trusted_on_the_client_port_alone() {
    let (site, company) = Site::with_company();
    let before = content(site.0.path());
    assert!(site.refresh().unwrap().is_empty() && content(site.0.path()) == before);
    assert_eq!(site.requests(), 4);

    let files = [company.sign(&site, "hosts-zk1", "zk1", true), company.sign(&site, "applications-app", "app", true)];
    files.iter().chain(&files).for_each(|file| site.take(file.clone()).unwrap());
    assert_eq!(site.requests(), 2);

    let trusts = |file: &str| site.read(&format!("ensemble/{file}")).contains(&company.certificate);
    assert!(trusts("hosts/zk1/client-port-ca.pem") && trusts("applications/app/members-ca.pem"));
    assert!(!trusts("hosts/zk1/members-ca.pem") && !trusts("hosts/zk1/metrics-ca.pem"));
    assert_eq!(site.values(BUNDLE_CFG, "ssl.keyStore.location"), ["/etc/zookeeper/client-port.pem"]);
    assert_eq!(site.values(BUNDLE_CFG, "ssl.quorum.keyStore.location"), ["/etc/zookeeper/host.pem"]);
    assert_eq!(site.rules()[2], "write /app x509:CN=app,O=Company");
    assert_eq!(certificates::days_left(&site.read("ensemble/applications/app/client.pem")), Some(90));

    site.change(|it| drop(it.renew(30))).unwrap();
    assert_eq!(site.requests(), 4);
    assert_eq!(certificates::days_left(&site.read("ensemble/applications/app/client.pem")), Some(90));

    site.application("app --remove").unwrap();
    assert_eq!(site.values(BUNDLE_CFG, "blockedClients"), ["x509:CN=app,x509:CN=app,O=Company"]);
    assert_eq!(site.requests(), 3);
}

#[test]
fn the_client_port_keeps_its_certificate_while_a_client_without_files_is_connected() {
    let (site, company) = Site::with_company();
    let connect = |name: &str| {
        site.1.borrow_mut().sessions =
            vec![Session { tls: Some(true), identities: vec![name.into()], ..Session::default() }];
    };
    site.install("");
    site.take(company.sign(&site, "hosts-zk1", "zk1", true)).unwrap();

    connect("x509:CN=old");
    site.assert_refused("ensemble/hosts/zk1", "", "(x509:CN=old)");
    connect("x509:CN=app");
    assert!(site.install("").changed.iter().any(|file| file.ends_with("client-port.pem")));
}

#[test]
fn a_wrong_certificate_reaches_no_bundle() {
    let (site, company) = Site::with_company();
    site.application("other").unwrap();
    site.take(company.sign(&site, "applications-other", "shared", true)).unwrap();
    let before = content(&site.path("ensemble"));
    let refuses = |file, reason: &str| {
        let text = site.take(file).unwrap_err();
        assert!(text.contains(reason), "{text}");
    };

    refuses(company.sign(&site, "hosts-zk1", "zk1", false), "lacks the alternative name zk1");
    refuses(Company::new().sign(&site, "hosts-zk1", "zk1", true), "lead to ca/outside.pem");
    refuses(company.sign(&site, "applications-app", "shared", true), "is or was another's");
    refuses(site.path("ensemble/hosts/zk1/host.pem"), "answers no request");
    refuses(site.path("ensemble/requests/hosts-zk1.csr"), "no certificate in PEM format");
    assert_eq!(content(&site.path("ensemble")), before);
}

#[test]
fn a_ca_with_an_ed25519_key_can_issue() {
    let key = PKey::generate_ed25519().unwrap();
    let mut builder = X509::builder().unwrap();
    builder.set_pubkey(&key).unwrap();
    builder.set_serial_number(&openssl::bn::BigNum::from_u32(1).unwrap().to_asn1_integer().unwrap()).unwrap();
    builder.set_not_before(&Asn1Time::from_unix(0).unwrap()).unwrap();
    builder.set_not_after(&Asn1Time::days_from_now(90).unwrap()).unwrap();
    builder.sign(&key, MessageDigest::null()).unwrap();

    let pem = String::from_utf8(key.private_key_to_pem_pkcs8().unwrap()).unwrap();
    let authority = certificates::Authority::parse(&pem, &certificates::to_pem(&builder.build()).unwrap()).unwrap();
    let issued = authority.issue(&certificates::Subject { name: "app".into(), hosts: [].into() }, 1).unwrap();
    assert!(X509::from_pem(issued.as_bytes()).unwrap().verify(&key).unwrap());
}
