// Ranks the sections of the generator's search.json by BM25. The theme's own search requires every
// word of a query and has no stemming, so it finds nothing for "How do I add a broker?".

const STOP_WORDS = new Set(
  `a about an and any are as at be by can could do does for from get happen happens has have how i
  if in into is it its me mean much must my of on or our s should that the their them there this to use we
  what when where which who why will with would you your`.split(/\s+/),
);
const SYNONYMS = new Map(
  Object.entries({
    died: "die", dies: "die", kept: "keep", loss: "lose", lost: "lose", sent: "send",
    leader: "master", follower: "slave", partitions: "queue", user: "account", users: "account",
  }),
);
// The index and these pages mention everything, and are seldom the answer.
const BACKGROUND = /^($|architecture|changelog|contributing|decisions|internals|reference.(api|cli)|operating.runbooks|testing)/;
const WEIGHTS = { heading: 2, page: 1, phrase: 0.5, background: 0.6 };

function stem(word) {
  return (SYNONYMS.get(word) ?? word)
    .replace(/(?<=..)ie[sd]$/, "y")
    .replace(/(?<=..[^su])s$/, "")
    .replace(/(?<=...)(ing|ed|ion|e)$/, "")
    .replace(/(?<=..)(.)\1$/, "$1");
}

/** The stems of a text. A name such as `retention_hours` counts both as a whole and in parts. */
function terms(text) {
  return (text.toLowerCase().match(/[\p{L}\d_]+/gu) ?? [])
    .flatMap((word) => (word.includes("_") ? [word, ...word.split("_")] : word))
    .filter((word) => word && !STOP_WORDS.has(word))
    .map(stem);
}

/** How often each term of a text occurs, and each phrase of two terms. */
function counts(text) {
  const words = terms(text);
  const phrases = words.slice(1).map((word, at) => `${words[at]} ${word}`);
  const found = new Map();
  for (const term of [...words, ...phrases]) found.set(term, (found.get(term) ?? 0) + 1);
  return found;
}

/** Takes sections as {location, page, title, text}; returns a function that finds the best of each page. */
export function ranking(sections) {
  const indexed = sections.map((section) => ({
    section,
    path: section.location.split("#")[0],
    heading: counts(section.title),
    page: counts(section.page),
    body: counts(section.text),
  }));
  const meanSize = indexed.reduce((sum, each) => sum + each.body.size, 0) / indexed.length;

  function match({ heading, page, body }, term) {
    const count = body.get(term) ?? 0;
    const inBody = (2.2 * count) / (count + 1.2 * (0.6 + (0.4 * body.size) / meanSize));
    const inHeading = (WEIGHTS.heading * heading.has(term)) / (0.8 + 0.04 * heading.size);
    return inBody + Math.max(inHeading, WEIGHTS.page * page.has(term));
  }

  return (query) => {
    const scores = new Map();
    for (const term of counts(query).keys()) {
      const matching = indexed.filter((each) => match(each, term) > 0);
      const rarity = Math.log(1 + indexed.length / matching.length);
      const weight = term.includes(" ") ? WEIGHTS.phrase * rarity : rarity;
      for (const each of matching) {
        const share = BACKGROUND.test(each.path) ? WEIGHTS.background : 1;
        scores.set(each, (scores.get(each) ?? 0) + share * weight * match(each, term));
      }
    }
    const best = new Map();
    for (const [{ path, section }] of [...scores].sort((one, other) => other[1] - one[1])) {
      if (!best.has(path)) best.set(path, section);
    }
    return [...best.values()];
  };
}
