// Build and patch DOM elements. Each view is rebuilt on every refresh, and only the differences are applied, which
// preserves focus, selection and scrolling. Strings are always inserted as text, never as markup.

const SVG = new Set(["svg", "rect"]);

/** Create an element with attributes, event handlers (`onclick`) and children (elements, strings or null). */
function h(tag, attributes, ...children) {
  const made = SVG.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name.startsWith("on")) made[name] = value;
    else if (value != null && value !== false) made.setAttribute(name, value === true ? "" : value);
  }
  made.append(...children.flat(9).filter((child) => child != null && child !== false && child !== ""));
  return made;
}

/** Update an element's children to match these. */
function show(place, ...children) {
  const focused = document.activeElement;
  patchChildren(place, h("div", null, ...children));
  // Moving an element takes its focus away.
  if (focused !== document.activeElement && focused.isConnected && focused !== document.body) {
    focused.focus({ preventScroll: true });
  }
}

function patchChildren(old, made) {
  const wanted = [...made.childNodes];
  const keyed = new Map([...old.childNodes].filter(keyOf).map((node) => [keyOf(node), node]));
  wanted.forEach((node, place) => {
    let present = old.childNodes[place];
    if (!present || keyOf(present) !== keyOf(node)) {
      const moved = keyed.get(keyOf(node));
      present = old.insertBefore(moved ?? node, present ?? null);
      if (!moved) return;
    }
    patch(present, node);
  });
  while (old.childNodes.length > wanted.length) old.lastChild.remove();
}

function keyOf(node) {
  return (node?.nodeType === Node.ELEMENT_NODE && node.getAttribute("data-key")) || undefined;
}

function patch(old, made) {
  if (old.nodeName !== made.nodeName) {
    old.replaceWith(made);
  } else if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== made.data) old.data = made.data;
  } else {
    patchAttributes(old, made);
    patchChildren(old, made);
  }
}

const HANDLERS = ["onclick", "onsubmit", "onchange"];
const ENTRIES = ["value", "selected"];

function patchAttributes(old, made) {
  // After user input, setting the attribute alone no longer changes the displayed value.
  for (const name of ENTRIES) {
    if (name in old && old.getAttribute(name) !== made.getAttribute(name)) old[name] = made[name];
  }
  for (const { name } of [...old.attributes]) if (!made.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of made.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  for (const name of HANDLERS) if (old[name] !== made[name]) old[name] = made[name];
}
