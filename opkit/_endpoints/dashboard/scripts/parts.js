// Build the components that several views share.

function panel(title, hint, ...content) {
  const id = `panel-${title.toLowerCase().replaceAll(" ", "-")}`;
  return h("section", { class: "panel", "data-key": id, "aria-labelledby": id },
    h("header", null, h("h2", { id }, title), hint && h("span", { class: "hint" }, hint)), ...content);
}

function tag(mood, text) {
  return h("span", { class: `tag ${mood}` }, text);
}

/** Build a table: `columns` are `[title, class]`, each row is `[key, ...cells]`. On small screens each row is a small list. */
function table(columns, rows) {
  const cells = (row) => row.slice(1).map((cell, place) =>
    h("td", { class: columns[place][1], "data-label": columns[place][0] }, h("div", null, cell)));
  return h("table", null,
    h("thead", null, h("tr", null, columns.map(([title, style]) => h("th", { class: style, scope: "col" }, title)))),
    h("tbody", null, rows.map((row) => h("tr", { "data-key": row[0] }, cells(row)))));
}

function nameOf(row) {
  return row.namespace ? `${row.namespace}/${row.name}` : row.name;
}

function objectLink(row) {
  return h("a", { href: `#/object/${objectPath(row)}` }, nameOf(row));
}

function objectsLink(text, query) {
  return h("a", { href: `#/objects?${new URLSearchParams(query)}` }, text);
}

/** Describe a `Ready` condition that is False. Its reason and its message may be empty. */
function notReady({ reason, message }) {
  if (!reason) return message || "No reason is given.";
  return [h("span", { class: "strong" }, reason), message && `: ${message}`];
}

/** Describe when an object runs next. */
function nextRun(row) {
  if (row.state === "running") return "running";
  if (row.paused) return "after the pause";
  if (row.state === "due") return "queued";
  if (row.due_in != null) return until(row);
  return leads() ? "on change" : "–";
}

// The seconds after which a run can count as stuck.
const LONG = 30;

/** Return whether a run exceeds both LONG and ten times its controller's 99th percentile. */
function isStuck(row) {
  const others = known.overview.controllers.find((one) => one.controller === row.controller);
  return row.state === "running" && since(row.since) > Math.max(LONG, 10 * (others?.p99 ?? Infinity));
}

/** Return whether this replica reconciles. A standby has no runs or failures to show. */
function leads() {
  return known.overview.operator.phase !== "standby";
}

/** Return a watch's problem, or null. */
function troubleOf(stream) {
  if (stream.problem) return `${stream.listed ? "" : "never synced; "}${stream.problem}`;
  if (!stream.listed) return "not synced yet";
  return stream.silent ? `no event or bookmark for ${duration(stream.silent_for)}` : null;
}
