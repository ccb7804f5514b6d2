// The largest subtrees. Measuring a large tree is expensive, so it is repeated rarely, and the list shows its time.
import { get, isRefusal } from "./api.js";
import { action, bar, note, render, table } from "./dom.js";
import { bytes, count, moment } from "./format.js";
import { Source } from "./refresh.js";

const SHOWN_MAX = 12;
/** The pause after a measurement is this many times as long as the measurement. */
const PAUSE_FACTOR = 1000;

/** @typedef {{path: string, nodes: number, bytes: number, is_estimate: boolean}} Subtree */

let top = "/";
/** @type {"nodes" | "bytes"} */
let order = "nodes";

/** @param {string} text @param {string} path */
const link = (text, path) => action(text, () => ((top = path), source.refresh()));

/** @param {{children: number, subtrees: Subtree[], hides_children: boolean}} answer @param {number} at */
function draw(answer, at) {
  const rows = answer.subtrees.toSorted((one, other) => other[order] - one[order]).slice(0, SHOWN_MAX);
  const columns = [{ title: "path" }, { title: "znodes", key: "nodes", kind: "num" }, { title: "data", key: "bytes", kind: "num" }];
  const choose = (/** @type {any} */ key) => ((order = key), draw(answer, at));

  render("subtrees-body",
    table(columns, rows.map((row) => [
      row.path,
      bar(row[order] / Math.max(1, rows[0][order]), row.nodes > 1 ? link(row.path, row.path) : row.path),
      count(row.nodes),
      (row.is_estimate ? "≈ " : "") + bytes(row.bytes),
    ]), { key: order, falls: true, choose }),
    note(`${rows.length} of the ${count(answer.children)} children of ${top}, as of ${moment(at)}. `, link("refresh", top), " ",
      top !== "/" && link("up", top.slice(0, top.lastIndexOf("/")) || "/")),
    answer.hides_children && note("ACLs hide some subtrees, which may be larger. To see them, authenticate in the Tree section."));
}

const source = new Source(["subtrees"], 10000, async () => {
  try {
    const answer = await get("subtrees", { path: top });
    return () => (draw(answer, Date.now()), answer.cost_ms * PAUSE_FACTOR);
  } catch (error) {
    if (!isRefusal(error)) throw error;
    return () => render("subtrees-body", note(`${top}: ${error.message}. `, top !== "/" && link("show /", "/")));
  }
});
