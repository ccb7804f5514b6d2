// The top talkers and the watches of all members.
import { bar, el, note, pairs, render, table, warning } from "./dom.js";
import { bytes, count, duration, fixed } from "./format.js";
import { askAll, ensemble, gapNotes, memberLink } from "./members.js";
import { Source } from "./refresh.js";

const SHOWN_MAX = 12;
const DIMENSIONS = ["sessions", "addresses", "identities", "prefixes", "operations"];
const HIDDEN = "(hidden)";

/** @typedef {"requests_per_s" | "bytes_per_s" | "time_us_per_s"} Rate */
/** @typedef {Record<Rate, number> & {name: string, client?: string, ids: (?number)[]}} Talker */

/** @type {Record<string, {rate: Rate, show: (value: number) => string}>} */
const MEASURES = {
  requests: { rate: "requests_per_s", show: (value) => `${count(value)} /s` },
  bytes: { rate: "bytes_per_s", show: (value) => `${bytes(value)}/s` },
  time: { rate: "time_us_per_s", show: (value) => `${fixed(value / 1000)} ms/s` },
};

let dimension = "sessions";
let measure = "requests";
/** @type {Awaited<ReturnType<typeof askAll>>} */
let latest = { answers: [], gaps: [] };

/** Adds up the members' rows of one name. Sessions and hidden names of different members are not the same. */
function talkers() {
  /** @type {Map<string, Talker>} */
  const byKey = new Map();
  for (const { id, fields } of latest.answers) {
    for (const [at, row] of (fields.talkers?.[dimension][`by_${measure}`] ?? []).entries()) {
      const key = row.name.endsWith(HIDDEN) ? `${id} ${at}` : dimension === "sessions" ? `${id} ${row.name}` : row.name;
      const known = byKey.get(key);
      if (known) for (const { rate } of Object.values(MEASURES)) known[rate] += row[rate];
      byKey.set(key, { ...(known ?? row), ids: [...(known?.ids ?? []), id] });
    }
  }

  const { rate } = MEASURES[measure];
  return [...byKey].toSorted(([, one], [, other]) => other[rate] - one[rate]).slice(0, SHOWN_MAX);
}

/** @param {(?number)[]} ids */
const members = (ids) => ensemble.ownId !== null && el("small", {}, ...ids.toSorted().flatMap((id) => [" ", memberLink(id)]));

/** @param {(fields: any) => number | undefined} figure */
const sum = (figure) => latest.answers.reduce((total, { fields }) => total + (figure(fields) ?? 0), 0);

function drawTalkers() {
  render("talkers-of", ...DIMENSIONS.map((name) =>
    el("button", { type: "button", "aria-pressed": String(name === dimension), onclick: () => ((dimension = name), drawTalkers()) }, name)));

  const rows = talkers();
  const { rate } = MEASURES[measure];
  const columns = [{ title: "name" }, ...Object.keys(MEASURES).map((key) => ({ title: key, key, kind: "num" }))];
  const shown = table(columns, rows.map(([key, row]) => [
    key,
    bar(row[rate] / rows[0][1][rate], row.name, dimension === "sessions" && ` ${row.client ?? "(disconnected)"}`, members(row.ids)),
    ...Object.values(MEASURES).map((one) => one.show(row[one.rate])),
  ]), { key: measure, falls: true, choose: (key) => ((measure = key), drawTalkers()) });

  const halfLives = new Set(latest.answers.map(({ fields }) => fields.talkers?.half_life_ms).filter(Boolean));
  const uncounted = latest.answers.filter(({ fields }) => fields.talkers?.half_life_ms === 0).map(({ id }) => ({ id, why: "it has topTalkers.enabled=false" }));
  const refused = sum((fields) => fields.refused);
  render("talkers-body",
    rows.length ? shown : note("No recent requests."),
    rows.length > 0 && note(`The rates are moving averages with a half-life of ${[...halfLives].map(duration).join(" or ")}.`),
    rows.some(([, row]) => row.name.endsWith(HIDDEN)) && note("ACLs hide some names. To see them, authenticate as an administrator in the Tree section."),
    refused > 0 && warning(`${count(refused)} requests were rejected by a budget or a rate limit since the start.`),
    gapNotes([...latest.gaps, ...uncounted]));
}

function drawWatches() {
  const sessions = latest.answers.flatMap(({ id, fields }) => (fields.watches?.sessions ?? []).map((/** @type {object} */ one) => ({ ...one, id })));
  /** @type {[string, ...import("./dom.js").Child[]][]} */
  const rows = sessions.toSorted((one, other) => other.paths - one.paths).slice(0, SHOWN_MAX).map((one) =>
    [`${one.id} ${one.session}`, one.session, el("span", {}, one.client ?? "–", members([one.id])), count(one.paths)]);

  render("watches-body",
    pairs([["data watches", count(sum((fields) => fields.watches?.total))], ["connections with watches", count(sum((fields) => fields.watches?.connections))]]),
    rows.length > 0 && table([{ title: "session", kind: "mono" }, { title: "client" }, { title: "watched paths", kind: "num" }], rows),
    gapNotes(latest.gaps));
}

const source = new Source(["talkers", "watches"], 5000, async () => {
  const answer = await askAll("top");
  return () => {
    latest = answer;
    const counted = answer.answers.filter(({ fields }) => fields.talkers?.half_life_ms);
    const total = (/** @type {Talker[]} */ rows) => rows.reduce((all, row) => all + row.requests_per_s, 0);
    ensemble.rates = new Map(counted.map(({ id, fields }) => [id, total(fields.talkers.operations.by_requests)]));

    drawTalkers();
    drawWatches();
  };
});

document.addEventListener("marked", () => source.isStale && ensemble.rates.clear());
