// Helpers that the other modules share.

export const $ = (selector, root = document) => root.querySelector(selector);
export const $$ = (selector, root = document) => [...root.querySelectorAll(selector)];
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// on handles an event for all current and future elements that match selector.
export function on(type, selector, handler) {
  document.addEventListener(type, (event) => {
    const target = event.target.closest?.(selector);
    if (target) handler(target, event);
  });
}

// element creates an element. String children become text, never markup.
export function element(tag, className, ...children) {
  const el = document.createElement(tag);
  el.className = className;
  el.append(...children);
  return el;
}

export function request(url, options) {
  return fetch(url, { ...options, headers: { "Console-Request": "true" } });
}

// parseResponse returns the body element of an HTML response.
export async function parseResponse(response) {
  const { body } = new DOMParser().parseFromString(await response.text(), "text/html");
  localizeTimes(body);
  return body;
}

// errorText returns the server's explanation, or the status if a proxy responded.
export async function errorText(response) {
  return $(".callout.error", await parseResponse(response))?.textContent ?? `HTTP status ${response.status}`;
}

export const timeFormats = {
  clock: new Intl.DateTimeFormat(undefined, { timeStyle: "short", hourCycle: "h23" }),
  seconds: new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" }),
  date: new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" }),
  full: new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" }),
};

// localizeTimes shows timestamps in the browser's time zone.
export function localizeTimes(root) {
  for (const el of $$("time", root)) {
    const time = new Date(el.dateTime);
    el.title = timeFormats.full.format(time);
    if (el.dataset.format) el.textContent = timeFormats[el.dataset.format].format(time);
  }
}

// patchChildren updates current to match next. It reuses elements, which
// preserves focus, input and scroll positions, and skips those marked data-static.
export function patchChildren(current, next) {
  const unused = Map.groupBy(current.childNodes, matchKey);
  const children = [...next.childNodes].map((node) => {
    const existing = unused.get(matchKey(node))?.shift();
    if (existing) patch(existing, node);
    return existing ?? node;
  });
  for (const node of [...unused.values()].flat()) node.remove();
  children.forEach((node, i) => {
    // Moving an element would reset its focus and scroll position, so move its siblings instead.
    while (node instanceof Element && current.childNodes[i] instanceof Text) current.childNodes[i].remove();
    while (node.contains(document.activeElement) && current.childNodes[i] !== node) current.childNodes[i].remove();
    if (current.childNodes[i] !== node) current.insertBefore(node, current.childNodes[i] ?? null);
  });
}

// matchKey returns the key by which patchChildren pairs an existing node with a new one.
// A button's key is the URL of its dialog, so that a focused button is never reused for
// a different action.
function matchKey(node) {
  return node.getAttribute?.("id") ?? node.dataset?.dialog ?? `${node.nodeName}.${node.classList?.[0]}`;
}

function patch(current, next) {
  if (!(current instanceof Element)) {
    if (current.data !== next.data) current.data = next.data;
    return;
  }
  if (current.hasAttribute("data-static")) return;
  for (const name of current.getAttributeNames()) {
    if (!next.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (current.getAttribute(name) !== value) current.setAttribute(name, value);
  }
  patchChildren(current, next);
}
