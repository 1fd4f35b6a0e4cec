// The log viewer for apps and builds. Pausing closes the stream, and resuming
// continues after the last line received from each instance, or from the build.

import { $, element, errorText, request, sleep, timeFormats } from "./dom.js";

const maxLines = 5000;
// Number of instances whose resume position is sent when reconnecting. It keeps the
// URL within the limits of common proxies.
const maxPositions = 60;
const silenceTimeoutMs = 45_000; // the server sends a keepalive every 15 seconds

const view = $("#log-lines");
const filter = $("#log-filter");
const positions = new Map(); // time of the last line by instance ID, most recently active last
let lastNumber = 0; // number of the last build log line received
let complete = false; // the build has ended and all of its lines have arrived
let controller;
let paused = false;

export function startLogs() {
  filter.addEventListener("input", () => [...view.children].forEach(applyFilter));
  $("#log-pause").addEventListener("click", () => setPaused(!paused));
  document.addEventListener("visibilitychange", follow);
  follow();
}

function setPaused(value) {
  paused = value;
  $("#log-pause").textContent = paused ? "Resume" : "Pause";
  follow();
}

function setStatus(text) {
  $("#log-status").textContent = text;
}

async function follow() {
  controller?.abort();
  if (complete) return;
  if (paused || document.hidden) return setStatus("Paused");
  controller = new AbortController();
  const { signal } = controller;
  while (!signal.aborted) {
    try {
      const response = await request(streamURL(), { signal });
      if (response.status >= 400 && response.status < 500) {
        append([{ note: await errorText(response) }]);
        return setPaused(true);
      }
      if (response.ok) await read(response);
    } catch {
      // A network error or an abort. A network error is reported below.
    }
    if (signal.aborted) return;
    setStatus("Connection lost. Reconnecting…");
    await sleep(3000);
  }
}

function streamURL() {
  const query = new URLSearchParams(location.search);
  query.set("after", lastNumber || [...positions].slice(-maxPositions).map((entry) => entry.join("@")).join());
  return `${location.pathname}/stream?${query}`;
}

async function read(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let partial = "";
  while (!paused) {
    setStatus(view.hasChildNodes() ? "Following" : "Waiting for output…");
    const timer = setTimeout(() => reader.cancel(), silenceTimeoutMs);
    const { value, done } = await reader.read().finally(() => clearTimeout(timer));
    if (done) return;
    const lines = (partial + value).split("\n");
    partial = lines.pop();
    const records = lines.filter(Boolean).map((line) => JSON.parse(line));
    append(records.filter((record) => !record.complete));
    if (records.at(-1)?.complete) return finish();
  }
}

function finish() {
  complete = true;
  controller.abort();
  $("#log-pause").hidden = true;
  setStatus(view.childElementCount < lastNumber ? "End of log. Download it to see earlier lines." : "End of log");
}

function append(records) {
  const atBottom = view.scrollHeight - view.scrollTop - view.clientHeight < 30;
  for (const record of records) {
    if (record.note) {
      view.append(element("div", "warning", record.note));
      continue;
    }
    let origin;
    if (record.number) {
      lastNumber = record.number;
      origin = [record.service, record.platform].filter(Boolean).join(" ");
    } else {
      positions.delete(record.instance_id);
      positions.set(record.instance_id, record.at);
      origin = `${record.node} ${record.service}.${record.replica}`;
    }
    const source = `${timeFormats.seconds.format(new Date(record.at))} ${origin}`;
    const row = element("div", "", element("span", "source", source), element("span", "", record.line));
    applyFilter(row);
    insertByTime(row, record);
  }
  if (atBottom) {
    while (view.childElementCount > maxLines) view.firstChild.remove();
    view.scrollTop = view.scrollHeight;
  } else if (view.childElementCount > 2 * maxLines) {
    setPaused(true); // rather than discard the lines that the user is reading
  }
}

// insertByTime interleaves the batches of different instances. It never reorders
// the lines of one instance.
function insertByTime(row, record) {
  Object.assign(row, { time: Date.parse(record.at), instance: record.instance_id });
  let next = null;
  for (let other = view.lastChild; other; other = other.previousSibling) {
    if (other.time <= row.time || other.instance === row.instance) break;
    if (other.time) next = other; // a note has no time
  }
  view.insertBefore(row, next);
}

function applyFilter(row) {
  row.hidden = !row.textContent.toLowerCase().includes(filter.value.toLowerCase());
}
