// List objects, filtered by name, namespace, state and controller.

// The rows added per click, and the most rows that the status API returns at once.
const STEP = 100, MOST = 1000;

const objectsPage = {
  title: () => "Objects",

  load(query) {
    return api("objects", { ...query, limit: history.state?.limit ?? STEP, total: 1 });
  },

  controls(query) {
    return h("section", { class: "panel", "data-key": "filters" }, h("header", null, h("h1", null, "Objects")), filters(query));
  },

  draw({ objects, next, total }) {
    const columns = [["Object"], ["Controller"], ["State"], ["Next run", "short"], ["Last run", "short"], ["Message", "wide"]];
    const cells = (row) => [`${row.controller} ${row.uid}`, objectLink(row), row.controller, states(row), nextRun(row),
      row.state === "running" || !row.since ? "–" : ago(row.since), messages(row)];
    return h("section", { class: "panel", "data-key": "objects" },
      h("header", null, h("h2", { "aria-live": "polite" }, count(total, "object"))),
      objects.length
        ? table(columns, objects.map(cells))
        : h("p", { class: "body quiet" }, "No objects match. Only names are searched. ",
            h("a", { href: "#/objects" }, "Show all objects")),
      next && h("p", { class: "more" }, objects.length < MOST
        ? h("button", { onclick: showMore }, "Show more")
        : `Showing the first ${count(MOST, "row")}; use the filters to find others.`));
  },
};

function states(row) {
  const tags = [
    row.not_ready && tag("warn", "not ready"),
    row.failing && tag("bad", "failing"),
    row.terminating && tag("warn", "being deleted"),
    row.throttled && tag("warn", "throttled"),
    row.state === "running" ? tag("busy", "running") : tag("none", row.paused ? "paused" : row.state ?? "idle"),
  ];
  return tags.filter(Boolean).map((one) => [one, " "]);
}

function messages(row) {
  return [
    row.not_ready && h("div", null, notReady(row.not_ready)),
    row.deletion && h("div", null, row.deletion),
    row.message && h("div", { class: "message" }, row.message),
  ];
}

function showMore() {
  const shown = view.data.objects.length;
  remember({ limit: Math.min(shown + STEP, MOST) });
  // The button disappears with the last rows, and the focus must not return to the top of the page.
  view.onLoad = () => {
    if (document.activeElement === document.body) document.querySelectorAll("tbody tr a")[shown]?.focus();
  };
  refresh();
}

/** Open the list with these filters. If it is open already, its other filters stay. */
function filterBy(changes) {
  const query = { ...(view.page === objectsPage ? view.given : {}), ...changes };
  location.hash = `#/objects?${new URLSearchParams(Object.entries(query).filter(([, value]) => value))}`;
}

const STATES = ["not-ready", "failing", "terminating", "throttled", "paused", "running", "due", "scheduled"];
const STATE_LABELS = { "not-ready": "not ready", terminating: "being deleted" };

function filters(query) {
  const choose = (event) => {
    event.preventDefault();
    filterBy(Object.fromEntries(new FormData(event.currentTarget.form ?? event.currentTarget)));
  };
  const select = (label, name, all, choices, labels = {}) => h("label", null, label,
    h("select", { name, onchange: choose }, h("option", { value: "", "data-key": "*" }, all),
      // The chosen value may not be known yet, or no longer.
      [...new Set([...choices, query[name]])].filter(Boolean).map((value) =>
        h("option", { value, "data-key": value, selected: value === query[name] }, labels[value] ?? value))));
  return h("form", { class: "filters", role: "search", "aria-label": "Filters", onsubmit: choose },
    h("label", null, "Name", h("input", { name: "q", type: "search", value: query.q ?? "" })),
    h("label", null, "Namespace", h("input", { name: "namespace", list: "namespaces", value: query.namespace ?? "", onchange: choose })),
    h("datalist", { id: "namespaces" }, view.data?.namespaces.map((value) => h("option", { value }))),
    select("State", "state", "any", STATES, STATE_LABELS),
    select("Controller", "controller", "all", known.overview?.controllers.map((one) => one.controller) ?? []),
    h("button", null, "Find"),
    query.way && h("button", { type: "button", onclick: () => filterBy({ way: "" }) }, "Remove the filter by error"));
}
