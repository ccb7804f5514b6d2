// The verdict on the ensemble, its next step, and a card for each member.
import { get } from "./api.js";
import { byId, el, note, pairs, render, warning } from "./dom.js";
import { bytes, count, duration, fixed } from "./format.js";
import { ensemble, memberLink } from "./members.js";
import { refreshAll, Source } from "./refresh.js";

/** An older fsync time is shown with its age. */
const CURRENT_MS = 10000;

let health = "";

/** @param {import("./members.js").Member} member */
function card(member) {
  const { id, state, fsync, round_trip_ms: roundTripMs } = member;
  const kind = state === "unknown" ? "" : !member.healthy ? "down" : state === "leader" ? "leader" : "serving";
  const key = ensemble.ownId === null ? null : id;
  const shown = (/** @type {number | null | undefined} */ value, format = count) => typeof value === "number" && format(value);
  const remarks = [member.address, !member.voter && "does not vote", id === ensemble.ownId && "this server"];

  return el("li", { class: `member ${kind}`, "data-key": id },
    el("h3", {}, el("b", {}, memberLink(key)), el("span", { class: `badge ${kind}` }, state)),
    key !== null && note(remarks.filter(Boolean).join(", ")),
    pairs([
      ["requests", shown(state === "down" ? null : ensemble.rates.get(key), (rate) => `${count(rate)} /s`)],
      ["clients", shown(member.clients)],
      ["fsync", fsync && `${fixed(fsync.ms)} ms${fsync.age_ms > CURRENT_MS ? `, ${duration(fsync.age_ms)} ago` : ""}`],
      ["to leader", shown(roundTripMs, (ms) => `${ms || "< 1"} ms`)],
      ["memory", shown(member.memory_bytes, bytes)],
      ["znodes", shown(member.znodes)],
      ["disk free", member.disk && bytes(member.disk.free_bytes)],
      ["zxid", member.zxid],
      ["lag", shown(member.lag)],
      ["digest", member.digest_matches !== null && (member.digest_matches ? "same" : "differs")],
      ["server", member.implementation && `${member.implementation} ${member.version}`],
    ], "figures"),
    member.problem && el("p", { class: member.healthy ? "none" : "denied", "data-key": "problem" }, member.problem));
}

/** @param {any} status the output of `oxkeeper status --json` */
function draw(status) {
  const subject = ensemble.ownId === null ? "server" : "ensemble";
  const verdict = health === "degraded" ? `The ${subject} is degraded` : health === "unknown" ? "The state is unknown" : "There is no quorum";
  byId("health").className = health;
  render("health", health !== "healthy" && `${verdict}: ${status.summary}.`);

  /** @param {string} key @param {string[]} lines */
  const group = (key, lines, style = warning) => el("div", { "data-key": key }, ...lines.map((line) => style(line)));
  render("members",
    el("p", {}, el("span", { class: `badge ${health === "healthy" ? "serving" : "down"}` }, health), " ", status.summary),
    group("next-step", status.next_step ? [`Next step: ${status.next_step}`] : []),
    el("ul", {}, ...ensemble.members.map(card)),
    group("slow", status.slow_writes.map((/** @type {string} */ cause) => `Slow: ${cause}.`)),
    group("rehearsal", status.rehearsal?.summary ? [status.rehearsal.summary] : [], note),
    group("warnings", status.warnings));
}

const source = new Source(["ensemble"], 5000, async () => {
  const { status, own_id: ownId = null, pages = {}, error = "" } = await get("ensemble");
  return () => {
    const hasChanged = ensemble.error !== error;
    Object.assign(ensemble, { ownId, pages, error, members: status?.members ?? [] });
    health = status?.health ?? "";
    if (hasChanged) ["connections", "talkers", "tree"].forEach((section) => refreshAll(section));

    if (status) return draw(status);
    render("health");
    render("members", note(error));
  };
});

/** Empty unless it is known and current. */
export const currentHealth = () => (source.isStale ? "" : health);

document.addEventListener("marked", () => (byId("health").hidden = source.isStale));
