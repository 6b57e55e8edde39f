// The operator: questions to its API, and what is known of it.

const known = { overview: null, skew: 0, silentSince: null };

/** A question that was refused, or not answered (status 0). */
class Refused extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** The answer of the API. Raises `Refused`. */
function ask(path, query = {}) {
  const given = Object.entries(query).filter(([, value]) => value);
  return get(`/api/v1/${path}${given.length ? `?${new URLSearchParams(given)}` : ""}`);
}

async function get(url, headers = {}) {
  let answer, body;
  try {
    answer = await fetch(url, { headers, signal: AbortSignal.timeout(10_000) });
    // An answer that breaks off is none.
    body = await answer.text();
    if (answer.ok) body = body && JSON.parse(body);
  } catch {
    known.silentSince ??= Date.now();
    throw new Refused(0, "the operator does not answer");
  }
  known.silentSince = null;
  if (!answer.ok) throw new Refused(answer.status, reasonIn(body) ?? `the answer has status ${answer.status}`);
  return body;
}

/** Why we are refused; a proxy may say it in its own way. */
function reasonIn(body) {
  try {
    return JSON.parse(body).message;
  } catch {
    return null;
  }
}

/** Rows, each with the time at which it was seen. */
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
 * Follow a stream for as long as the page is looked at; what is told is given to `take`. Gives a function that ends it.
 * A stream that breaks is opened again, after the operator has been asked whether it still lets us in.
 */
function follow(query, take, look) {
  let stream, retry, ended = false;
  const close = () => {
    clearTimeout(retry);
    stream?.close();
  };
  const open = () => {
    close();
    // It may have been left since the operator was asked. And browsers have six connections to a host, for all tabs.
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
  const again = () => look().then(open, open);
  const turn = () => (document.hidden ? close() : again());
  document.addEventListener("visibilitychange", turn);
  open();
  return () => {
    ended = true;
    document.removeEventListener("visibilitychange", turn);
    close();
  };
}
