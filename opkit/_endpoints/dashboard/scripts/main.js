// Route between views, and keep their data up to date.

const view = {
  page: overviewPage, given: {}, data: null,
  rejection: null, // why the operator has refused this view's request
  outage: null, // why the last request has failed, so that the data is stale
  onLoad: null, // a function to call once the next data is drawn
};

// The least and the most milliseconds between a response and the next request.
const SHORTEST_PAUSE = 1000, LONGEST_PAUSE = 10_000;

// Only the latest request counts, so that a late response replaces nothing.
const polling = { latest: 0, timer: null };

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
  [view.page, view.given] = route();
  Object.assign(view, { data: null, rejection: null, onLoad: returnToLink });
  draw();
  // Move the focus now, so that a late response does not interrupt typing.
  if (!document.activeElement.closest(".filters")) document.getElementById("main").focus({ preventScroll: true });
  scrollTo(0, 0);
  refresh();
}

/** Fetch and draw the overview and the current view's data, and plan the next refresh. */
async function refresh() {
  clearTimeout(polling.timer);
  const number = ++polling.latest, began = performance.now();
  const [overview, content] = await Promise.allSettled([api("overview"), view.page.load(view.given)]);
  if (number !== polling.latest) return;
  take(overview, content);
  draw();
  if (view.data && !view.outage) {
    view.onLoad?.();
    view.onLoad = null;
  }
  // A slow response means a long list or a busy operator, which should not spend its time on this page.
  const pause = view.outage ? 0 : Math.min(4 * (performance.now() - began), LONGEST_PAUSE);
  polling.timer = setTimeout(refreshIfShown, Math.max(pause, SHORTEST_PAUSE));
}

function refreshIfShown() {
  // In the sign-in form, a refresh would replace the error about a wrong token.
  if (!document.hidden && !view.rejection?.needsSignIn) refresh();
}

/** Store the settled requests for the overview and for the view. */
function take(overview, content) {
  const errors = [overview.reason, content.reason].filter(Boolean);
  for (const error of errors) if (!(error instanceof RequestError)) throw error;
  // Keep the old data while the operator is unreachable; a notice marks it as stale.
  view.outage = errors.find((error) => error.isOutage);
  if (view.outage) return;
  if (overview.value) takeOverview(overview.value);
  else known.overview = null;
  view.rejection = errors[0];
  view.data = view.rejection ? null : content.value;
}

function draw() {
  const { page, given, rejection } = view, main = document.getElementById("main");
  document.title = [page.title(given), known.overview?.operator.name ?? "opkit"].filter(Boolean).join(" – ");
  show(document.getElementById("top"), head());
  show(document.getElementById("notice"), notices());
  if (rejection?.needsSignIn) show(main, signIn(rejection));
  else show(main, page.controls?.(given), view.data ? page.draw(view.data) : h("p", { class: "quiet" }, whyEmpty()));
}

function whyEmpty() {
  if (view.outage) return `Can't load this page: ${view.outage.message}.`;
  return view.rejection?.message ?? "Loading …";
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
  return h("form", { class: "panel sign-in", "data-key": "sign-in", onsubmit: send },
    h("h1", null, "Sign in"),
    h("label", null, "Token", h("input", { name: "token", type: "password", autocomplete: "current-password", required: true })),
    h("p", { class: "hint", role: "alert" }, sentence(rejection.message)),
    h("button", null, "Sign in"));
}

addEventListener("hashchange", go);
document.addEventListener("visibilitychange", refreshIfShown);
document.getElementById("main").addEventListener("click", rememberLink);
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
go();
