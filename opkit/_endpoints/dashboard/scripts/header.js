// Draw the header and the notices above every view.

const PHASES = { ready: ["good", "Ready"], standby: ["none", "On standby"], stopping: ["warn", "Stopping"] };

function head() {
  const operator = known.overview?.operator;
  if (!operator) return h("a", { class: "name plain", href: "#/" }, "opkit");
  const find = (event) => {
    event.preventDefault();
    filterBy({ q: new FormData(event.currentTarget).get("q") });
  };
  const link = (to, page, text) => h("a", { href: to, "aria-current": view.page === page && "page" }, text);
  const facts = [operator.files.join(" "), !view.outage && `up ${duration(operator.uptime)}`, `opkit ${operator.version}`];
  return [
    h("a", { class: "name plain", href: "#/" }, operator.name),
    phaseTag(operator),
    h("nav", null, link("#/", overviewPage, "Overview"), link("#/objects", objectsPage, "Objects")),
    h("span", { class: "quiet since" }, facts.filter(Boolean).join(", ")),
    h("form", { role: "search", "aria-label": "Objects", onsubmit: find },
      h("input", { type: "search", name: "q", "aria-label": "Find an object", placeholder: "Find an object" })),
  ];
}

function phaseTag(operator) {
  if (view.outage) return tag("bad", "Not responding");
  if (operator.is_outdated) return tag("warn", "Previous version");
  return tag(...(PHASES[operator.phase] ?? ["warn", `Not ready: ${operator.phase}`]));
}

function notices() {
  if (!known.overview) return [];
  const notice = (mood, ...text) => h("div", { class: mood }, ...text);
  const { operator, streams } = known.overview;
  if (view.outage) return notice("bad", "Stale since ", clockTime(operator.time), `: ${view.outage.message}. Retrying …`);
  const found = [];
  if (operator.is_outdated) {
    found.push(notice("warn", "The changed code has failed to start, so the previous version is running; see the log."));
  }
  if (operator.phase !== "ready") found.push(notice(operator.ready ? "none" : "warn", sentence(operator.reason)));
  if (operator.ready && operator.leadership.slots === 0) {
    found.push(notice("none", "This replica has no shards yet; they are being assigned."));
  }
  if (operator.lag >= 0.5) {
    found.push(notice("warn", `The event loop lags by ${duration(operator.lag)}; see the log for the code that blocks it.`));
  }
  const broken = streams.filter(troubleOf);
  if (operator.ready && broken.length) {
    const names = broken.slice(0, 3).map((one) => one.stream).join(", ") + (broken.length > 3 ? " and others" : "");
    found.push(notice("bad", `Missing changes to ${names}: ${troubleOf(broken[0]).split(" (")[0]}.`));
  }
  return found;
}
