// The details of the selected znode, and the client that owns it.
import { get, isRefusal } from "./api.js";
import { addressOf, drawBranches, selection } from "./branches.js";
import { readable } from "./data.js";
import { el, note, pairs, render, warning } from "./dom.js";
import { bytes, count, moment } from "./format.js";
import { askAll, gapNotes, memberLink } from "./members.js";
import { Source } from "./refresh.js";

const PERMISSIONS = ["read", "write", "create", "delete", "admin"];
const NO_READ = "This identity has no READ permission on the znode.";

/** The response of `/api/node`, or its path and an error. @type {any} */
let node = null;
/** Where the owner was last looked for. @type {({session: string} & Awaited<ReturnType<typeof askAll>>) | null} */
let search = null;

/** @returns {string | undefined} */
const ownerSession = () => node?.owner ?? node?.holder?.owner ?? undefined;

/** @param {string} session */
function whereabouts(session) {
  if (search?.session !== session) return [note("Looking for its connection…")];

  const found = search.answers.flatMap(({ id, fields }) =>
    fields.connections.filter((/** @type {any} */ one) => one.session_id === session && !fields.hides_sessions).map((/** @type {any} */ one) =>
      el("p", {}, "Connected from ", el("span", { class: "mono" }, one.remote_socket_address.replace(/^\//, "")), " to ", memberLink(id), ` since ${moment(one.established)}.`)));
  if (found.length) return found;

  const hiding = search.answers.filter(({ fields }) => fields.hides_sessions).map(({ id }) => ({ id, why: "it shows session ids only to administrators" }));
  const gaps = [...search.gaps, ...hiding];
  return [note(gaps.length ? "It is not connected to the members that have answered." : "It is not connected, and expires unless its client returns."), gapNotes(gaps)];
}

function owner() {
  const { kind, holder } = node;
  if (kind !== "ephemeral" && !holder) return null;

  const session = ownerSession();
  return el("div", { id: "owner", "data-key": "owner" },
    el("h3", {}, ...(holder ? ["Owner of the first ephemeral child, ", el("a", { href: addressOf(holder.path) }, holder.path)] : ["Owner"])),
    ...(session ? [el("p", {}, "Session ", el("span", { class: "mono" }, session)), ...whereabouts(session)] : [note("To see the owner, authenticate as an administrator.")]));
}

function data() {
  if (!node.readable) return [warning(NO_READ)];
  if (node.data === null) return [note("null")];
  if (node.stat.data_length === 0) return [note("empty")];
  return [el("pre", {}, readable(node.data, node.data_truncated)), node.data_truncated && note(`truncated; the znode holds ${bytes(node.stat.data_length)}`)];
}

function draw() {
  const { path, stat, error } = node;
  const title = el("div", { class: "path mono", "data-key": "path" }, el("a", { href: addressOf(path), title: "Link to this znode" }, path));
  if (!stat) return render("node", title, warning(error ?? NO_READ));

  const acl = node.acl.map((/** @type {{scheme: string, id: string, perms: number}} */ { scheme, id, perms }) =>
    el("p", { class: "acl" }, el("span", { class: "mono" }, `${scheme}:${id}`), " ", el("span", {}, PERMISSIONS.filter((_, bit) => perms & (1 << bit)).join(", ") || "none")));
  render("node", title,
    pairs([
      ["type", node.kind], ["children", count(stat.num_children)], ["data", bytes(stat.data_length)], ["version", String(stat.version)],
      ["created", `${moment(stat.ctime)} · ${stat.czxid}`], ["modified", `${moment(stat.mtime)} · ${stat.mzxid}`],
      ["children changed", `${count(stat.cversion)} · ${stat.pzxid}`], ["ACL version", String(stat.aversion)],
    ], "figures stat"),
    owner(),
    el("div", { "data-key": "data" }, el("h3", {}, "Data"), ...data()),
    el("div", { "data-key": "acl" }, el("h3", {}, "ACL"), ...acl));
}

const ownerSource = new Source(["tree"], 5000, async () => {
  const session = ownerSession();
  const result = session ? { session, ...(await askAll("connections", { filter: session })) } : null;
  return () => {
    search = result;
    if (node) draw();
  };
});

const source = new Source(["tree"], 2500, async () => {
  const { path } = selection;
  const answer = await get("node", { path }).catch((error) => {
    if (!isRefusal(error)) throw error;
    return { path, error: error.message };
  });

  return () => {
    const before = ownerSession();
    node = answer;
    selection.exists = !answer.error;
    draw();
    drawBranches();
    if (ownerSession() !== before) ownerSource.refresh();
  };
});

/** Shows the selected znode, and nothing of what was shown before. */
export function showZnode() {
  node = search = null;
  selection.exists = false;
  render("node");
  return source.refresh();
}
