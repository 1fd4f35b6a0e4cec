// The Compose editor: line numbers, error markers and a warning about unsaved changes.

import { $, $$, element, on } from "./dom.js";

export function startEditor(form) {
  const input = $("#compose");
  const gutter = $("#gutter");
  let savedText = input.defaultValue;

  function drawGutter() {
    const errors = new Map($$("[data-line]").map((el) => [Number(el.dataset.line), el.parentNode.textContent]));
    gutter.replaceChildren(...input.value.split("\n").map((_, i) => {
      const number = element("div", errors.has(i + 1) ? "error" : "", i + 1);
      number.title = errors.get(i + 1) ?? "";
      return number;
    }));
    gutter.scrollTop = input.scrollTop;
  }

  on("click", "[data-line]", (button) => {
    const lines = input.value.split("\n").slice(0, Number(button.dataset.line));
    const end = lines.join("\n").length;
    input.focus();
    input.setSelectionRange(end - lines.at(-1).length, end);
    input.scrollTop = lines.length * gutter.firstChild.offsetHeight - input.clientHeight / 2;
  });
  input.addEventListener("input", drawGutter);
  input.addEventListener("scroll", () => (gutter.scrollTop = input.scrollTop));
  input.addEventListener("change", () => {
    // Suggest the Compose file's top-level name as the app name. Setting the default
    // value does not overwrite a name that the user has typed.
    const name = form.elements.app;
    if (!name.readOnly) name.defaultValue = input.value.match(/^name: *["']?([a-z0-9-]+)["']? *$/m)?.[1] ?? "";
  });
  // forms.js dispatches "feedback-shown" after it displays the server's response, such
  // as validation errors, in the form. Redraw to mark the lines that have errors.
  form.addEventListener("feedback-shown", drawGutter);
  form.addEventListener("saved", () => (savedText = input.value));
  addEventListener("beforeunload", (event) => {
    if (input.value !== savedText) event.preventDefault();
  });
  drawGutter();
}
