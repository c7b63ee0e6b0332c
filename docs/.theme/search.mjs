// The search box of the header.
import { ranking } from "./ranking.mjs";

const HITS_MAX = 8;
const box = document.querySelector(".find");
const [input, list] = box.children;
let search; // a promise, from the first use on

function plain(html) {
  return new DOMParser().parseFromString(html, "text/html").body.textContent;
}

async function load() {
  const response = await fetch(new URL("search.json", import.meta.url));
  const { items } = await response.json();
  let page;
  return ranking(
    items.map(({ location, level, title, text }) => {
      if (level === 1) page = plain(title);
      return { location, page, title: plain(title), text: plain(text.replaceAll("<", " <")) };
    }),
  );
}

function element(tag, properties, ...children) {
  const node = Object.assign(document.createElement(tag), properties);
  node.append(...children);
  return node;
}

function hit({ location, page, title, text }) {
  const heading = element("b", {}, title === page ? page : `${page} › ${title}`);
  const href = new URL(`./${location}`, import.meta.url);
  return element("li", {}, element("a", { href }, heading, element("small", {}, text.slice(0, 200))));
}

async function show() {
  const note = (text) => [element("li", {}, text)];
  const rows = await (search ??= load()).then(
    (find) => find(input.value).slice(0, HITS_MAX).map(hit),
    (error) => note(`The search index cannot be loaded: ${error.message}`),
  );
  list.replaceChildren(...(rows.length || !input.value ? rows : note("No results")));
}

input.addEventListener("focus", show);
input.addEventListener("input", show);
input.addEventListener("keydown", (event) => event.key === "Enter" && list.querySelector("a")?.click());
list.addEventListener("mousedown", (event) => event.preventDefault()); // Safari would close the list
list.addEventListener("click", () => document.activeElement.blur());
