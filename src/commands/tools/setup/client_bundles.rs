//! The content of the bundles for applications, people and Prometheus. No I/O.

use super::bundles::{Files, JAAS, MEMBERS_CA, PROMETHEUS, flags, of_application, of_person, tls_properties};
use super::confinement::requires_sasl;
use super::description::{Application, Description};
use super::logins;
use super::sources::{MEMBERS, Sources};
use crate::commands::connect::address;

const KEY: &str = "client.pem";
const ALERTS: &str = include_str!("../../../../conf/prometheus-alerts.yml");

fn addresses(description: &Description, port: u16) -> Vec<String> {
    description.members.iter().map(|member| address(&member.host, port)).collect()
}

pub(super) fn for_application(
    name: &str,
    application: &Application,
    description: &Description,
    sources: &Sources,
) -> Files {
    let (dir, bundle) = (&application.location, of_application(name));
    let connect = addresses(description, sources.client_port).join(",");
    let jaas = format!("{dir}/{JAAS}");
    let mut properties = tls_properties(&format!("{dir}/{KEY}"), &format!("{dir}/{MEMBERS_CA}"));
    properties.push("zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty".into());
    properties.push("zookeeper.fips-mode=false".into());

    let client_properties = format!(
        "# The connect string is {connect}.\n# A JVM also needs {}.\n{}\n",
        flags(Some(&jaas), &[]),
        properties.join("\n")
    );
    // systemd skips a line without `=`, and would skip an assignment after `export`.
    let environment = format!(
        "OXKEEPER_SERVER='{connect}'\nCLIENT_JVMFLAGS='{}'\nexport OXKEEPER_SERVER CLIENT_JVMFLAGS\n",
        flags(Some(&jaas), &properties)
    );
    vec![
        (KEY, sources.signed.get(&bundle).unwrap_or(&sources.keys[&bundle]).clone()),
        (MEMBERS_CA, sources.servers_ca()),
        (JAAS, logins::of_client(name, &sources.logins[name])),
        ("client.properties", client_properties),
        ("client.env", environment),
    ]
}

/// The certificate opens the ports, and the digest login gives the rights, because the admin port knows no other login.
pub(super) fn for_person(name: &str, description: &Description, sources: &Sources) -> Files {
    let password = &sources.people[name];
    let needs_sasl = requires_sasl(&sources.settings);
    let path = |file: &str| format!("\\\"$oxkeeper_login/{file}\\\"");

    let environment = format!(
        "\
# For bash and zsh. It finds the other files beside itself.
oxkeeper_login=$(cd \"$(dirname \"${{BASH_SOURCE:-$0}}\")\" > /dev/null && pwd)
export OXKEEPER_SERVER='{}'
export OXKEEPER_AUTH=\"digest:$(cat \"$oxkeeper_login/login\")\"
export CLIENT_JVMFLAGS=\"{}\"
unset oxkeeper_login
",
        addresses(description, sources.client_port).join(","),
        flags(needs_sasl.then(|| path(JAAS)).as_deref(), &tls_properties(&path(KEY), &path(MEMBERS_CA)))
    );

    let mut files = vec![
        (KEY, sources.keys[&of_person(name)].clone()),
        (MEMBERS_CA, sources.servers_ca()),
        ("login", format!("{name}:{password}\n")),
        ("client.env", environment),
    ];
    files.extend(needs_sasl.then(|| (JAAS, logins::of_client(name, password))));
    files
}

pub(super) fn for_prometheus(dir: &str, port: u16, description: &Description, sources: &Sources) -> Files {
    const KEY: &str = "prometheus.pem";

    let targets = serde_json::Value::from(addresses(description, port));
    let job = format!(
        "\
scrape_configs:
  - job_name: oxkeeper
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: {dir}/{MEMBERS_CA}
      cert_file: {dir}/{KEY}
      key_file: {dir}/{KEY}
    static_configs:
      - targets: {targets}
"
    );
    vec![
        (KEY, sources.keys[PROMETHEUS].clone()),
        (MEMBERS_CA, sources.trust(&[MEMBERS])),
        ("job.yml", job),
        ("alerts.yml", ALERTS.into()),
    ]
}
