// Follows the link in #feed in place: for live messages, a search's next step, and "Load more".
// Without this script the same link is an ordinary one. "/" goes to the search box.
// A form that is too large is not sent.
"use strict";

const LIVE_ROWS_MAX = 200;
const AGAIN_MS = 3000;
const byId = (id) => document.getElementById(id);
let timer = 0;
let loading = null;
let isPaused = false;

function schedule() {
  clearTimeout(timer);
  const link = document.querySelector("#feed a[data-auto]");
  if (!link) return;
  link.hidden = true;
  if (!isPaused && !document.hidden) timer = setTimeout(load, Number(link.dataset.auto), link);
}

function load(link) {
  if (loading) return;
  // A request for a document parses it without handing a string to the DOM, which the policy forbids.
  const request = (loading = new XMLHttpRequest());
  request.open("GET", link.href);
  request.responseType = "document";
  request.onloadend = () => {
    loading = null;
    const page = request.response;
    if (page?.getElementById("feed")) return show(page);
    if (request.status > 0 && request.status < 500) return location.assign(link.href);
    byId("feed").querySelector("span:last-of-type").textContent = "No response, trying again";
    if (!isPaused) timer = setTimeout(load, AGAIN_MS, link);
  };
  request.send();
}

function show(page) {
  const rows = byId("rows");
  const fresh = [...page.getElementById("rows").children];
  const hadFocus = byId("feed").contains(document.activeElement);
  const isLive = "live" in byId("feed").dataset;
  if (isLive) {
    rows.prepend(...fresh);
    while (rows.children.length > LIVE_ROWS_MAX) rows.lastElementChild.remove();
  } else {
    rows.append(...fresh);
  }
  byId("feed").replaceChildren(...page.getElementById("feed").childNodes);
  // What an earlier step of a search has missed is still missing.
  const missing = page.getElementById("missing");
  if (isLive || missing.children.length) byId("missing").replaceChildren(...missing.childNodes);
  if (hadFocus) fresh[0]?.querySelector("a").focus();
  schedule();
}

document.addEventListener("click", (event) => {
  const link = event.target.closest("#feed a");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  load(link);
});
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.matches("input, textarea, select") || !byId("search")) return;
  event.preventDefault();
  byId("search").focus();
});
// The console would refuse a larger form unread, so what was typed would be lost.
document.addEventListener("submit", (event) => {
  const size = new URLSearchParams(new FormData(event.target)).toString().length;
  const limit = Number(document.body.dataset.formBytesMax);
  byId("too-large")?.remove();
  if (size <= limit) return;
  event.preventDefault();
  const note = Object.assign(document.createElement("p"), { id: "too-large", className: "note fail", role: "alert" });
  note.textContent = `This form has ${size} bytes when it is encoded, and may have ${limit}. The command line takes larger messages.`;
  event.target.before(note);
  note.scrollIntoView();
});
document.addEventListener("visibilitychange", schedule);
if (byId("pause")) {
  byId("pause").hidden = false;
  byId("pause").onclick = () => {
    isPaused = !isPaused;
    byId("pause").textContent = isPaused ? "Resume" : "Pause";
    schedule();
  };
}
schedule();
