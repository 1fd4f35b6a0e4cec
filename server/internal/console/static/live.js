// Live updates. A server-sent event prompts the page to fetch each data-live
// region again. The attribute is "page", "off" or the URL of another page.

import { $, $$, element, errorText, parseResponse, patchChildren, request, sleep, timeFormats } from "./dom.js";

const silenceTimeoutMs = 25_000; // the server sends an event at least every 10 seconds
const reconnectDelayMs = 3000;

let source;
let timer;
let connected = false;
let signedOut = false;
let refreshing = false;
let refreshRequested = false;
let refreshError = "";
let updatedAt = new Date();

export function startLiveUpdates() {
  // Browsers allow only six HTTP/1 connections per server, so hidden tabs release theirs.
  document.addEventListener("visibilitychange", connect);
  connect();
}

function connect() {
  source?.close();
  clearTimeout(timer);
  if (document.hidden) return;
  source = new EventSource("/live");
  timer = setTimeout(disconnect, silenceTimeoutMs);
  source.onerror = disconnect;
  source.onmessage = () => {
    clearTimeout(timer);
    timer = setTimeout(disconnect, silenceTimeoutMs);
    connected = true;
    signedOut = false;
    refresh();
  };
  source.addEventListener("signed-out", () => {
    source.close();
    clearTimeout(timer);
    connected = false;
    signedOut = true;
    showConnection();
  });
}

function disconnect() {
  source.close();
  clearTimeout(timer);
  timer = setTimeout(connect, reconnectDelayMs);
  // A proxy may block the stream but pass ordinary requests.
  if (!connected) refresh();
  connected = false;
  showConnection();
}

// refresh updates the live regions. Calls during an update cause one more update.
export async function refresh() {
  refreshRequested = true;
  if (refreshing) return;
  refreshing = true;
  while (refreshRequested) {
    refreshRequested = false;
    const start = performance.now();
    try {
      for (const region of $$("[data-live]:not([data-live=off])")) await refreshRegion(region);
      refreshError = "";
      updatedAt = new Date();
    } catch (error) {
      refreshError = error.message;
    }
    showConnection();
    document.dispatchEvent(new Event("refreshed"));
    await sleep(Math.min(3 * (performance.now() - start), 5000)); // limits the load on a slow server
  }
  refreshing = false;
}

async function refreshRegion(region) {
  const url = region.dataset.live === "page" ? location.href : region.dataset.live;
  const response = await request(url, { signal: AbortSignal.timeout(silenceTimeoutMs) });
  if (!response.ok) throw new Error(await errorText(response));
  const next = $(`#${region.id}`, await parseResponse(response));
  if (!next) throw new Error("unexpected response");
  patchChildren(region, next);
}

function showConnection() {
  const live = connected && !refreshError;
  const banner = $("#connection-banner");
  $("#connection").textContent = live ? "Live" : "Not live";
  $("#connection").className = live ? "ok" : "error";
  document.body.classList.toggle("outdated", !live);
  banner.hidden = live;
  if (signedOut) {
    const link = element("a", "", "Sign in again");
    link.href = `/sign-in?next=${encodeURIComponent(location.pathname + location.search)}`;
    banner.replaceChildren("You are signed out.", link);
  } else if (!live) {
    const problem = connected ? `Cannot update this page: ${refreshError}.` : "Live connection lost. Reconnecting…";
    banner.textContent = `${problem} Showing data from ${timeFormats.seconds.format(updatedAt)}.`;
  }
}
