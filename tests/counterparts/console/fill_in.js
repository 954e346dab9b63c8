// Fills in a form of the console and saves it. The browser parses each page and collects its fields, but paints nothing,
// so that all forms take seconds. The function knows no declarations: it finds the controls by the paths of the values.

/**
 * @param {string} path The address of the form.
 * @param {Record<string, unknown>} values
 * @returns {Promise<string>} The path of the saved entity's page, or else the text of the page that is in the way.
 */
export async function fillIn(path, values) {
  let response = await fetch(path);
  let page = new DOMParser().parseFromString(await response.text(), "text/html");

  /** @param {string} selector */
  const all = (selector) => /** @type {HTMLInputElement[]} */ ([...page.querySelectorAll(`main ${selector}`)]);

  /** @param {HTMLInputElement} button */
  async function press(button) {
    const form = /** @type {HTMLFormElement} */ (button.form);
    // As in a submitted form, lines end with CR LF.
    const fields = [...new FormData(form, button)].map(([name, text]) => [name, `${text}`.replace(/\r?\n/g, "\r\n")]);
    response = await fetch(form.getAttribute("action") ?? "", { method: "POST", body: new URLSearchParams(fields) });
    page = new DOMParser().parseFromString(await response.text(), "text/html");
  }

  /**
   * @param {string} name
   * @param {object} elements
   */
  async function enterRows(name, elements) {
    const entries = Object.entries(elements);
    const rows = () => all(`[name="${name}"]`).map((row) => `${name}.${row.value}`);
    while (rows().length > 0) await press(all(`[name=_remove][value="${rows().pop()}"]`)[0]);
    while (rows().length < entries.length) await press(all(`[name=_add][value="${name}"]`)[0]);
    for (const [at, [key, value]] of entries.entries()) {
      if (!Array.isArray(elements)) await enter(`${rows()[at]}.key`, key);
      await enter(`${rows()[at]}.value`, value);
    }
  }

  /**
   * @param {string} name
   * @param {unknown} value
   */
  async function enter(name, value) {
    const controls = all(`[name="${name}"]`);
    if (all(`[name=_add][value="${name}"]`).length > 0) {
      await enterRows(name, value ?? []);
    } else if (value instanceof Object && !Array.isArray(value) && !("id" in value)) {
      controls.forEach((box) => (box.checked = true));
      for (const [member, inner] of Object.entries(value)) await enter(`${name}.${member}`, inner);
    } else if (controls[0]?.type === "checkbox") {
      controls.forEach((box) => (box.checked = Array.isArray(value) ? value.includes(box.value) : value === true));
    } else if (controls.length > 0) {
      const text = value instanceof Object && "id" in value ? value.id : value;
      controls[0].value = Array.isArray(text) ? text.join("\n") : `${text ?? ""}`;
    } else {
      throw new Error(`${path} has no control for ${name}`);
    }
  }

  for (const [name, value] of Object.entries(values)) await enter(name, value);
  for (const step of ["review", "save"]) {
    const [button] = all(`[name=_step][value=${step}]`);
    if (!button) return page.querySelector("main")?.textContent ?? "";
    await press(button);
  }
  return new URL(response.url).pathname;
}
