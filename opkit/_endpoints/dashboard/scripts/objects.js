// Objects: a list that can be searched, by state and controller.

// Rows that are added at a time, and those of which a browser can still draw all each second.
const STEP = 100, MOST = 300;

const objectsPage = {
  title: () => "Objects",
  stream: () => "",

  async load(query) {
    const limit = Math.min(STEP + view.more, MOST);
    const [found] = await Promise.all([ask("objects", { ...query, limit }), ask("overview").then(takeOverview)]);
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
        : h("p", { class: "body quiet" }, "No object is like that. Only names are searched. ",
            h("a", { href: "#/objects" }, "Show all objects")),
      next && h("p", { class: "more" }, objects.length < MOST
        ? h("button", { onclick: showMore }, "Show more") : `These are the first ${MOST}: search for the others.`));
  },
};

function states(row) {
  return [row.failing && [tag("bad", "failing"), " "], row.terminating && [tag("warn", "being deleted"), " "],
    row.state === "running" ? tag("busy", "running") : tag("none", row.state ?? "at rest")];
}

function showMore() {
  view.more = view.data.objects.length;
  look();
}

const STATES = ["running", "due", "scheduled", "failing", "terminating"];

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
    query.way && h("span", { class: "hint" }, "Only those that fail in one way."));
}
