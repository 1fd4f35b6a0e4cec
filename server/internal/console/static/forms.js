// Action dialogs, form submission and row selection.

import { $, $$, element, errorText, on, parseResponse, request } from "./dom.js";
import { refresh } from "./live.js";
import { upload } from "./upload.js";

const dialog = $("#dialog");
const selectedRows = () => $$("[data-select]:checked");
let toastTimer;

export function toast(message) {
  $("#toast").textContent = message;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => $("#toast").replaceChildren(), 6000);
}

on("click", "[data-dialog]", async (button) => {
  const url = new URL(button.dataset.dialog, location.href);
  if (button.closest("#bulk-actions")) {
    for (const box of selectedRows()) {
      url.searchParams.append(box.name, box.value);
      url.searchParams.append(`${box.name}_name`, box.dataset.select);
    }
  }
  button.ariaBusy = "true";
  try {
    const response = await request(url, { signal: AbortSignal.timeout(20_000) });
    if (!response.ok) throw new Error(await errorText(response));
    const content = await parseResponse(response);
    if (dialog.open) return; // a slow response must not replace the dialog that the user is confirming
    dialog.replaceChildren(...content.childNodes);
    dialog.showModal();
  } catch (error) {
    toast(`${button.textContent} is unavailable: ${error.message}`);
  } finally {
    button.ariaBusy = null;
  }
});

on("click", "[data-close]", () => dialog.close());
dialog?.addEventListener("close", () => {
  if (!dialog.open) dialog.replaceChildren(); // it may contain a secret
});

// A preview is valid only for the values that produced it.
on("input", "[data-form]", (form) => $("[data-preview]", form)?.remove());

// The second click of a double-click must not confirm side effects that the
// user has not read.
on("click", "[data-form] button.primary", (_, event) => {
  if (event.detail > 1) event.preventDefault();
});

on("submit", "[data-form]", async (form, event) => {
  event.preventDefault();
  if (form.ariaBusy === "true") return;
  form.ariaBusy = "true";
  try {
    if (event.submitter?.name === "curl" || (await uploadFile(form))) await submit(form, event.submitter);
  } catch (error) {
    const message = `No response from the server (${error.message}). Check whether the change was made before trying again.`;
    showFeedback(form, [element("p", "callout error", message)]);
  }
  form.ariaBusy = "false";
});

// uploadFile reports whether the form's file, if it has one, was uploaded.
async function uploadFile(form) {
  const input = $("[data-upload]", form);
  try {
    if (input) await upload(input);
    return true;
  } catch (error) {
    const message = `The upload stopped: ${error.message}.${form.isConnected ? " Submit again to resume." : ""}`;
    showFeedback(form, [element("p", "callout error", message)]);
    return false;
  }
}

// submit posts a form. The response is JSON if the action is complete, and
// otherwise HTML to display: an error, a preview or a result.
async function submit(form, submitter) {
  const encode = () => new URLSearchParams(new FormData(form, form.contains(submitter) ? submitter : null));
  const body = encode();
  const url = new URL(submitter?.getAttribute("formaction") ?? form.action, location.href);
  const file = body.has("curl") ? null : $("[data-body]", form)?.files[0];
  if (file) {
    for (const [name, value] of body) url.searchParams.append(name, value);
    showFeedback(form, [element("p", "callout pending", `Uploading ${file.name}…`)]);
  }
  const response = await request(url, { method: "POST", body: file?.slice(0, file.size, "application/octet-stream") ?? body });
  if (response.ok && response.headers.get("Content-Type") === "application/json") {
    return finish(form, await response.json());
  }
  const content = await parseResponse(response);
  if (!response.ok && !$(".callout.error", content)) throw new Error(`HTTP status ${response.status}`);
  if ($("[data-preview]", content) && `${encode()}` !== `${body}`) return; // edited in the meantime
  // An element with data-replace-form is a final result, such as a new token, that
  // takes the place of the form. If the user has already closed the dialog, the
  // attribute's value is shown as a toast instead. Token results leave it empty.
  const result = $("[data-replace-form]", content);
  if (!result) return showFeedback(form, content.childNodes);
  if (!form.isConnected) {
    return toast(result.dataset.replaceForm || "The token was created after you closed the dialog. Revoke it and create another.");
  }
  form.replaceWith(result);
  $("button", result).focus();
  refresh();
}

function finish(form, result) {
  form.dispatchEvent(new Event("saved"));
  if (dialog.contains(form)) dialog.close();
  if (result.location) {
    sessionStorage.setItem("toast", result.message);
    location.assign(result.location);
    return;
  }
  for (const box of selectedRows()) box.checked = false;
  toast(result.message);
  refresh();
}

function showFeedback(form, nodes) {
  const feedback = $(".feedback", form);
  feedback.replaceChildren(...nodes);
  if (!form.isConnected) return toast(feedback.textContent); // the dialog was closed
  if ($("[data-preview]", feedback)) feedback.focus({ preventScroll: true });
  feedback.scrollIntoView({ block: "nearest" });
  form.dispatchEvent(new Event("feedback-shown"));
}

on("change", ".filters select", (select) => select.form.requestSubmit());

on("change", "[data-select-all]", (all) => {
  for (const box of $$("[data-select]")) box.checked = all.checked;
  showSelection();
});
on("change", "[data-select]", showSelection);
document.addEventListener("refreshed", showSelection);

function showSelection() {
  const bar = $("#bulk-actions");
  if (!bar) return;
  const count = selectedRows().length;
  bar.hidden = count === 0;
  $("output", bar).textContent = `${count} selected`;
  for (const all of $$("[data-select-all]")) {
    all.checked = count > 0 && count === $$("[data-select]").length;
    all.indeterminate = count > 0 && !all.checked;
  }
}
