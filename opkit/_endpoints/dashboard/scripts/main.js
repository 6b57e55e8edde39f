// The page: which view is shown, what stands above it, and how it stays up to date.

const view = { page: overviewPage, given: {}, data: null, refused: null, more: 0, asking: 0, end: () => {}, seen: 0, drawn: 0 };

/** The view that the address names: `#/`, `#/objects?state=failing`, `#/object/webapps.example.com/default/shop`. */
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

/** A part of the address without its escapes, or as it is: people type addresses, too. */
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
  Object.assign(view, { data: null, refused: null, more: 0 });
  // At once: whoever types already when the answer comes keeps the focus.
  document.getElementById("main").focus({ preventScroll: true });
  scrollTo(0, 0);
  look();
  view.end = follow(view.page.stream(view.given), take, look);
}

/** Ask for all that the view shows. */
async function look() {
  const { page, given } = view;
  view.seen = Date.now();
  view.asking++;
  try {
    const data = await page.load(given);
    if (view.given !== given) return;
    Object.assign(view, { data, refused: null });
  } catch (error) {
    if (!(error instanceof Refused)) throw error;
    if (view.given !== given) return;
    // What was shown before stays while nobody answers: it says since when it is old.
    if (error.status) Object.assign(view, { data: null, refused: error });
  } finally {
    view.asking--;
  }
  draw();
}

function take(name, event) {
  view.seen = Date.now();
  // An object that was unknown may have been made since.
  if (name === "decisions") Object.assign(view, { data: objectPage.take(event), refused: null });
  else {
    takeOverview(event);
    // An operator that is slow to answer is not asked ever more.
    if (!view.asking) return look();
  }
  draw();
}

function draw() {
  const { page, given, data, refused } = view;
  view.drawn = Date.now();
  document.title = [page.title(given), known.overview?.operator.name ?? "opkit"].filter(Boolean).join(" – ");
  show(document.getElementById("top"), head());
  show(document.getElementById("notice"), notices());
  const main = document.getElementById("main");
  if ([401, 403, 429].includes(refused?.status)) show(main, signIn(refused));
  else if (refused) show(main, h("p", { class: "quiet" }, refused.message));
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
    known.silentSince ? tag("bad", "No answer") : tag(mood, phase),
    h("nav", null, link("#/", overviewPage, "Overview"), link("#/objects", objectsPage, "Objects")),
    h("span", { class: "quiet since" }, `${operator.files.join(" ")}, up ${duration(operator.uptime + since(operator.time))}, opkit ${operator.version}`),
    h("form", { role: "search", "aria-label": "Objects", onsubmit: find },
      h("input", { type: "search", name: "q", "aria-label": "Find an object", placeholder: "Find an object" })),
  ];
}

/** What nobody should overlook, whatever is looked at. */
function notices() {
  const notice = (mood, ...text) => h("div", { class: mood }, ...text);
  const found = [];
  if (known.silentSince) {
    found.push(notice("bad", `Stale since ${new Date(known.silentSince).toLocaleTimeString()}: the operator does not answer. Trying again …`));
  }
  if (!known.overview) return found;
  const { operator, streams } = known.overview;
  if (operator.phase !== "ready") found.push(notice(operator.ready ? "none" : "warn", sentence(operator.reason)));
  if (operator.ready && operator.leadership.slots === 0) {
    found.push(notice("none", "No object is worked on here yet: the replicas are dividing them."));
  }
  if (operator.lag >= 0.5) {
    found.push(notice("warn", `Its event loop is late by ${duration(operator.lag)}: something blocks it, see the log.`));
  }
  const broken = streams.filter(troubleOf);
  if (operator.ready && broken.length) {
    const names = broken.slice(0, 3).map((one) => one.stream).join(", ") + (broken.length > 3 ? " and others" : "");
    found.push(notice("bad", `Changes of ${names} are missed: ${troubleOf(broken[0]).split(" (")[0]}.`));
  }
  return found;
}

function sentence(text) {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

function signIn(refused) {
  const send = async (event) => {
    event.preventDefault();
    const token = new FormData(event.currentTarget).get("token").trim();
    try {
      // A header takes bytes, not letters.
      await get("/sign-in", { Authorization: `Bearer ${String.fromCharCode(...new TextEncoder().encode(token))}` });
      return go();
    } catch (error) {
      view.refused = new Refused(401, error.message);
    }
    draw();
  };
  return h("form", { class: "panel sign-in", onsubmit: send },
    h("h1", null, "Sign in"),
    h("label", null, "Token", h("input", { name: "token", type: "password", autocomplete: "current-password", required: true })),
    h("p", { class: "hint", role: "alert" }, sentence(refused.message)),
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
// Relative times move on. What is quiet is asked for again, since a dead connection says nothing either.
setInterval(() => {
  if (document.hidden) return;
  // A clock that is set back must not keep it silent.
  if (Math.abs(Date.now() - view.seen) > 10_000) look();
  else if (known.overview && Math.abs(Date.now() - view.drawn) > 800) draw();
}, 1000);
go();
