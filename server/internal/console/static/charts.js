// Shows a chart's values under the pointer or the keyboard cursor.

import { $, element, on, timeFormats } from "./dom.js";

let position = 1; // from 0 at the left edge to 1 at the right

function show(svg, steps = 0) {
  const { start, step, lines, markers } = JSON.parse(svg.dataset.chart);
  const last = lines[0].values.length - 1;
  const index = Math.max(0, Math.min(last, Math.round(position * last) + steps));
  position = index / Math.max(last, 1);
  const { width, height } = svg.viewBox.baseVal;
  $(".cursor", svg).setAttribute("d", `M${position * width} 0v${height}`);

  const tooltip = $("#tooltip");
  tooltip.replaceChildren(
    element("small", "", timeFormats.full.format(start + index * step)),
    ...lines.map((line, i) =>
      element("div", `swatch series-${i}`, `${line.name}: `, element("strong", "", line.values[index] || "No data"))),
    ...(markers[index] ?? []).map((label) => element("div", "swatch marker", label)),
  );
  tooltip.hidden = false;
  const box = svg.getBoundingClientRect();
  const offset = position > 0.5 ? -tooltip.offsetWidth - 12 : 12;
  const left = Math.min(box.left + position * box.width + offset, innerWidth - tooltip.offsetWidth);
  tooltip.style.left = `${Math.max(left, 0)}px`;
  tooltip.style.top = `${box.top}px`;
}

function hide(svg) {
  $(".cursor", svg).removeAttribute("d");
  $("#tooltip").hidden = true;
}

function showAtPointer(svg, event) {
  const box = svg.getBoundingClientRect();
  position = (event.clientX - box.left) / box.width;
  show(svg);
}

on("pointermove", "[data-chart]", showAtPointer);
on("click", "[data-chart]", showAtPointer);
on("keydown", "[data-chart]", (svg, event) => {
  const steps = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (steps) show(svg, steps);
});
on("pointerout", "[data-chart]", (svg, event) => {
  if (!svg.contains(event.relatedTarget)) hide(svg); // the cursor line itself appears under the pointer
});
on("focusout", "[data-chart]", hide);
