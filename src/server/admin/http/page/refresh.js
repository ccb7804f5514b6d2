// Reads each part of the page again and again, and marks a section whose figures are not current.
import { reason } from "./api.js";
import { byId, el, render } from "./dom.js";
import { moment } from "./format.js";

/** A response that is this late makes its section not current, however long the request may still take. */
const GRACE_MS = 2500;

/** @type {Source[]} */
const sources = [];

export class Source {
  readAt = 0;
  dueAt = 0;
  failure = "";
  isReading = false;
  /** Counts the changes of the question. The answer to an earlier one is dropped. */
  turn = 0;

  /**
   * @param {string[]} sections the ids of those that show this source
   * @param {number} intervalMs
   * @param {() => Promise<() => number | void>} read Its result draws the answer, and may return a longer interval.
   */
  constructor(sections, intervalMs, read) {
    this.sections = sections;
    this.intervalMs = intervalMs;
    this.read = read;
    sources.push(this);
  }

  get isStale() {
    return Boolean(this.failure) || (this.readAt > 0 && Date.now() > this.dueAt + GRACE_MS);
  }

  /** Reads at once, because the question has changed. */
  async refresh() {
    const turn = ++this.turn;
    this.isReading = true;

    let waitMs = this.intervalMs;
    try {
      const draw = await this.read();
      if (turn !== this.turn) return;
      waitMs = Math.max(waitMs, draw() || 0);
      this.readAt = Date.now();
      this.failure = "";
    } catch (error) {
      if (turn !== this.turn) return;
      this.failure = reason(error);
    }

    this.isReading = false;
    // Sources that are due at the same moment wake the server's threads only once.
    this.dueAt = Math.round((Date.now() + waitMs) / this.intervalMs) * this.intervalMs;
    mark();
  }
}

function mark() {
  for (const id of new Set(sources.flatMap((source) => source.sections))) {
    const stale = sources.find((source) => source.sections.includes(id) && source.isStale);
    if (!document.getElementById(`${id}-age`)) byId(id).prepend(el("p", { id: `${id}-age`, class: "age" }));

    byId(id).classList.toggle("stale", Boolean(stale));
    render(`${id}-age`, stale && `not current${stale.readAt ? `, read at ${moment(stale.readAt)}` : ""}: ${stale.failure || "waiting for the server"}`);
  }
  document.dispatchEvent(new Event("marked"));
}

/** A page that is not visible asks nothing. */
function tick() {
  for (const source of sources) {
    if (!document.hidden && !source.isReading && Date.now() >= source.dueAt) source.refresh();
  }
  mark();
}

/** @param {string} [section] Without it, all sections are read. */
export function refreshAll(section) {
  for (const source of sources) if (!section || source.sections.includes(section)) source.refresh();
}

export function startRefreshing() {
  tick();
  setInterval(tick, 250);
  document.addEventListener("visibilitychange", tick);
}
