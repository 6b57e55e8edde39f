// Route between views, draw the header and notices, and keep the data up to date.

const view = { page: overviewPage, given: {}, data: null, rejection: null, more: 0, pending: 0, end: () => {}, seen: 0, drawn: 0 };

// Responses can arrive out of order, so each request, event and change of view gets a number, and only a higher one is shown.
const sequence = { last: 0, shown: 0 };

/** Return the view for the URL fragment: `#/`, `#/objects?state=failing`, `#/object/webapps.example.com/default/shop`. */
function route() {
  const [path, query] = location.hash.replace(/^#\/?/, "").split("?");
  const [kind, ...parts] = path.split("/").map(plain);
  if (kind === "objects") return [objectsPage, Object.fromEntries(new URLSearchParams(query))];
  if (kind === "object" && parts.length === 3) {
    const [resource, namespace, name] = parts;
    return [objectPage, { resource, namespace: namespace === "-" ? null : namespace, name }];
  }
  return [overviewPage, {}];
}

/** Decode a URL segment. A hand-typed one with invalid escapes is returned unchanged. */
function plain(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function go() {
  view.end();
  [view.page, view.given] = route();
  view.more = 0;
  setContent(++sequence.last, null, null);
  // Move the focus now, so that a late response does not interrupt typing.
  document.getElementById("main").focus({ preventScroll: true });
  scrollTo(0, 0);
  refresh();
  view.end = follow(view.page.stream(view.given), take, refresh);
}

/** Fetch the current view's data. */
async function refresh() {
  const number = ++sequence.last;
  view.seen = Date.now();
  view.pending++;
  try {
    setContent(number, await view.page.load(view.given), null);
  } catch (error) {
    if (!(error instanceof RequestError)) throw error;
    // Keep the old data while the operator is unreachable; a notice marks it as stale.
    if (error.status) setContent(number, null, error);
  } finally {
    view.pending--;
  }
  draw();
}

/** Set the view's data and its rejection, unless it has newer ones. */
function setContent(number, data, rejection) {
  if (number < sequence.shown) return;
  sequence.shown = number;
  Object.assign(view, { data, rejection });
}

function take(name, event) {
  view.seen = Date.now();
  // An unknown object may have been created in the meantime.
  if (name === "decisions") setContent(++sequence.last, objectPage.take(event), null);
  else {
    takeOverview(event);
    // Do not pile up requests on a slow operator.
    if (!view.pending) return refresh();
  }
  draw();
}

function draw() {
  const { page, given, data, rejection } = view;
  view.drawn = Date.now();
  document.title = [page.title(given), known.overview?.operator.name ?? "opkit"].filter(Boolean).join(" – ");
  show(document.getElementById("top"), head());
  show(document.getElementById("notice"), notices());
  const main = document.getElementById("main");
  if ([401, 403, 429].includes(rejection?.status)) show(main, signIn(rejection));
  else if (rejection) show(main, h("p", { class: "quiet" }, rejection.message));
  else if (data) show(main, page.draw(data));
}

const PHASES = { ready: ["good", "Ready"], standby: ["none", "On standby"], stopping: ["warn", "Stopping"] };

function head() {
  const operator = known.overview?.operator;
  if (!operator) return h("a", { class: "name plain", href: "#/" }, "opkit");
  const [mood, phase] = PHASES[operator.phase] ?? ["warn", `Not ready: ${operator.phase}`];
  const find = (event) => {
    event.preventDefault();
    location.hash = `#/objects?${new URLSearchParams(new FormData(event.currentTarget))}`;
  };
  const link = (to, page, text) => h("a", { href: to, "aria-current": view.page === page && "page" }, text);
  return [
    h("a", { class: "name plain", href: "#/" }, operator.name),
    known.silentSince ? tag("bad", "Not responding") : tag(mood, phase),
    h("nav", null, link("#/", overviewPage, "Overview"), link("#/objects", objectsPage, "Objects")),
    h("span", { class: "quiet since" }, `${operator.files.join(" ")}, up ${duration(operator.uptime + since(operator.time))}, opkit ${operator.version}`),
    h("form", { role: "search", "aria-label": "Objects", onsubmit: find },
      h("input", { type: "search", name: "q", "aria-label": "Find an object", placeholder: "Find an object" })),
  ];
}

/** Return the warnings that are shown above every view. */
function notices() {
  const notice = (mood, ...text) => h("div", { class: mood }, ...text);
  const found = [];
  if (known.silentSince) {
    found.push(notice("bad", `Stale since ${new Date(known.silentSince).toLocaleTimeString()}: the operator is not responding. Retrying …`));
  }
  if (!known.overview) return found;
  const { operator, streams } = known.overview;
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

function sentence(text) {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

function signIn(rejection) {
  const send = async (event) => {
    event.preventDefault();
    const token = new FormData(event.currentTarget).get("token").trim();
    try {
      // Header values are bytes, so encode the token as UTF-8.
      await get("/sign-in", { Authorization: `Bearer ${String.fromCharCode(...new TextEncoder().encode(token))}` });
      return go();
    } catch (error) {
      view.rejection = new RequestError(401, error.message);
    }
    draw();
  };
  return h("form", { class: "panel sign-in", onsubmit: send },
    h("h1", null, "Sign in"),
    h("label", null, "Token", h("input", { name: "token", type: "password", autocomplete: "current-password", required: true })),
    h("p", { class: "hint", role: "alert" }, sentence(rejection.message)),
    h("button", null, "Sign in"));
}

addEventListener("hashchange", go);
document.querySelector(".skip").onclick = (event) => {
  event.preventDefault();
  document.getElementById("main").focus();
};
addEventListener("keydown", (event) => {
  if (event.key === "/" && !event.ctrlKey && !event.metaKey && !/INPUT|SELECT/.test(event.target.tagName)) {
    event.preventDefault();
    document.querySelector("#top input")?.focus();
  }
});
// Redraw relative times, and refetch after 10 quiet seconds, because a dead connection raises no error.
setInterval(() => {
  if (document.hidden) return;
  // Use the absolute difference, in case the clock was set back.
  if (Math.abs(Date.now() - view.seen) > 10_000) refresh();
  else if (known.overview && Math.abs(Date.now() - view.drawn) > 800) draw();
}, 1000);
go();
