// Show the overview: controllers, objects that wait or fail, active reconciles, watches and replicas.

// The rows that are requested for a panel of waiting objects.
const SHOWN_WAITING = 10;

const overviewPage = {
  title: () => "",

  async load() {
    const list = (state, limit) => api("objects", { state, limit }).then((found) => found.objects);
    const [running, waiting, terminating, { failures }] = await Promise.all([
      list("running", 50), list("not-ready", SHOWN_WAITING), list("terminating", SHOWN_WAITING), api("failures"),
    ]);
    return { running, waiting, terminating, failures };
  },

  draw({ running, waiting, terminating, failures }) {
    const { controllers, totals, streams, polls, tasks = [], operator } = known.overview;
    return [
      h("h1", { class: "unseen" }, "Overview"), controllersPanel(controllers),
      h("div", { class: "columns", "data-key": "columns" },
        h("div", null,
          failingPanel(failures, totals.failing),
          waitingPanel("Being deleted", "terminating", terminating, totals.terminating, (row) => row.deletion),
          finalizersPanel(known.overview.undeclared_finalizers), runningPanel(running, controllers)),
        h("div", null,
          waitingPanel("Not ready", "not-ready", waiting, totals.not_ready, (row) => notReady(row.not_ready)),
          tasksPanel(tasks), watchedPanel(streams, polls), replicasPanel(operator))),
    ];
  },
};

function controllersPanel(controllers) {
  const columns = [["Controller"], ["Objects", "number"], ["Running", "number"], ["Due", "number"], ["Scheduled", "number"],
    ["Not ready", "number"], ["Failing", "number"], ["Runs per minute", "number"], ["Last 5 minutes", "short"], ["Duration", "number"]];
  const cells = (one) => {
    const link = (state, number) => (number ? objectsLink(number.toLocaleString("en"), { controller: one.controller, state }) : "0");
    if (!one.served) {
      return [one.controller, h("span", { class: "warn" }, `${one.resource} is not served`), columns.slice(2).map(() => "–")].flat();
    }
    return [
      h("span", { class: "strong" }, one.controller), link("", one.objects), [link("running", one.running), one.limit != null && ` of ${one.limit}`],
      link("due", one.due), link("scheduled", one.scheduled),
      one.not_ready ? h("span", { class: "warn" }, link("not-ready", one.not_ready)) : "0",
      one.failing ? h("span", { class: "bad" }, link("failing", one.failing)) : "0",
      h("span", { title: "on average over the last 5 minutes" }, rate(one.runs_per_minute)), bars(one.history),
      one.p50 == null ? "–" : h("span", { title: `99th percentile: ${duration(one.p99)}` }, duration(one.p50)),
    ];
  };
  return panel("Controllers", "Objects that are not ready or failing are also counted in the other columns.",
    table(columns, controllers.map((one) => [one.controller, ...cells(one)])),
    controllers.filter((one) => one.throttled).map(throttling));
}

function throttling(one) {
  const objects = objectsLink(count(one.throttled, "object"), { controller: one.controller, state: "throttled" });
  return h("p", { class: "now" }, tag("warn", "throttled"), ` ${one.controller} is throttled by an external service: `,
    objects, one.throttled === 1 ? " has waited for " : " have waited for up to ", duration(one.throttled_for), ".");
}

/** List the first objects in a state, each once, with the cause that `describe` returns. */
function waitingPanel(title, state, rows, total, describe) {
  const objects = [...new Map(rows.map((row) => [row.uid, row])).values()];
  // The total is from another response, and may be a moment older.
  const more = total - objects.length;
  return objects.length > 0 && panel(title, `${count(Math.max(total, objects.length), "object")}.`,
    objects.map((row) => h("div", { class: "now", "data-key": row.uid },
      objectLink(row), " ", h("span", { class: "hint" }, row.resource), h("p", null, describe(row)))),
    more > 0 && h("p", { class: "more" }, objectsLink(`and ${more.toLocaleString("en")} more`, { state })));
}

function bars(history) {
  const most = Math.max(...history, 1), shown = history.slice(-30), left = 30 - shown.length;
  return h("svg", { class: "bars", viewBox: "0 0 120 20", role: "img", "aria-label": spoken(history) }, shown.map((runs, place) => {
    const height = runs ? Math.max(2, (20 * runs) / most) : 0.5;
    return h("rect", { x: 4 * (left + place), y: 20 - height, width: 3, height });
  }));
}

function spoken(history) {
  return `${count(history.reduce((sum, runs) => sum + runs, 0), "run")}, at most ${Math.max(...history, 0)} in 10 seconds`;
}

function runningPanel(running, controllers) {
  const others = Object.fromEntries(controllers.map((one) => [one.controller, one]));
  const longest = [...running].sort((one, other) => Date.parse(one.since) - Date.parse(other.since));
  const content = longest.length
    ? table([["For", "short"], ["Object", "wide"], ["Median", "short"], ["Because"]], longest.map((one) => [
        `${one.controller} ${one.uid}`, h("span", { class: "strong" }, timed(one.since, duration(since(one.since)))),
        [objectLink(one), one.attempt > 1 && h("span", { class: "hint" }, ` attempt ${one.attempt}`),
          isStuck(one) && [" ", tag("warn", "much longer than usual")]],
        others[one.controller]?.p50 == null ? "–" : duration(others[one.controller].p50), one.because,
      ]))
    : h("p", { class: "body quiet" }, "No reconcile is running.");
  return panel("Running now", longest.length > 1 && "Longest first.", content);
}

// The API returns at most this many failure groups, the largest ones.
const WAYS = 50;

function failingPanel(ways, failing) {
  return panel("Failing", failing > 0 && `${count(failing, "object")}, grouped by controller and error.`,
    ways.length ? ways.map(way) : h("p", { class: "body quiet" }, leads() ? "No objects are failing." : "This replica is on standby; see the leader for failures."),
    ways.length >= WAYS && h("p", { class: "more" }, objectsLink("Show all failing objects", { state: "failing" })));
}

function way(one) {
  const more = one.count - one.objects.length;
  return h("div", { class: "way", "data-key": `${one.controller} ${one.id}` },
    h("h3", null, one.controller, " ", h("span", { class: "hint" }, count(one.count, "object"), one.varies && " with similar errors")),
    !one.varies && h("div", { class: "message" }, one.message),
    h("ul", null, one.objects.map((row) => h("li", { "data-key": row.uid },
      objectLink(row), h("span", { class: "hint" }, count(Math.max((row.attempt ?? 2) - 1, 1), "attempt")),
      h("span", { class: "hint" }, row.state !== "running" && "next run ", nextRun(row)),
      one.varies && h("div", { class: "message" }, row.message)))),
    more > 0 && h("div", null, objectsLink(`and ${more.toLocaleString("en")} more`,
      { controller: one.controller, state: "failing", way: one.id })));
}

function finalizersPanel(undeclared) {
  return undeclared.length > 0 && panel("Undeclared finalizers", null, undeclared.map((one) =>
    h("div", { class: "now", "data-key": `${one.resource} ${one.finalizer}` },
      h("h3", null, one.finalizer, " ", one.terminating > 0 && tag("warn", `${one.terminating} being deleted`)),
      h("p", null, `On ${count(one.objects, "object")} of ${one.resource}. ${one.message}`))));
}

const TASK_TONES = { running: "good", done: "good", waiting: "none", stopping: "warn", failing: "bad" };

function tasksPanel(tasks) {
  return tasks.length > 0 && panel("Tasks", null, table([["Task"], ["State", "wide"], ["Failures", "number"]], tasks.map((one) =>
    [one.task, one.task, [tag(TASK_TONES[one.state], one.state), " ", h("span", { class: "hint" }, one.message)], String(one.failures)])));
}

const SHOWN_STREAMS = 20;

function watchedPanel(streams, polls) {
  const found = [
    ...streams.map((one) => [one.stream, troubleOf(one)]),
    ...Object.entries(polls).map(([name, state]) => [`poll ${name}`, state === "ok" ? null : state]),
  ];
  const broken = found.filter(([, trouble]) => trouble), well = found.filter(([, trouble]) => !trouble);
  const shown = [...broken, ...well].slice(0, Math.max(SHOWN_STREAMS, broken.length));
  return panel("Watches", broken.length ? `${broken.length} of ${found.length} failing.` : found.length > 0 && "All healthy.",
    found.length
      ? table([["Watch"], ["State", "wide"]], shown.map(([name, trouble]) =>
          [name, name, trouble ? [tag("bad", "failing"), " ", h("span", { class: "hint" }, trouble)] : tag("good", "healthy")]))
      : h("p", { class: "body quiet" }, "Nothing is watched."),
    found.length > shown.length && h("p", { class: "more quiet" }, `and ${found.length - shown.length} more, all healthy`));
}

function replicasPanel(operator) {
  const { mode, state, holder, identity, slots, divided, members, taking } = operator.leadership;
  if (mode === "none" && !operator.processes) return null;
  const facts = [
    mode !== "none" && ["This replica", [tag(state === "leading" ? "good" : state === "standby" ? "none" : "warn", state), " ", identity]],
    holder && holder !== identity && ["Leader", holder],
    slots != null && ["Shards", `${slots} of ${divided}${taking ? `, taking over ${taking} more` : ""}`],
    members?.length > 0 && ["Replicas", members.join(", ")],
    ...(operator.processes ?? []).map((one) => [`Process ${one.process}`, one.silence ?? `${one.phase}, pid ${one.pid}`]),
  ].filter(Boolean);
  return panel("Replicas", null, table([["Item"], ["State", "wide"]], facts.map(([name, value]) => [name, name, value])));
}
