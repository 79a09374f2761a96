// @ts-check
// A button acts once. Its progress and its error appear in one place, which is always in sight and is never refreshed.

import { create, describe, request } from "./page.js";

const PROGRESS_MS = 1_000;

/** Guards all buttons and forms of the page, also those that a refresh adds. */
export function guardActions() {
  addEventListener("click", (event) => {
    // The second click of a double click may hit another button, or even the next page.
    const isButton = event.target instanceof Element && event.target.closest("button");
    if (isButton && event.detail > 1) event.preventDefault();
  });
  addEventListener("submit", submit);
  // The browser may bring a page back as it was left.
  addEventListener("pageshow", (event) => event.persisted && location.reload());
}

/**
 * Runs an action, and shows its failure.
 * @param {() => Promise<void>} action
 */
export async function attempt(action) {
  try {
    await action();
  } catch (error) {
    const close = create("button", { onclick: () => notify() }, "Close");
    notify(create("div", { className: "message bad", role: "alert" }, ...describe(error)), close);
  }
}

/**
 * Runs an action with the fields of a form, which is busy meanwhile.
 * @param {HTMLFormElement} form
 * @param {(fields: URLSearchParams) => Promise<void>} action
 */
export function run(form, action) {
  const fields = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  const end = begin(form);
  return attempt(() => action(fields).finally(end));
}

/** @param {SubmitEvent} event */
function submit(event) {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (event.defaultPrevented || form.method !== "post") return;
  const question = event.submitter?.dataset.confirm ?? form.dataset.confirm;
  if (form.ariaBusy || (question && !confirm(question))) {
    event.preventDefault();
  } else if ("keep" in form.dataset) {
    event.preventDefault();
    run(form, (fields) => post(event.submitter?.getAttribute("formaction") ?? form.action, fields));
  } else {
    begin(form);
  }
}

/**
 * Leaves the page only after a success. It then never returns, so that the form stays busy.
 * @param {string} url
 * @param {URLSearchParams} fields
 */
async function post(url, fields) {
  fields.set("script", "yes");
  const response = await request(url, { method: "POST", body: fields });
  location.assign(await response.text());
  await new Promise(() => {});
}

/**
 * Marks a form as busy, and shows how long it waits. Returns the function that ends both.
 * @param {HTMLFormElement} form
 */
function begin(form) {
  const began = Date.now();
  const progress = setInterval(() => {
    const seconds = Math.round((Date.now() - began) / 1_000);
    notify(create("div", { className: "message neutral", role: "status" }, `Waiting for the answer, for ${seconds} s so far.`));
  }, PROGRESS_MS);
  form.ariaBusy = "true";
  notify();
  return () => {
    clearInterval(progress);
    form.ariaBusy = null;
    notify();
  };
}

/** @param {Node[]} nodes */
export function notify(...nodes) {
  document.getElementById("notice")?.replaceChildren(...nodes);
}
