// Shows one step of the page. The fragment of the address names it, so a step can be linked.
"use strict";
const byId = (id) => document.getElementById(id);
const panels = [...document.querySelectorAll("#panels section")];
const rows = [...document.querySelectorAll(".row")];
const last = panels.length - 1;
let current = 0;

function show(step) {
  current = Math.max(0, Math.min(last, step));
  panels.forEach((panel, number) => (panel.hidden = number !== current));
  for (const element of document.querySelectorAll("[data-from]")) {
    const from = Number(element.dataset.from);
    const to = Number(element.dataset.to ?? from);
    element.classList.toggle("future", from > current);
    element.classList.toggle("under-way", from <= current && current < to);
    element.classList.toggle("current", from === current || to === current);
  }
  byId("slider").value = current;
  byId("position").textContent = `step ${current} of ${last}`;
  rows[current].scrollIntoView({ block: "nearest" });
}

function go(step) {
  show(step);
  history.replaceState(null, "", `#${current}`);
}

const moves = {
  first: () => go(0),
  back: () => go(current - 1),
  next: () => go(current + 1),
  last: () => go(last),
};
const keys = { Home: moves.first, ArrowLeft: moves.back, ArrowRight: moves.next, End: moves.last };

for (const [id, move] of Object.entries(moves)) byId(id).addEventListener("click", move);
rows.forEach((row, number) => row.addEventListener("click", () => go(number)));
byId("slider").addEventListener("input", (event) => go(Number(event.target.value)));
document.addEventListener("keydown", (event) => {
  if (!keys[event.key] || event.altKey || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  keys[event.key]();
});

const showLinkedStep = () => show(parseInt(location.hash.slice(1), 10) || 0);
window.addEventListener("hashchange", showLinkedStep);
showLinkedStep();
