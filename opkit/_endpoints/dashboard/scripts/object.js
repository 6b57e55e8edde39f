// Show one object's state in each controller, and its decisions, newest first.

const objectPage = {
  title: (place) => `${place.name} – ${place.resource}`,
  load: (place) => api(`objects/${objectPath(place)}`),

  draw(found) {
    const story = [...found.told].reverse();
    return [
      h("h1", null, found.namespace ? `${found.namespace}/${found.name}` : found.name),
      h("p", { class: "facts" }, facts(found).map((fact) => h("span", null, fact))),
      panel("Now", null, waitingFor(found), standing(found),
        found.undeclared_finalizers.map((one) => h("p", { class: "now warn" }, one.message))),
      panel("History", story.length > 0 && "Newest first.",
        story.length
          ? h("ol", { class: "story" }, story.map((line) => h("li", { class: line.tone },
              h("div", null, ago(line.at), " ", h("span", { class: "hint" }, clockTime(line.at))),
              h("span", null, line.text, line.until && [" ", clockTime(line.until)]))))
          : h("p", { class: "body quiet" }, "No events have been recorded for this object.")),
    ];
  },
};

function facts(found) {
  return [
    found.resource,
    found.created && ["created ", ago(found.created)],
    found.generation != null && `generation ${found.generation}`,
    found.owners.length > 0 && `owned by ${found.owners.join(", ")}`,
    found.finalizers.length > 0 && `finalizers: ${found.finalizers.join(", ")}`,
    found.deleted && ["being deleted since ", ago(found.deleted)],
  ].filter(Boolean);
}

/** Return why the object is not ready, and what its deletion waits for. */
function waitingFor(found) {
  const deletions = new Set(found.controllers.map((row) => row.deletion).filter(Boolean));
  return [
    found.not_ready && h("p", { class: "now" }, tag("warn", "not ready"), " ", notReady(found.not_ready)),
    [...deletions].map((cause) => h("p", { class: "now" }, tag("warn", "being deleted"), " ", cause)),
  ];
}

function standing(found) {
  if (found.gone) return h("p", { class: "now" }, "The object was deleted.");
  if (found.elsewhere) return h("p", { class: "now" }, `Assigned to replica ${found.elsewhere}; see that replica for details.`);
  if (found.elsewhere === "") return h("p", { class: "now" }, "Not assigned to any replica.");
  return found.controllers.map((row) => h("div", { class: "now", "data-key": `${row.controller} ${row.handler}` },
    h("h3", null, row.controller, row.handler && ` (${row.handler})`, " ", row.failing && tag("bad", "failing"), row.throttled && tag("warn", "throttled"),
      row.paused && tag("none", "paused"), !row.handler && isStuck(row) && tag("warn", "much longer than usual")),
    h("p", null, now(row, found)),
    row.failing && h("p", null, "The last run failed: ", h("span", { class: "message" }, row.message))));
}

function now(row, found) {
  const because = row.because && `, because ${row.because}`, attempt = row.attempt > 1 && ` (attempt ${row.attempt})`;
  if (row.state === "running") return ["Running for ", timed(row.since, duration(since(row.since))), attempt, because, "."];
  if (row.paused) return `Paused, because when= (${row.paused_by}) is false.`;
  if (row.throttled) return ["Throttled by an external service.", row.due_in != null && [" Next run ", h("b", null, until(row)), "."]];
  if (row.state === "due") return ["Queued, waiting for other runs to finish", attempt, because, "."];
  if (row.state === "scheduled") return ["Next run ", h("b", null, until(row)), attempt, because, "."];
  if ("handler" in row) return row.handler ? "Will not be retried." : "No handler is running or waiting for a retry.";
  if (found.shared_queue) return "This controller uses a shared queue; run opkit queue to see its next run.";
  return "Idle until the object changes.";
}
