//! Finds the members that are loading their data. Their client ports are still closed, but their admin servers respond.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::commands::connect;
use crate::commands::http::{AdminUrl, Request};
use crate::survey::{LOADING, Status};

/// A firewall may drop the connection, and `status` must stay quick.
const TIMEOUT: Duration = Duration::from_millis(300);

/// Asks `/readyz` on the host of each member that is down, at the admin port that the other members use.
pub(super) fn add_progress(status: &mut Status) {
    let mut endpoints = status.members.iter().filter_map(|member| member.report.as_ref()?.admin.as_ref());
    let Some(port) = endpoints.find(|admin| admin.accepts_http).map(|admin| admin.address.port()) else { return };

    let (sender, answers) = mpsc::channel();
    for (index, member) in status.members.iter().enumerate().filter(|(_, member)| member.state == "down") {
        let Some((host, _)) = member.address.as_ref().and_then(|address| address.rsplit_once(':')) else { continue };
        let url = AdminUrl { path: String::new(), ..AdminUrl::parse(&connect::address(host, port)) };
        let sender = sender.clone();
        // Without a thread, the member is shown without its progress.
        let _ = std::thread::Builder::new().spawn(move || progress_at(&url).map(|text| sender.send((index, text))));
    }
    drop(sender);

    let deadline = Instant::now() + TIMEOUT;
    while let Ok((index, text)) = answers.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        status.members[index].problem = Some(text);
    }
}

fn progress_at(url: &AdminUrl) -> Option<String> {
    let request = Request { method: "GET", command: "readyz", authorization: None, tls: None, timeout: TIMEOUT };
    let response = url.send(&request).ok()?;
    let text = str::from_utf8(response.body()).ok()?;
    text[text.find(LOADING)?..].lines().next().map(String::from)
}
