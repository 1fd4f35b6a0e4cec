// Uploads a form's file in chunks, so that proxies that limit the size of request
// bodies do not reject it.

import { $, element, errorText, request } from "./dom.js";

const chunkTimeoutMs = 60_000;
const transferIDs = new WeakMap(); // File to transfer ID, so that resubmitting resumes the upload

// upload sends the file selected in input and stores its transfer ID in the hidden
// field that follows. It stops with an error if the dialog is closed.
export async function upload(input) {
  const [file] = input.files;
  if (file.size === 0) throw new Error("the file is empty");
  const bar = Object.assign(element("progress", "progress"), { max: file.size, ariaLabel: "Upload" });
  const label = element("small", "");
  $(".feedback", input.form).replaceChildren(bar, label);

  let transfer = transferIDs.has(file)
    ? await call("GET", `/transfers/${transferIDs.get(file)}`)
    : await call("POST", "/transfers", new Blob(["{}"], { type: "application/json" }));
  transferIDs.set(file, transfer.id);
  for (;;) {
    if (!input.isConnected) throw new Error("the dialog was closed");
    const offset = transfer.size_bytes;
    bar.value = offset;
    label.textContent = `Uploaded ${Math.floor((100 * offset) / file.size)}%. Keep this dialog open.`;
    if (transfer.complete) break;
    const end = offset + Number(input.dataset.upload);
    const url = `/transfers/${transfer.id}/content?offset=${offset}&complete=${end >= file.size}`;
    transfer = await call("PUT", url, file.slice(offset, end, "application/octet-stream"));
  }
  input.nextElementSibling.value = transfer.id;
}

async function call(method, url, body) {
  const response = await request(url, { method, body, signal: AbortSignal.timeout(chunkTimeoutMs) });
  if (response.ok) return response.json();
  const fromAPI = response.headers.get("Content-Type")?.startsWith("application/problem+json");
  throw new Error(fromAPI ? (await response.json()).detail : await errorText(response));
}
