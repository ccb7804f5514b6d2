// The open branches of the tree browser: reads their children, and draws them.
import { get, isRefusal } from "./api.js";
import { action, el, render } from "./dom.js";
import { count, moment } from "./format.js";
import { Source } from "./refresh.js";

const FIRST_PAGE = 200;
const NEXT_PAGE = 1000;
/** A listing that costs the server more is repeated only if the children have changed. */
const CHEAP_MS = 1;
/** The pause after such a listing is this many times as long as the listing. */
const PAUSE_FACTOR = 400;

/**
 * @typedef {object} Listing
 * @property {[string, boolean][]} children each name, and whether it is known to be a leaf
 * @property {number} more @property {number} total @property {number} costMs @property {number} listedAt
 * @property {number} readAt when it was last known to be current
 * @property {string} pzxid @property {string} [error] @property {boolean} [isBehind]
 */
/** @typedef {{limit: number, filter: string, listing?: Listing, isOutdated?: boolean}} Branch */

/** By path. @type {Map<string, Branch>} */
const branches = new Map();

export const selection = {
  path: "/",
  exists: false,
  /** @type {(path: string) => void} */
  choose: () => {},
};

/** @param {string} path */
export const addressOf = (path) => `?path=${encodeURIComponent(path).replaceAll("%2F", "/")}#tree`;

/** @param {string} path @param {string} name */
const join = (path, name) => (path === "/" ? `/${name}` : `${path}/${name}`);

/** @param {string} path @param {Branch} branch @returns {Promise<Listing>} */
async function list(path, { limit, filter, listing: before, isOutdated }) {
  if (before && !isOutdated && before.costMs > CHEAP_MS) {
    const { readable, stat } = await get("node", { path });
    if (readable && stat.pzxid === before.pzxid) return { ...before, readAt: Date.now() };
    if (readable && Date.now() < before.listedAt + before.costMs * PAUSE_FACTOR) return { ...before, isBehind: true };
  }

  /** @type {Listing} */
  const listing = { children: [], more: 1, total: 0, costMs: 0, pzxid: "", listedAt: Date.now(), readAt: Date.now() };
  while (listing.more > 0 && listing.children.length < limit) {
    const page = await get("node", { path, filter, after: listing.children.at(-1)?.[0] ?? "", limit: limit - listing.children.length });
    if (!page.children) return { ...listing, children: [], more: 0, costMs: 0, error: "no READ permission" };

    listing.children.push(...page.children.map((/** @type {string} */ name, /** @type {number} */ at) => [name, page.leaves[at]]));
    listing.pzxid ||= page.stat.pzxid;
    Object.assign(listing, { more: page.more, total: page.children_total, costMs: listing.costMs + page.cost_ms });
  }
  return listing;
}

/** @param {unknown} error @returns {Listing} */
function refused(error) {
  if (!isRefusal(error)) throw error;
  return { children: [], more: 0, total: 0, costMs: 0, pzxid: "", listedAt: 0, readAt: 0, error: error.message };
}

const source = new Source(["tree"], 2500, async () => {
  const open = [...branches];
  const listings = await Promise.all(open.map(([path, branch]) => list(path, branch).catch(refused)));

  return () => {
    open.forEach(([, branch], at) => Object.assign(branch, { listing: listings[at], isOutdated: false }));
    drawBranches();
    return open.reduce((ms, [, { listing }]) => ms + Math.min(listing?.costMs ?? 0, CHEAP_MS) * PAUSE_FACTOR, 0);
  };
});

/** @param {Branch} branch @param {Partial<Branch>} change */
function ask(branch, change) {
  Object.assign(branch, change, { isOutdated: true });
  source.refresh();
}

/** @param {string} path @param {boolean} wanted */
function toggle(path, wanted) {
  if (wanted) return openBranches([path]);

  for (const other of branches.keys()) if (other === path || other.startsWith(join(path, ""))) branches.delete(other);
  drawBranches();
}

/** Spaces at the ends and repeated ones would not be seen. @param {string} name */
const withSpaces = (name) => name.split(/(^ +| +$| {2,})/).map((part, at) => (at % 2 ? el("span", { class: "space" }, part) : part));

/** @param {string} path @param {string} name @param {boolean} isLeaf @returns {HTMLElement} */
function twig(path, name, isLeaf) {
  const branch = branches.get(path);
  const hasChildren = branch?.listing && !branch.listing.error ? branch.listing.total > 0 : !isLeaf;

  const onclick = (/** @type {MouseEvent} */ event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    if (event.target instanceof HTMLElement && event.target.tagName === "U" && hasChildren) toggle(path, !branch);
    else selection.choose(path);
  };
  const onkeydown = (/** @type {KeyboardEvent} */ { key, altKey }) => {
    if (!altKey && (key === "ArrowRight" || key === "ArrowLeft")) toggle(path, key === "ArrowRight");
  };
  const state = { "aria-selected": String(path === selection.path), "aria-expanded": hasChildren ? String(Boolean(branch)) : null };

  return el("li", { "data-key": path, role: "none" },
    el("a", { class: "twig", role: "treeitem", href: addressOf(path), "data-path": path, ...state, onclick, onkeydown },
      el("u", {}, !hasChildren ? "·" : branch ? "▾" : "▸"), el("span", { class: "mono" }, ...withSpaces(name))),
    branch?.listing && children(path, branch, branch.listing));
}

/** @param {string} path @param {Branch} branch @param {Listing} listing */
function children(path, branch, { children: listed, more, total, error, isBehind, readAt }) {
  /** @param {string} key @param {import("./dom.js").Child[]} content */
  const line = (key, ...content) => el("li", { class: `line ${key}`, "data-key": key }, ...content);
  const oninput = (/** @type {{target: HTMLInputElement}} */ { target }) => ask(branch, { filter: target.value, limit: FIRST_PAGE });
  const filter = el("input", { type: "search", value: branch.filter, placeholder: `filter ${count(total)} children`, "aria-label": `Filter the children of ${path}`, oninput });
  const showMore = () => ask(branch, { limit: branch.limit + NEXT_PAGE });

  // The way to the selected znode is shown even if it is on a later page.
  const next = selection.exists && more > 0 && selection.path.startsWith(join(path, "")) && selection.path.slice(join(path, "").length).split("/")[0];
  const isPinned = next && !branch.filter && listed.every(([name]) => name !== next);

  const group = el("ul", { role: "group" },
    error && line("denied", error),
    (total > FIRST_PAGE || branch.filter) && line("filter", filter),
    isBehind && line("behind", `changed since ${moment(readAt)} `, action("refresh", () => ask(branch, {}))));
  for (const [name, isLeaf] of listed) group.append(twig(join(path, name), name, isLeaf));
  if (more) group.append(line("rest", el("button", { type: "button", class: "link more", onclick: showMore }, `${count(more)} more`)));
  if (isPinned) group.append(twig(join(path, next), next, false));
  if (branch.filter && !listed.length && !error) group.append(line("none", "no child matches"));
  return group;
}

let drawn = "";

/** A long list takes a while to draw, so nothing is done if nothing has changed. */
export function drawBranches() {
  const shown = [...branches].map(([path, { listing: one }]) => [path, one?.children, one?.more, one?.total, one?.error, one?.isBehind]);
  const state = JSON.stringify([selection, shown]);
  if (state !== drawn) render("branches", twig("/", "/", false));
  drawn = state;
}

/** @param {string[]} paths */
export function openBranches(paths) {
  for (const path of paths) if (!branches.has(path)) branches.set(path, { limit: FIRST_PAGE, filter: "" });
  drawBranches();
  return source.refresh();
}

/** What was read may not be shown to the next identity. */
export function forgetListings() {
  for (const branch of branches.values()) delete branch.listing;
  drawBranches();
}
