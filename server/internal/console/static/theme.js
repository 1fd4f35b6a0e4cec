// Applies the saved theme. This script blocks rendering so that the page does not flash.
document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "system";
