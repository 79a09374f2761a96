// All text from the server goes into `textContent` or `value`, so it never becomes HTML.

import { Problem, explain, headers, read, request } from "./request.mjs";

/** @typedef {{ url: string, token: string }} Webhook */
/** @typedef {{ name: string, greeting: string, report_minutes: number, mail_password?: string | null, webhooks: Webhook[] }} Settings */
/** @typedef {{ settings: Settings, base: unknown, fixed?: string[][] }} Form */
/** @typedef {{ revision: number, at: number, fields: string[][], by: string }} Change */
/** @typedef {{ subject: string, until: number, fingerprint: string }} Certificate */
/** @typedef {{ settings_revision: number, latest_key: number, fingerprint: string, earlier_certificates: Certificate[] }} Stored */
/** @typedef {{ findings: string[], is_set_up: boolean, certificate: Certificate, key: number | null, runs_job: boolean, stored: Stored | null }} Status */

const POLL_INTERVAL_MS = 2000;
const POLL_TIMEOUT_MS = 5000;
const MAX_UPLOAD_BYTES = 1_000_000;
const QUESTION = 428;

// The state that the page shows. A button names it, and the server refuses if the state has changed.
/** @type {Stored | null} */
let stored = null;
// When the status and the settings were last known to be current.
let statusAt = new Date();
let settingsAt = new Date();
let settingsRevision = -1;
let refreshing = Promise.resolve();
// What the fields were filled from. A save sends it back with the changes.
/** @type {Form | undefined} */
let form;
let filledValues = "";
// The token that the form has shown for each row. It moves with its row, and keeps the stored token if it goes back.
/** @type {WeakMap<Element, string>} */
const shownTokens = new WeakMap();

/** @param {string} id @returns {HTMLElement} */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
/** @param {string} name @param {ParentNode} [within] @returns {HTMLInputElement} */
const field = (name, within = document) => /** @type {HTMLInputElement} */ (within.querySelector(`[name=${name}]`));

/** @param {string} tag @param {string} text @returns {HTMLElement} */
function element(tag, text) {
  return Object.assign(document.createElement(tag), { textContent: text });
}

/** Runs an action, never twice at a time, and shows its result. After an error, the fields keep what was typed.
 * @param {EventTarget} target @param {string} type @param {() => Promise<string>} action @returns {void} */
function on(target, type, action) {
  let isRunning = false;
  target.addEventListener(type, async (event) => {
    event.preventDefault();
    if (isRunning) return;
    isRunning = true;
    const message = Object.assign(byId("message"), { className: "", textContent: "Please wait…" });
    try {
      const result = await action();
      await refreshInTurn();
      Object.assign(message, { className: "", textContent: result });
    } catch (error) {
      Object.assign(message, { className: "error", textContent: explain(error) });
    }
    isRunning = false;
  });
}

/** @param {string} question @param {string[]} reasons @param {string} yes @returns {Promise<boolean>} */
function ask(question, reasons, yes) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("question"));
  byId("question-text").textContent = question;
  byId("reasons").replaceChildren(...reasons.map((reason) => element("li", reason)));
  byId("agree").textContent = yes;
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true }));
}

/** @param {Certificate} certificate @returns {string} */
function describe({ subject, until, fingerprint }) {
  return `${subject}, valid until ${new Date(until).toLocaleDateString()} (${fingerprint.slice(0, 8)})`;
}

/** Keeps the person's choice for as long as the list is the same.
 * @param {Certificate[]} certificates @returns {void} */
function showEarlier(certificates) {
  const options = certificates.map((certificate) => new Option(describe(certificate), certificate.fingerprint));
  const list = field("earlier");
  if (list.textContent !== options.map((option) => option.text).join("")) list.replaceChildren(...options);
  byId("previous").hidden = options.length === 0;
}

/** @param {Status} status @returns {void} */
function showStatus(status) {
  const findings = status.findings.length ? status.findings : ["Nothing needs your attention."];
  byId("findings").replaceChildren(...findings.map((finding) => element("li", finding)));
  byId("set-up").hidden = status.is_set_up;
  byId("certificate").textContent = describe(status.certificate);
  byId("key").textContent = String(status.key ?? "?");
  byId("job").textContent = status.runs_job ? "This node writes the reports." : "This node does not write the reports now.";
  if (!status.stored) return;
  stored = status.stored;
  showEarlier(stored.earlier_certificates);
  const latestKey = stored.latest_key;
  byId("next-key").textContent = latestKey === status.key ? "" : `Version ${latestKey} follows as soon as all nodes have it.`;
}

/** Nothing stays that says that the node works.
 * @param {unknown} error @returns {void} */
function showUnknownStatus(error) {
  const unknown = `The status is unknown since ${statusAt.toLocaleString()}.`;
  byId("outdated").textContent = `${unknown} ${explain(error)}`;
  byId("findings").replaceChildren(element("li", unknown));
  byId("certificate").textContent = byId("key").textContent = "?";
  byId("job").textContent = byId("next-key").textContent = "";
}

/** @returns {Stored} */
function shownState() {
  if (!stored) throw new Problem("This needs most of the nodes, and they have not answered yet.");
  return stored;
}

/** Brings the whole page up to date, or says since when it is not.
 * @returns {Promise<void>} */
async function refresh() {
  /** @type {Status} */
  let status;
  try {
    status = await read("/status", POLL_TIMEOUT_MS);
    showStatus(status);
    statusAt = new Date();
  } catch (error) {
    return showUnknownStatus(error);
  }
  try {
    if (!status.stored) throw new Problem("This node cannot read them now. The findings may say why.");
    if (status.stored.settings_revision !== settingsRevision) await showSettings({ isPoll: true });
    settingsRevision = status.stored.settings_revision;
    settingsAt = new Date();
    byId("outdated").textContent = "";
  } catch (error) {
    byId("outdated").textContent = `The settings and the history are unknown since ${settingsAt.toLocaleString()}. ${explain(error)}`;
  }
}

/** One refresh follows the other, so an older answer never replaces a newer one.
 * @returns {Promise<void>} */
function refreshInTurn() {
  refreshing = refreshing.then(refresh);
  return refreshing;
}

/** @returns {Promise<void>} */
async function poll() {
  await refreshInTurn();
  setTimeout(poll, POLL_INTERVAL_MS);
}

/** @returns {string} */
function typedValues() {
  return JSON.stringify(Array.from(byId("settings").querySelectorAll("input"), (input) => [input.value, input.checked]));
}

/** Reads the form first, so the history lacks no change that an undo from this form takes back.
 * @returns {Promise<void>} */
async function showSettings({ isPoll = false } = {}) {
  const timeoutMs = isPoll ? POLL_TIMEOUT_MS : undefined;
  /** @type {Form} */
  const newest = await read("/settings", timeoutMs);
  /** @type {Change[]} */
  const changes = await read("/history", timeoutMs);
  byId("history").replaceChildren(...changes.slice(0, 20).map((change, position) => historyRow(change, changes.slice(0, position))));
  const isEdited = form !== undefined && typedValues() !== filledValues;
  if (!isPoll || !isEdited) fillForm(newest);
  byId("changed").hidden = JSON.stringify(form) === JSON.stringify(newest);
}

/** @param {Form} newest @returns {void} */
function fillForm(newest) {
  form = newest;
  const { settings, fixed = [] } = form;
  field("name").value = settings.name;
  field("greeting").value = settings.greeting;
  field("report_minutes").value = String(settings.report_minutes);
  field("mail_password").value = "";
  field("mail_password").placeholder = settings.mail_password ? "unchanged" : "not set";
  field("remove_password").checked = false;
  // Stored settings may be invalid, and this page is there to repair them.
  byId("webhooks").replaceChildren(...(Array.isArray(settings.webhooks) ? settings.webhooks : []).map(webhookRow));
  for (const name of ["name", "greeting", "report_minutes", "mail_password", "webhooks"]) {
    field(name).disabled = fixed.some(([first]) => first === name);
  }
  field("remove_password").disabled = field("mail_password").disabled;
  byId("fixed").hidden = fixed.length === 0;
  filledValues = typedValues();
}

/** @param {Webhook} webhook @returns {Element} */
function webhookRow({ url, token }) {
  const template = /** @type {HTMLTemplateElement} */ (byId("webhook"));
  const row = /** @type {Element} */ (template.content.children[0].cloneNode(true));
  shownTokens.set(row, token);
  field("url", row).value = url;
  field("token", row).placeholder = token ? "unchanged" : "not set";
  field("up", row).addEventListener("click", () => row.previousElementSibling?.before(row));
  field("remove", row).addEventListener("click", () => row.remove());
  return row;
}

/** @param {Change} change @returns {string} */
function fieldsOf(change) {
  return change.fields.map((parts) => parts.join(" › ").replaceAll("_", " ")).join(", ");
}

/** @param {Change} change @param {Change[]} later @returns {HTMLElement} */
function historyRow(change, later) {
  const undo = Object.assign(element("button", "Undo"), { title: "Return to the settings before this change" });
  on(undo, "click", async () => {
    // The form may be refreshed while the question is open.
    const shown = form;
    const reasons = later.map((other) => `${fieldsOf(other)} (${other.by})`);
    if (later.length > 0 && !(await ask("This also takes back the later changes:", reasons, "Undo all of them"))) return "";
    await request("POST", `/undo/${change.revision - 1}`, shown);
    await showSettings();
    return "The earlier settings are back.";
  });
  const row = document.createElement("tr");
  row.append(element("td", new Date(change.at).toLocaleString()), element("td", change.by), element("td", fieldsOf(change)));
  row.insertCell().append(undo);
  return row;
}

/** Asks the person first if the server doubts that the certificate is the right one.
 * @param {string} path @param {object} details @returns {Promise<string>} */
async function replaceCertificate(path, details) {
  const host = location.hostname.replaceAll(/[[\]]/g, "");
  const replacement = { ...details, shown: shownState().fingerprint, host };
  /** @type {Blob} */
  let warnings;
  try {
    warnings = await request("PUT", path, { ...replacement, is_confirmed: false });
  } catch (error) {
    if (!(error instanceof Problem) || error.status !== QUESTION) throw error;
    const isConfirmed = await ask("Do you want to use this certificate on all nodes?", error.message.split("\n"), "Use it anyway");
    if (!isConfirmed) return "The certificate in use stays.";
    warnings = await request("PUT", path, { ...replacement, is_confirmed: true });
  }
  /** @type {HTMLFormElement} */ (byId("upload")).reset();
  return `New connections use this certificate. “Go back” returns to an earlier one.\n${await warnings.text()}`;
}

/** @param {File} file @returns {Promise<{ name: string, base64: string }>} */
async function encodeFile(file) {
  if (file.size > MAX_UPLOAD_BYTES) throw new Problem(`${file.name} is too large for a certificate or a key.`);
  const bytes = await file.arrayBuffer().catch(() => {
    throw new Problem(`${file.name} was changed or removed. Choose the files again.`);
  });
  return { name: file.name, base64: base64(new Uint8Array(bytes)) };
}

/** @param {Uint8Array} bytes @returns {string} */
function base64(bytes) {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

/** The second click of a double click can come after the action has ended, and would act on its result.
 * @param {MouseEvent} event @returns {void} */
function ignoreDoubleClick(event) {
  const isAction = event.target instanceof HTMLButtonElement && !field("webhooks").contains(event.target);
  if (isAction && event.detail > 1) {
    event.preventDefault();
    event.stopPropagation();
  }
}

document.addEventListener("click", ignoreDoubleClick, { capture: true });
// A key that is held down would press its button again and again.
document.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && event.repeat) event.preventDefault();
});

on(byId("sign-in"), "submit", async () => {
  const bytes = new TextEncoder().encode(`${field("person").value}:${field("password").value}`);
  headers.authorization = `Basic ${base64(bytes)}`;
  showStatus(await read("/status"));
  statusAt = settingsAt = new Date();
  byId("sign-in").hidden = true;
  byId("admin").hidden = false;
  setTimeout(poll, POLL_INTERVAL_MS);
  await showSettings();
  return "";
});

on(byId("settings"), "submit", async () => {
  if (!form) throw new Problem("Reload the settings first.");
  const settings = { ...form.settings, name: field("name").value, greeting: field("greeting").value };
  if (!field("report_minutes").disabled) settings.report_minutes = field("report_minutes").valueAsNumber;
  settings.webhooks = Array.from(byId("webhooks").children, (row) => ({
    url: field("url", row).value,
    token: field("token", row).value || (shownTokens.get(row) ?? ""),
  }));
  // Without one of these, the placeholder goes back, which keeps the stored password.
  if (field("remove_password").checked) settings.mail_password = null;
  if (field("mail_password").value) settings.mail_password = field("mail_password").value;
  await request("PUT", "/settings", { ...form, settings });
  await showSettings();
  return "The settings are saved.";
});

byId("add-webhook").addEventListener("click", () => byId("webhooks").append(webhookRow({ url: "https://", token: "" })));

on(byId("reload"), "click", async () => {
  await showSettings();
  return "";
});

on(byId("upload"), "submit", async () => {
  const files = await Promise.all(Array.from(field("files").files ?? [], encodeFile));
  return replaceCertificate("/certificate", { files, password: field("file_password").value || null });
});

on(byId("go-back"), "click", () => replaceCertificate(`/certificate/${field("earlier").value}`, {}));

on(byId("rotate"), "click", async () => {
  const version = await (await request("POST", `/key/${shownState().latest_key}`)).text();
  return `The key is rotated to version ${version}.`;
});

on(byId("backup"), "click", async () => {
  const href = URL.createObjectURL(await request("POST", "/backup"));
  Object.assign(document.createElement("a"), { href, download: `shop-${new Date().toISOString().slice(0, 10)}.hfb` }).click();
  URL.revokeObjectURL(href);
  return "Keep the backup on another machine. Only the recovery secret opens it.";
});
