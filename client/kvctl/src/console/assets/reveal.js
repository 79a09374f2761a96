// @ts-check
// Shows a secret for a moment. A refresh may add or replace the form, so the events are those of the document.

import { attempt, run } from "./action.js";
import { leaveIfUnconfirmed, resumeAfterConfirmation } from "./confirm.js";
import { create, element, request } from "./page.js";

const REVEAL_MS = 30_000;
const READ_ALOUD_MS = 600_000;

let timer = 0;
/** The request whose answer is shown. */
let shown = "";

export function setUpReveal() {
  document.addEventListener("submit", (event) => {
    const form = /** @type {HTMLFormElement} */ (event.target);
    if (form.id !== "reveal") return;
    event.preventDefault();
    if (!form.ariaBusy) run(form, (fields) => reveal(form, fields));
  });
  document.addEventListener("click", (event) => {
    const { id } = /** @type {Element} */ (event.target);
    if (id === "copy") attempt(() => navigator.clipboard.writeText(element("#secret").textContent ?? ""));
    if (id === "hide") hide();
  });
  document.addEventListener("visibilitychange", hide);
  addEventListener("pagehide", hide);
  resumeAfterConfirmation();
}

/**
 * @param {HTMLFormElement} form
 * @param {URLSearchParams} fields
 */
async function reveal(form, fields) {
  fields.set("script", "yes");
  const wanted = `${form.action} ${fields}`;
  if (wanted === shown && !element("#revealed").hidden) return;
  hide();
  const response = await request(form.action, { method: "POST", body: fields }).catch((error) => leaveIfUnconfirmed(form, error));
  const text = await response.text();
  // The page may have passed on to another secret meanwhile.
  if (!form.isConnected) return;
  const isAloud = "aloud" in form.dataset;
  // Each group keeps its hyphen, so that the text stays the secret.
  const groups = isAloud ? (text.match(text.includes("-") ? /[^-]*-|[^-]+/g : /.{1,6}/gsu) ?? []) : [text];
  element("#secret").replaceChildren(...groups.map((group) => create("span", {}, group)));
  element("#revealed").hidden = false;
  shown = wanted;
  timer = setTimeout(hide, isAloud ? READ_ALOUD_MS : REVEAL_MS);
}

function hide() {
  clearTimeout(timer);
  document.getElementById("secret")?.replaceChildren();
  document.getElementById("revealed")?.toggleAttribute("hidden", true);
}
