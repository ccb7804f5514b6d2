//! `oxkeeper setup list`: the members, applications, people and CAs of a directory, and when their certificates expire.

use serde::Serialize;

use super::description::Description;
use super::directory::Directory;
use super::sources::{ALL_CAS, ca_file};
use super::{Failure, bundles, certificates, files};

/// One certificate.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub kind: &'static str,
    pub name: String,
    pub detail: String,
    /// The day in UTC.
    pub expires: String,
    pub days_left: i32,
}

/// The kind, the name and the detail of each holder, with the file in its bundle.
fn holders(description: &Description) -> Vec<(&'static str, String, String, String)> {
    let mut holders = Vec::new();
    for member in &description.members {
        for (file, suffix) in [(bundles::HOST_KEY, ""), (bundles::CLIENT_PORT_KEY, ", client port")] {
            let file = format!("{}/{file}", bundles::of_member(member));
            holders.push(("member", member.host.clone(), format!("server.{}{suffix}", member.id), file));
        }
    }
    for (name, application) in &description.applications {
        let others = application.own_znodes.len();
        let detail =
            application.subtree.clone() + &if others > 0 { format!(" and {others} more") } else { String::new() };
        holders.push(("application", name.clone(), detail, format!("{}/client.pem", bundles::of_application(name))));
    }
    for (name, person) in &description.people {
        let detail = if person.is_reader { "reader" } else { "operator" };
        holders.push(("person", name.clone(), detail.into(), format!("{}/client.pem", bundles::of_person(name))));
    }
    if let Some(location) = &description.prometheus {
        let file = format!("{}/prometheus.pem", bundles::PROMETHEUS);
        holders.push(("prometheus", "prometheus".into(), location.clone(), file));
    }
    holders
}

pub(super) fn rows(directory: &Directory) -> Result<Vec<Row>, Failure> {
    let read = |file: &str| {
        Ok::<_, Failure>(certificates::ends(&files::read(&directory.path.join(file))?.unwrap_or_default()))
    };

    let mut rows = Vec::new();
    for (kind, name, detail, file) in holders(&directory.description) {
        // A chain ends with its first certificate that does.
        let end = read(&file)?.into_iter().min_by_key(|end| end.days_left);
        rows.extend(end.map(|end| Row { kind, name, detail, expires: end.day, days_left: end.days_left }));
    }
    for ca in ALL_CAS {
        for end in read(&ca_file(ca))? {
            rows.push(Row {
                kind: "CA",
                name: ca.into(),
                detail: end.subject,
                expires: end.day,
                days_left: end.days_left,
            });
        }
    }
    Ok(rows)
}

pub(super) fn table(rows: &[Row]) -> String {
    let head = ["KIND", "NAME", "EXPIRES", "DAYS LEFT", "DETAIL"].map(String::from).to_vec();
    let cells = |row: &Row| {
        vec![row.kind.into(), row.name.clone(), row.expires.clone(), row.days_left.to_string(), row.detail.clone()]
    };
    crate::commands::terminal::table(&Vec::from_iter([head].into_iter().chain(rows.iter().map(cells))))
}
