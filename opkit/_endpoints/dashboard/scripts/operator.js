// Call the status API, and hold the latest overview.

const known = { overview: null, skew: 0, silentSince: null };

/** Report a rejected request, or one without a response (status 0). */
class RequestError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Return the JSON response of an API path. Throws `RequestError`. */
function api(path, query = {}) {
  const given = Object.entries(query).filter(([, value]) => value);
  return get(`/api/v1/${path}${given.length ? `?${new URLSearchParams(given)}` : ""}`);
}

async function get(url, headers = {}) {
  let response, body;
  try {
    response = await fetch(url, { headers, signal: AbortSignal.timeout(10_000) });
    // Treat a truncated response as no response.
    body = await response.text();
    if (response.ok) body = body && JSON.parse(body);
  } catch {
    known.silentSince ??= Date.now();
    throw new RequestError(0, "the operator is not responding");
  }
  known.silentSince = null;
  if (!response.ok) throw new RequestError(response.status, reasonIn(body) ?? `the server returned HTTP ${response.status}`);
  return body;
}

/** Return the message of an error response, or null if it is not JSON, as from a proxy. */
function reasonIn(body) {
  try {
    return JSON.parse(body).message;
  } catch {
    return null;
  }
}

/** Stamp each row with the time at which it was received. */
function rows(found) {
  return found.map((row) => ({ ...row, seen: Date.now() }));
}

function takeOverview(overview) {
  known.overview = overview;
  known.skew = Date.parse(overview.operator.time) - Date.now();
}

function objectPath(row) {
  return [row.resource, row.namespace ?? "-", row.name].map(encodeURIComponent).join("/");
}

/**
 * Pass server-sent events to `take` while the tab is visible, and return a function that stops the stream.
 * A broken stream is reopened after `refresh`, which detects an expired session.
 */
function follow(query, take, refresh) {
  let stream, retry, ended = false;
  const close = () => {
    clearTimeout(retry);
    stream?.close();
  };
  const open = () => {
    close();
    // The view may have changed during the refresh. Hidden tabs must not use up the six connections per host.
    if (ended || document.hidden) return;
    stream = new EventSource(`/api/v1/stream${query}`);
    for (const name of ["overview", "decisions"]) {
      stream.addEventListener(name, (event) => {
        known.silentSince = null;
        take(name, JSON.parse(event.data));
      });
    }
    stream.onerror = () => {
      close();
      retry = setTimeout(again, 2000);
    };
  };
  const again = () => refresh().then(open, open);
  const turn = () => (document.hidden ? close() : again());
  document.addEventListener("visibilitychange", turn);
  open();
  return () => {
    ended = true;
    document.removeEventListener("visibilitychange", turn);
    close();
  };
}
