// List objects, filtered by name, state and controller.

// The rows added per click, and the most rows that a browser can redraw every second.
const STEP = 100, MOST = 300;

const objectsPage = {
  title: () => "Objects",
  stream: () => "",

  async load(query) {
    const limit = Math.min(STEP + view.more, MOST);
    const [found] = await Promise.all([api("objects", { ...query, limit }), api("overview").then(takeOverview)]);
    return { query, objects: rows(found.objects), next: found.next };
  },

  draw({ query, objects, next }) {
    const columns = [["Object"], ["Controller"], ["State", "short"], ["Next run", "short"], ["Last run", "short"], ["Message"]];
    return h("section", { class: "panel" },
      h("header", null, h("h1", null, "Objects")), filters(query),
      objects.length
        ? table(columns, objects.map((row) => [`${row.controller} ${row.uid}`, objectLink(row), row.controller, states(row),
            nextRun(row), row.state === "running" || !row.since ? "–" : ago(row.since),
            row.message && h("span", { class: "message" }, row.message)]))
        : h("p", { class: "body quiet" }, "No objects match. Only names are searched. ",
            h("a", { href: "#/objects" }, "Show all objects")),
      next && h("p", { class: "more" }, objects.length < MOST
        ? h("button", { onclick: showMore }, "Show more") : `Showing the first ${MOST}; use the filters to find others.`));
  },
};

function states(row) {
  return [row.failing && [tag("bad", "failing"), " "], row.terminating && [tag("warn", "being deleted"), " "],
    row.state === "running" ? tag("busy", "running") : tag("none", row.paused ? "paused" : row.state ?? "idle")];
}

function showMore() {
  view.more = view.data.objects.length;
  refresh();
}

const STATES = ["running", "due", "scheduled", "failing", "terminating", "paused"];

function filters(query) {
  const choose = (event) => {
    event.preventDefault();
    const given = [...new FormData(event.currentTarget.form ?? event.currentTarget)].filter(([, value]) => value);
    location.hash = `#/objects?${new URLSearchParams(given)}`;
  };
  const select = (label, name, all, choices) => h("label", null, label, h("select", { name, onchange: choose },
    h("option", { value: "" }, all), choices.map((one) => h("option", { selected: one === query[name] }, one))));
  return h("form", { class: "filters", role: "search", onsubmit: choose },
    h("label", null, "Namespace or name", h("input", { name: "q", type: "search", value: query.q ?? "" })),
    select("State", "state", "any", STATES),
    select("Controller", "controller", "all", known.overview.controllers.map((one) => one.controller)),
    h("button", null, "Find"),
    query.way && h("span", { class: "hint" }, "Filtered by error."));
}
