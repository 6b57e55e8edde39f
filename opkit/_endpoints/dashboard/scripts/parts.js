// Parts that several views have.

function panel(title, hint, ...content) {
  const id = `panel-${title.toLowerCase().replaceAll(" ", "-")}`;
  return h("section", { class: "panel", "data-key": id, "aria-labelledby": id },
    h("header", null, h("h2", { id }, title), hint && h("span", { class: "hint" }, hint)), ...content);
}

function tag(mood, text) {
  return h("span", { class: `tag ${mood}` }, text);
}

/** A table: `columns` are `[title, class]`, each row is `[key, ...cells]`. On small screens each row is a small list. */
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

/** When an object runs next, in a few words. */
function nextRun(row) {
  if (row.state === "running") return "runs now";
  if (row.state === "due") return "waits for its turn";
  if (row.due_in != null) return until(row);
  return leads() ? "when it changes" : "–";
}

// Seconds.
const LONG = 30;

/** Whether a run may hang: it is ten times as long as the slowest of its controller, and long by itself. */
function isStuck(row) {
  const others = known.overview?.controllers.find((one) => one.controller === row.controller);
  return row.state === "running" && since(row.since) > Math.max(LONG, 10 * (others?.p99 ?? Infinity));
}

/** Whether anything is worked on here: on standby, that nothing runs or fails says nothing. */
function leads() {
  return known.overview?.operator.phase !== "standby";
}

/** What is wrong with a stream, or nothing. */
function troubleOf(stream) {
  if (stream.problem) return `${stream.listed ? "" : "never listed; "}${stream.problem}`;
  if (!stream.listed) return "not listed yet";
  return stream.silent ? `silent for ${duration(stream.silent_for)}: changes may be missing` : null;
}
