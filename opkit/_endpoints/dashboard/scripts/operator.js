// Call the status API, and hold the latest overview.

const known = { overview: null, skew: 0 };

/** Report a rejected request, or one without a response (status 0). */
class RequestError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }

  get needsSignIn() {
    return [401, 403, 429].includes(this.status);
  }

  /** Return whether the operator is unreachable. A proxy in between reports that with a status from 500. */
  get isOutage() {
    return this.status === 0 || this.status >= 500;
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
    // A dead connection raises no error.
    response = await fetch(url, { headers, signal: AbortSignal.timeout(10_000) });
    // Treat a truncated response as no response.
    body = await response.text();
    if (response.ok) body = body && JSON.parse(body);
  } catch {
    throw new RequestError(0, "the operator is not responding");
  }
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

function takeOverview(overview) {
  known.overview = overview;
  known.skew = Date.parse(overview.operator.time) - Date.now();
}

function objectPath(row) {
  return [row.resource, row.namespace ?? "-", row.name].map(encodeURIComponent).join("/");
}
