// Keep a view's length and position in its history entry, so that Back returns to the same row.

// The browser would scroll before the rows have loaded.
history.scrollRestoration = "manual";

function remember(fields) {
  history.replaceState({ ...history.state, ...fields }, "");
}

/** Identify a link. An object has a row for each of its controllers, and may be in several panels. */
function placeOf(link) {
  return [link.closest(".panel")?.dataset.key, link.closest("[data-key]")?.dataset.key, link.hash].join(" ");
}

function rememberLink(event) {
  const link = event.target.closest("a");
  if (link) remember({ link: { place: placeOf(link), top: link.getBoundingClientRect().top, scroll: scrollY } });
}

/** Focus the link by which this view was left, and scroll it to where it was. */
function returnToLink() {
  const left = history.state?.link;
  if (!left) return;
  remember({ link: null });
  const link = [...document.querySelectorAll("main a")].find((one) => placeOf(one) === left.place);
  link?.focus({ preventScroll: true });
  scrollTo(0, link ? scrollY + link.getBoundingClientRect().top - left.top : left.scroll);
}
