// Entry point of the console's scripts.

import "./charts.js";
import { $, localizeTimes, on, sleep } from "./dom.js";
import { startEditor } from "./editor.js";
import { toast } from "./forms.js";
import { startLiveUpdates } from "./live.js";
import { startLogs } from "./logs.js";

on("click", "#menu", (button) => (button.ariaExpanded = String(button.ariaExpanded !== "true")));

on("click", "#theme", () => {
  const { dataset } = document.documentElement;
  const opposite = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  dataset.theme = dataset.theme === opposite ? "system" : opposite;
  localStorage.setItem("theme", dataset.theme);
});

on("click", "[data-copy]", async (button) => {
  getSelection().selectAllChildren(button.previousElementSibling);
  // Unlike navigator.clipboard, this also works on a page served over plain HTTP.
  button.textContent = document.execCommand("copy") ? "Copied" : "Press Ctrl+C";
  await sleep(2000);
  button.textContent = "Copy";
});

on("keydown", "*", (target, event) => {
  const search = $("#log-filter") ?? $("[type=search]");
  if (event.key === "/" && search && !target.closest("input, textarea, select, dialog")) {
    event.preventDefault();
    search.focus();
  }
});

// The code is in the URL fragment so that it stays out of server and proxy logs.
on("submit", "#sign-in-link", (form) => (form.elements.code.value = location.hash.slice(1)));

localizeTimes(document);
if ($("#editor")) startEditor($("#editor"));
if ($("#logs")) startLogs();
if ($("#connection")) {
  startLiveUpdates();
  toast(sessionStorage.getItem("toast") ?? "");
  sessionStorage.removeItem("toast");
}
