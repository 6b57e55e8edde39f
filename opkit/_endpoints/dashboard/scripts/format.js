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

/** Return the seconds since a time, correcting for skew between the browser's and the operator's clocks. */
function since(moment) {
  return Math.max(0, (Date.now() + known.skew - Date.parse(moment)) / 1000);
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

/** Format when a row is due: `row.due_in` seconds after `row.seen`. */
function until(row) {
  const due = row.seen + row.due_in * 1000, left = (due - Date.now()) / 1000;
  return timed(new Date(due + known.skew).toISOString(), left < 1 ? "now" : `in ${duration(left)}`);
}
