// @ts-check
// A served console reveals only after the sign-in provider has confirmed the person's groups. The provider needs its own
// cookies for that, so the whole page goes there and comes back. The fields of the form wait in the storage of the tab.

import { notify } from "./action.js";
import { Failure, create } from "./page.js";

const STATUS_UNCONFIRMED = 428;

const page = () => location.pathname.slice(1) + location.search;
const storageKey = () => `reveal ${page()}`;

/**
 * Leaves for the provider if that is why a reveal has failed. It then never returns, so that the form stays busy.
 * @param {HTMLFormElement} form
 * @param {unknown} error Any other error is thrown again.
 * @returns {Promise<never>}
 */
export function leaveIfUnconfirmed(form, error) {
  if (!(error instanceof Failure && error.status === STATUS_UNCONFIRMED)) throw error;
  const values = Object.fromEntries(visibleFields(form).map((field) => [field.name, field.value]));
  sessionStorage.setItem(storageKey(), JSON.stringify(values));
  location.assign(`/sign-in-confirm?${new URLSearchParams({ page: page() })}`);
  return new Promise(() => {});
}

/** Fills the form in again. The person submits it, because the page may show another state by now. */
export function resumeAfterConfirmation() {
  const form = document.forms.namedItem("reveal");
  const saved = form && sessionStorage.getItem(storageKey());
  if (!saved) return;
  sessionStorage.removeItem(storageKey());
  /** @type {Record<string, string>} */
  const values = JSON.parse(saved);
  for (const field of visibleFields(form)) field.value = values[field.name] ?? field.value;
  const note = "The console had to check your sign-in, and has revealed nothing yet. Select Reveal again.";
  notify(create("div", { className: "message neutral", role: "status" }, note));
  form.querySelector("button")?.focus();
}

/** @param {HTMLFormElement} form */
function visibleFields(form) {
  const selected = form.querySelectorAll("input[name]:not([type=hidden]), select[name]");
  return /** @type {(HTMLInputElement | HTMLSelectElement)[]} */ ([...selected]);
}
