// Format numbers and times. Times are relative, with the absolute time in a tooltip.

/** Format a duration in at most two units. */
function duration(seconds) {
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 60) return `${Math.floor(seconds)} s`;
  const minutes = Math.floor(seconds / 60), hours = Math.floor(minutes / 60);
  if (minutes < 10) return `${minutes} min ${Math.floor(seconds % 60)} s`;
  if (minutes < 60) return `${minutes} min`;
  return hours < 24 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

function rate(value) {
  return value >= 100 ? Math.round(value).toLocaleString("en") : String(+value.toPrecision(2));
}

function count(number, one, many = `${one}s`) {
  return `${number.toLocaleString("en")} ${number === 1 ? one : many}`;
}

function sentence(text) {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

/** Return the operator's time in its last response, so that no time advances while the data is stale. */
function operatorTime() {
  return Date.parse(known.overview.operator.time);
}

/** Return the seconds since a time. */
function since(moment) {
  return Math.max(0, (operatorTime() - Date.parse(moment)) / 1000);
}

// Created once, because it costs more than the rest of a row.
const DATES = new Intl.DateTimeFormat([], {
  year: "numeric", month: "numeric", day: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit",
  hourCycle: "h23", timeZoneName: "short",
});

/** Build a time element with this label and the absolute time as its tooltip. */
function timed(moment, label) {
  return h("time", { datetime: moment, title: DATES.format(Date.parse(moment) - known.skew) }, label);
}

function clockTime(moment) {
  const here = new Date(Date.parse(moment) - known.skew);
  return timed(moment, here.toLocaleTimeString([], { hourCycle: "h23" }));
}

function ago(moment) {
  return timed(moment, `${duration(since(moment))} ago`);
}

/** Format when a row is due. */
function until(row) {
  const due = new Date(operatorTime() + row.due_in * 1000);
  return timed(due.toISOString(), row.due_in < 1 ? "now" : `in ${duration(row.due_in)}`);
}
