// @ts-check
// What HTML alone cannot do: live updates, long searches, forms that outlast a mistake, revealing a secret and dropping a file.

const REFRESH_MS = 2_000;
// What a page shows is outdated if its refresh takes longer.
const MAX_REFRESH_MS = 8_000;
const REVEAL_MS = 30_000;
const READ_ALOUD_MS = 600_000;

/**
 * @param {string} selector An element that the page is known to have.
 * @param {ParentNode} [root]
 */
function element(selector, root = document) {
  return /** @type {HTMLElement} */ (root.querySelector(selector));
}

/** @param {Response} response */
async function parse(response) {
  return new DOMParser().parseFromString(await response.text(), "text/html");
}

/**
 * Like `fetch`, but throws the message of an error page.
 * @param {string} url
 * @param {RequestInit} [options]
 */
async function request(url, options) {
  const response = await fetch(url, options).catch(() => {
    const advice = document.getElementById("sign-out") ? "Try again later." : "Start kvctl console again.";
    throw new Error(`The console does not respond. ${advice}`);
  });
  if (response.ok) return response;
  const message = (await parse(response)).querySelector("[role=alert]:not([hidden])");
  throw new Error(message?.textContent ?? response.statusText);
}

/**
 * Runs an action, and shows its failure at the top of the page.
 * @param {() => Promise<void>} action
 */
async function attempt(action) {
  const message = await action().then(() => "", (error) => error.message);
  const failure = element("#failure");
  if (failure.textContent !== message) failure.textContent = message;
  failure.hidden = !message;
}

/**
 * Runs an action with the fields of a form, which is busy meanwhile.
 * @param {HTMLFormElement} form
 * @param {(fields: URLSearchParams) => Promise<void>} action
 */
async function submit(form, action) {
  const fields = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  form.ariaBusy = "true";
  await attempt(() => action(fields));
  form.ariaBusy = null;
}

/**
 * Replaces the submission of a form with an action.
 * @param {HTMLFormElement} form
 * @param {(fields: URLSearchParams) => Promise<void>} action
 */
function onSubmit(form, action) {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    submit(form, action);
  });
}

/**
 * Posts a form, and leaves the page only after a success. An error appears in the form, where no refresh removes it.
 * @param {HTMLFormElement} form
 * @param {string} url
 */
function post(form, url) {
  return submit(form, async (fields) => {
    form.querySelector("[role=alert]")?.remove();
    fields.set("script", "yes");
    try {
      location.assign(await (await request(url, { method: "POST", body: fields })).text());
    } catch (error) {
      const textContent = /** @type {Error} */ (error).message;
      form.prepend(Object.assign(document.createElement("p"), { className: "message bad", role: "alert", textContent }));
    }
  });
}

/**
 * Replaces only what differs, so that focus, selection and scroll positions survive.
 * @param {Element} old
 * @param {Element} fresh
 */
function update(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  const counts = [old, fresh].flatMap((one) => [one.childNodes.length, one.children.length]);
  if (new Set(counts).size > 1 || !old.cloneNode().isEqualNode(fresh.cloneNode())) return old.replaceWith(fresh);
  [...fresh.children].forEach((child, index) => update(old.children[index], child));
}

/** The present version of this page. */
async function fetchAgain() {
  const url = new URL(location.href);
  url.searchParams.set("refresh", "yes");
  const deadline = new AbortController();
  setTimeout(() => deadline.abort(), MAX_REFRESH_MS);
  return parse(await request(url.href, { signal: deadline.signal }));
}

async function refresh() {
  if (!document.hidden) {
    await attempt(async () => {
      const page = await fetchAgain();
      for (const old of document.querySelectorAll("[data-live]")) update(old, page.getElementById(old.id) ?? old);
    });
  }
  setTimeout(refresh, REFRESH_MS);
}

/** Loads a page again that an outage has left incomplete, as soon as the outage is over. */
async function recover() {
  const page = document.hidden ? null : await fetchAgain().catch(() => null);
  if (page && !page.getElementById("outage")) location.reload();
  else setTimeout(recover, REFRESH_MS);
}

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
function setUpReveal(form) {
  const [panel, secret] = [element("#revealed"), element("#secret")];
  let timer = 0;
  const hide = () => {
    clearTimeout(timer);
    secret.textContent = "";
    panel.hidden = true;
  };
  onSubmit(form, async (fields) => {
    hide();
    fields.set("script", "yes");
    const text = await (await request(form.action, { method: "POST", body: fields })).text();
    const isAloud = "aloud" in form.dataset;
    // Each group keeps its hyphen, so that the text stays the secret.
    const groups = isAloud ? (text.match(text.includes("-") ? /[^-]*-|[^-]+/g : /.{1,6}/gsu) ?? []) : [text];
    secret.replaceChildren(...groups.map((textContent) => Object.assign(document.createElement("span"), { textContent })));
    panel.hidden = false;
    timer = setTimeout(hide, isAloud ? READ_ALOUD_MS : REVEAL_MS);
  });
  element("#copy").addEventListener("click", () => attempt(() => navigator.clipboard.writeText(secret.textContent ?? "")));
  element("#hide").addEventListener("click", hide);
  document.addEventListener("visibilitychange", hide);
  addEventListener("pagehide", hide);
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
  form.addEventListener("input", discard);
  onSubmit(form, async (fields) => {
    const [started, file] = [discard(), input.files?.[0]];
    fields.set("name", file?.name ?? "");
    const options = { method: "POST", headers: { "content-type": "application/octet-stream" }, body: file };
    const page = await parse(await request(`${form.action}?${fields}`, options));
    if (started === changes) result.replaceChildren(...element("#content", page).children);
  });
  addEventListener("dragover", (event) => event.preventDefault());
  addEventListener("drop", (event) => {
    if (!event.dataTransfer?.files.length) return;
    event.preventDefault();
    input.files = event.dataTransfer.files;
    form.requestSubmit();
  });
}

addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (event.defaultPrevented || form.method !== "post") return;
  const question = event.submitter?.dataset.confirm ?? form.dataset.confirm;
  if (form.ariaBusy || (question && !confirm(question))) return event.preventDefault();
  form.ariaBusy = "true";
  if ("keep" in form.dataset) {
    event.preventDefault();
    post(form, event.submitter?.getAttribute("formaction") ?? form.action);
  }
});

addEventListener("pageshow", () => [...document.forms].forEach((form) => (form.ariaBusy = null)));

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

const listing = document.getElementById("listing");
const [revealForm, importForm] = ["reveal", "import"].map((id) => document.forms.namedItem(id));
if (listing) attempt(() => fill(listing));
if (revealForm) setUpReveal(revealForm);
if (importForm) setUpImport(importForm);
if (document.querySelector("[data-live]")) setTimeout(refresh, REFRESH_MS);
if (document.getElementById("outage")) setTimeout(recover, REFRESH_MS);
const prefilled = document.querySelector("input[autofocus]");
if (prefilled instanceof HTMLInputElement) prefilled.setSelectionRange(prefilled.value.length, prefilled.value.length);
