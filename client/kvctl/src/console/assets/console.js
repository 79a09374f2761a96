// @ts-check
// What HTML alone cannot do. This module has long searches, dropping a file and keyboard shortcuts, and starts the others.

import { attempt, guardActions, run } from "./action.js";
import { element, parse, request } from "./page.js";
import { keepCurrent } from "./refresh.js";
import { setUpReveal } from "./reveal.js";

/**
 * Continues a scan that stopped before the page was full.
 * @param {HTMLElement} listing
 */
async function fill(listing) {
  const rows = element("tbody", listing);
  while (rows.children.length < Number(listing.dataset.rows)) {
    const next = listing.querySelector("[rel=next]");
    if (!(next instanceof HTMLAnchorElement)) return;
    next.textContent = "Searching…";
    const page = await parse(await request(next.href).finally(() => (next.textContent = "Continue")));
    rows.append(...element("#listing tbody", page).children);
    element("#more").replaceWith(element("#more", page));
  }
}

/** @param {HTMLFormElement} form */
function setUpImport(form) {
  const input = /** @type {HTMLInputElement} */ (element("[type=file]", form));
  const result = element("#dry-run");
  // A dry run is shown only while the form still has the file and the options that it was made with.
  let changes = 0;
  const discard = () => {
    result.replaceChildren();
    return ++changes;
  };
  /** @param {URLSearchParams} fields */
  const dryRun = async (fields) => {
    const [started, file] = [discard(), input.files?.[0]];
    fields.set("name", file?.name ?? "");
    const options = { method: "POST", headers: { "content-type": "application/octet-stream" }, body: file };
    const page = await parse(await request(`${form.action}?${fields}`, options));
    if (started === changes) result.replaceChildren(...element("#content", page).children, element("#as-of", page));
  };
  form.addEventListener("input", discard);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    run(form, dryRun);
  });
  addEventListener("dragover", (event) => event.preventDefault());
  addEventListener("drop", (event) => {
    if (!event.dataTransfer?.files.length) return;
    event.preventDefault();
    input.files = event.dataTransfer.files;
    form.requestSubmit();
  });
}

addEventListener("keydown", (event) => {
  const target = /** @type {HTMLElement} */ (event.target);
  const search = document.querySelector("[name=search]");
  if (event.key === "/" && search instanceof HTMLInputElement && !target.matches("input, textarea, select")) {
    event.preventDefault();
    search.focus();
    search.select();
  } else if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && target instanceof HTMLTextAreaElement) {
    target.form?.requestSubmit();
  }
});

guardActions();
keepCurrent();
setUpReveal();
const listing = document.getElementById("listing");
if (listing) attempt(() => fill(listing));
const importForm = document.forms.namedItem("import");
if (importForm) setUpImport(importForm);
const prefilled = document.querySelector("input[autofocus]");
if (prefilled instanceof HTMLInputElement) prefilled.setSelectionRange(prefilled.value.length, prefilled.value.length);
