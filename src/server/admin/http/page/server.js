// This server: its role, its troubles, its settings and disk, and its latency percentiles.
import { Failure, get } from "./api.js";
import { byId, el, note, pairs, render, table } from "./dom.js";
import { currentHealth } from "./ensemble.js";
import { bytes, count, duration, fixed, moment } from "./format.js";
import { clearTiles, drawLoad, lastSampleMs } from "./load.js";
import { ensemble, memberLink } from "./members.js";
import { refreshAll, Source } from "./refresh.js";

const TIMEOUT_MS = 4000;

let mode = "";

/** @param {string} text @param {string} kind */
function drawMode(text, kind) {
  // An outage or an election ends the validity of all that is read rarely.
  if (mode && text !== mode) ["subtrees", "tree"].forEach((section) => refreshAll(section));
  mode = text;
  render("mode", text);
  byId("mode").className = `badge ${kind}`;
}

/** @param {any} overview */
function drawHead({ serving, guard, sickness, set_aside: setAside, zxid, server_stats: srvr, peer_state: peer, uptime_ms: uptimeMs }) {
  const role = srvr.server_stats.server_state;
  if (serving && !sickness) drawMode(role, role === "leader" ? "leader" : "serving");
  else drawMode("not serving", "down");

  render("trouble");
  render("guard", (guard ?? sickness) && `Not serving: ${guard ?? sickness}.`);
  render("set-aside", setAside && `This server ${setAside}.`);
  render("peer", peer);
  render("zxid", zxid);
  render("uptime", duration(uptimeMs));
  render("version", srvr.version.split("-")[0]);
  byId("version").title = srvr.version;
  render("t-nodes", count(srvr.node_count));
}

/** @param {any} overview */
function drawSettings({ configuration: c, secure_port: securePort }) {
  render("settings-body", pairs([
    ["tickTime", `${c.tick_time} ms`],
    ["session timeouts", `${duration(c.min_session_timeout)} to ${duration(c.max_session_timeout)}`],
    ["client port", [c.client_port > 0 && c.client_port, securePort && `${securePort} (TLS)`].filter(Boolean).join(", ") || "none"],
    ["connections per address", String(c.max_client_cnxns || "no limit")],
  ]));
}

/** @param {any} overview */
function drawDisk({ server_stats: { server_stats: stats }, last_snapshot: snapshot, disk, configuration }) {
  const used = disk.total ? 1 - disk.free / disk.total : 0;
  render("disk-body",
    pairs([
      ["dataDir", bytes(stats.data_dir_size)],
      ["dataLogDir", bytes(stats.log_dir_size)],
      ["latest snapshot", snapshot.timestamp < 0 ? "none yet" : `0x${snapshot.zxid}, ${moment(snapshot.timestamp * 1000)}`],
      ["slow fsyncs since the start", count(stats.fsync_threshold_exceed_count)],
      ["directories", [...new Set([configuration.data_dir, configuration.data_log_dir])].join(", ")],
      ["disk", `${bytes(disk.free)} free of ${bytes(disk.total)}`],
    ]),
    el("div", { class: used > 0.9 ? "meter full" : "meter", title: `${fixed(used * 100)} % used` }, el("i", { style: `width:${used * 100}%` })),
    ...disk.warnings.map((/** @type {string} */ text) => el("p", { class: "denied" }, `This server ${text}.`)));
}

/** @param {Failure} failure */
function drawTrouble(failure) {
  // The server responds with 503 while it loads its data or waits for disk space.
  const responds = failure.status === 503;
  const others = ensemble.members.filter(({ id }) => id !== ensemble.ownId && ensemble.pages[id] && ensemble.ownId !== null);
  const links = others.flatMap(({ id }, at) => [at ? " or " : ", or open the page of ", memberLink(id)]);
  render("trouble",
    `The server is not ${responds ? "serving" : "responding"}: ${failure.message.replace(/^not serving: /, "")}. `,
    "Next step: run oxkeeper status on a member's host", ...links, ".");

  drawMode(responds ? "not serving" : "no response", "down");
  for (const id of ["guard", "set-aside", "peer"]) render(id);
  for (const id of ["zxid", "uptime"]) render(id, "–");
  clearTiles();
}

new Source(["load", "disk"], 5000, async () => {
  const overview = await get("overview", { since: lastSampleMs() }, { timeoutMs: TIMEOUT_MS }).catch((error) => {
    if (error instanceof Failure) drawTrouble(error);
    throw error;
  });
  return () => {
    drawHead(overview);
    drawLoad(overview.history);
    drawSettings(overview);
    drawDisk(overview);
    if (!overview.serving) clearTiles();
  };
});

new Source(["latency"], 10000, async () => {
  const { rows, is_recent: isRecent } = await get("latency");
  const percentiles = ["p50", "p90", "p99", "p99.9"].map((title) => ({ title, kind: "num" }));
  const ms = (/** @type {?number} */ value) => (value !== null && value < 1 ? "< 1" : count(value));

  return () => {
    const cells = rows.map((/** @type {any} */ row) => [row.name, row.name, ...[row.p50, row.p90, row.p99, row.p999].map(ms)]);
    render("latency-span", isRecent ? "ms, last ten minutes" : "ms, since the start or srst");
    render("latency-body", rows.length ? table([{ title: "" }, ...percentiles], cells) : note("No latencies are recorded yet."));
  };
});

document.addEventListener("marked", () => {
  const health = currentHealth();
  const title = [health !== "healthy" && health, `${location.host} ${mode}`, "Oxkeeper"].filter(Boolean).join(" · ");
  if (document.title !== title) document.title = title;
});
