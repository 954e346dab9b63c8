// Copies keys, and keeps the entries of a form for the button Back and for a new sign-in.
//
// The entries stay in this tab, without secrets. The node renders them again, because only it can make the rows of lists.
// `data-draft` of a form says how its page came about: `opened` by a link, `posted` with entries, or `reviewed`.

/**
 * @typedef {object} Draft
 * @property {string | null} action The form that the entries belong to.
 * @property {string} entries URL-encoded.
 * @property {boolean} hasSecrets Whether a secret was entered, which is not kept.
 * @property {"sent" | "interrupted"} [state] Whether it was sent to be saved, or the node has asked for a sign-in.
 */

const DRAFT = "tidegate-draft";

/**
 * Replaces the draft by what `change` returns. A browser may refuse to store anything.
 * @param {(draft: Draft | null) => Draft | null} change
 */
function changeDraft(change) {
  try {
    sessionStorage.setItem(DRAFT, JSON.stringify(change(JSON.parse(sessionStorage.getItem(DRAFT) ?? "null"))));
  } catch {
    // The form works without a draft.
  }
}

/** @param {HTMLFormElement} form */
function keepEntries(form) {
  const entries = new URLSearchParams([...new FormData(form)].map(([name, text]) => [name, `${text}`]));
  const secrets = [...form.querySelectorAll("[autocomplete]")].map((control) => control.getAttribute("name") ?? "");
  const hasSecrets = secrets.some((name) => entries.get(name));
  ["csrf", ...secrets].forEach((name) => entries.delete(name));
  changeDraft(() => ({ action: form.getAttribute("action"), entries: `${entries}`, hasSecrets }));
}

/**
 * @param {HTMLFormElement} form
 * @param {Draft} draft
 */
async function restoreEntries(form, { action, entries, hasSecrets }) {
  const body = new URLSearchParams(entries);
  body.set("csrf", `${new FormData(form).get("csrf")}`);
  form.inert = true;
  try {
    const response = await fetch(action ?? "", { method: "POST", body });
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const restored = page.querySelector("form[data-draft]");
    if (!restored) return;
    const notice = Object.assign(page.createElement("div"), { className: "notice neutral", role: "status" });
    notice.textContent = `Your entries are restored.${hasSecrets ? " Enter the secrets again." : ""}`;
    restored.before(notice);
    document.querySelector("main")?.replaceChildren(...(restored.parentElement?.children ?? []));
  } finally {
    form.inert = false;
  }
}

/** Restores the entries if the visitor returns to their form, and drops them if they are saved or the form is opened anew. */
function resumeDraft() {
  const form = document.querySelector("form[data-draft]");
  const [navigation] = performance.getEntriesByType("navigation");
  const isReturn = navigation instanceof PerformanceNavigationTiming && navigation.type !== "navigate";
  changeDraft((draft) => {
    if (!draft) return null;
    if (document.querySelector(".gate")) return { ...draft, state: "interrupted" };
    if (!(form instanceof HTMLFormElement) || form.getAttribute("action") !== draft.action) {
      return draft.state === "sent" && !isReturn ? null : draft;
    }
    if (form.dataset.draft === "opened") {
      if (!isReturn && draft.state !== "interrupted") return null;
      restoreEntries(form, draft);
    }
    return { ...draft, state: undefined };
  });
}

/** @param {string} text */
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // A page without HTTPS has no `clipboard`, except on loopback addresses.
  const area = Object.assign(document.createElement("textarea"), { value: text, className: "visually-hidden" });
  document.activeElement?.after(area);
  area.select();
  const isCopied = document.execCommand("copy");
  area.remove();
  if (!isCopied) throw new Error("the browser has refused to copy");
}

// Back and Reload then open the page with GET. They would otherwise fail, or post its form again.
history.replaceState(null, "");
resumeDraft();

for (const type of ["input", "submit"]) {
  document.addEventListener(type, (event) => {
    const form = event.target instanceof Element ? event.target.closest("form") : null;
    if (form?.matches("[data-draft=opened], [data-draft=posted]")) keepEntries(form);
    if (form?.matches("[action$='/sign-out']")) changeDraft(() => null);
    if (event instanceof SubmitEvent && event.submitter?.matches("[data-saves]")) {
      changeDraft((draft) => draft && { ...draft, state: "sent" });
    }
  });
}

for (const button of document.querySelectorAll("[data-copy]")) {
  const say = (/** @type {string} */ text) => button.firstElementChild?.replaceChildren(text);
  button.removeAttribute("hidden");
  button.addEventListener("click", () =>
    copy(button.getAttribute("data-copy") ?? "").then(
      () => say("Copied"),
      () => say("Not copied"),
    ),
  );
  button.addEventListener("blur", () => say("Copy"));
}
