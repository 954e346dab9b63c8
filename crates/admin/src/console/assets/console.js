// What the console adds to its pages in a browser that runs scripts: live updates, local times and shortcuts.

/** Time in ms without an event after which a connection counts as lost. The node sends one every 5 s. */
const SILENCE_MS = 12_000;
/** Time in ms before a refused connection is tried again. */
const RETRY_MS = 3_000;

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });
const calendar = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
const complete = new Intl.DateTimeFormat(undefined, { dateStyle: "full", timeStyle: "long" });

/**
 * Shows times in the zone of the browser, and with their date unless it is today.
 * @param {ParentNode} root
 */
function localize(root) {
  const today = new Date().toDateString();
  for (const time of root.querySelectorAll("time")) {
    const at = new Date(time.dateTime);
    time.textContent = (at.toDateString() === today ? clock : calendar).format(at);
    time.title = complete.format(at);
  }
}

/**
 * @param {string} markup
 * @returns {DocumentFragment}
 */
function parse(markup) {
  const template = document.createElement("template");
  template.innerHTML = markup;
  localize(template.content);
  return template.content;
}

/**
 * Makes `shown` equal to `wanted`, but keeps the nodes that both have, so that focus, selection and typed text stay.
 * Children with an id are matched by it: a button never changes its meaning under the pointer.
 * @param {Node} shown
 * @param {Node} wanted
 */
function morph(shown, wanted) {
  if (!(shown instanceof Element && wanted instanceof Element)) {
    if (shown.nodeValue !== wanted.nodeValue) shown.nodeValue = wanted.nodeValue;
    return;
  }
  if (shown.isEqualNode(wanted)) return;
  for (const name of shown.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) shown.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (name !== "open" && shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  const key = (/** @type {Node} */ node) => `${node.nodeName}#${node instanceof Element ? node.id : ""}`;
  const unused = [...shown.childNodes];
  const children = [...wanted.childNodes].map((child) => {
    const at = unused.findIndex((candidate) => key(candidate) === key(child));
    if (at < 0) return child;
    const [kept] = unused.splice(at, 1);
    morph(kept, child);
    return kept;
  });
  unused.forEach((child) => child.remove());
  children.forEach((child, at) => {
    if (shown.childNodes[at] !== child) shown.insertBefore(child, shown.childNodes[at] ?? null);
  });
}

/** @param {DocumentFragment} content The whole content of the page, rendered again. */
function update(content) {
  const focused = document.activeElement;
  for (const wanted of content.querySelectorAll("[data-live]")) {
    const shown = document.getElementById(wanted.id);
    if (shown) morph(shown, wanted);
  }
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

/**
 * @param {HTMLElement} feed
 * @param {DocumentFragment} item
 */
function prepend(feed, item) {
  feed.prepend(item);
  while (feed.childElementCount > Number(feed.dataset.feedMax ?? 200)) feed.lastElementChild?.remove();
  document.querySelector("[data-feed-empty]")?.setAttribute("hidden", "");
}

/**
 * Receives events while the page is visible and not paused. A hidden page gives up its connection, because a browser
 * opens only six to one node.
 * @param {string} url
 * @param {(content: DocumentFragment) => void} show
 */
function follow(url, show) {
  const indicator = document.getElementById("connection");
  const pause = document.querySelector("[data-pause]");
  /** @type {EventSource | undefined} */
  let source;
  let timer = 0;
  let isPaused = false;

  const indicate = (/** @type {string} */ tone, /** @type {string} */ text) => {
    if (!indicator || indicator.textContent === text) return;
    indicator.className = `badge ${tone}`;
    indicator.textContent = text;
  };
  const reconnectAfter = (/** @type {number} */ delayMs) => {
    clearTimeout(timer);
    timer = window.setTimeout(() => {
      indicate("bad", "Not connected");
      connect();
    }, delayMs);
  };
  const received = () => {
    indicate("good", "Live");
    reconnectAfter(SILENCE_MS);
  };
  const disconnect = () => {
    source?.close();
    clearTimeout(timer);
  };
  const connect = () => {
    disconnect();
    if (isPaused) indicate("neutral", "Paused");
    if (isPaused || document.hidden) return;
    source = new EventSource(url);
    source.addEventListener("open", received);
    source.addEventListener("heartbeat", received);
    source.addEventListener("message", (event) => show(parse(JSON.parse(event.data))));
    source.addEventListener("error", () => reconnectAfter(RETRY_MS), { once: true });
    reconnectAfter(SILENCE_MS);
  };

  pause?.removeAttribute("hidden");
  pause?.addEventListener("click", () => {
    isPaused = !isPaused;
    pause.textContent = isPaused ? "Resume" : "Pause";
    connect();
  });
  document.addEventListener("visibilitychange", connect);
  window.addEventListener("pagehide", disconnect);
  connect();
}

localize(document);

const feed = document.querySelector("[data-feed]");
if (feed instanceof HTMLElement) follow(feed.dataset.feed ?? "", (item) => prepend(feed, item));
else if (document.querySelector("[data-updates]")) follow(location.pathname + location.search, update);

document.addEventListener("submit", (event) => {
  const question = event.target instanceof HTMLFormElement && event.target.dataset.confirm;
  if (question && !confirm(question)) event.preventDefault();
});

document.addEventListener("change", ({ target }) => {
  if (target instanceof Element && target.matches("[data-autosubmit] :is(select, [type=checkbox])")) {
    target.closest("form")?.requestSubmit();
  }
});

document.addEventListener("keydown", (event) => {
  const search = document.querySelector("input[type=search]");
  const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
  if (event.key === "/" && !isTyping && search instanceof HTMLElement) {
    event.preventDefault();
    search.focus();
  }
});
