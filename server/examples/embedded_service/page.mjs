// All text from the server goes into `textContent` or `value`, so it never becomes HTML.

/** @typedef {{ url: string, token: string }} Webhook */
/** @typedef {{ name: string, greeting: string, report_minutes: number, mail_password?: string | null, webhooks: Webhook[] }} Settings */
/** @typedef {{ settings: Settings, base: unknown, fixed?: string[][] }} Form */
/** @typedef {{ revision: number, at: number, fields: string[][], by: string }} Change */
/** @typedef {{ findings: string[], is_set_up: boolean, certificate: string, key: number | null, runs_job: boolean }} Status */

let authorization = "";
// What the fields were filled from. A save sends it back with the changes.
/** @type {Form | undefined} */
let form;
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

/** @param {string} method @param {string} path @param {string} [body] @returns {Promise<Response>} */
async function request(method, path, body) {
  const response = await fetch(path, { method, body, headers: { authorization } });
  if (!response.ok) throw new Error(await response.text());
  return response;
}

/** Shows the result of an action. After an error, the fields keep what was typed.
 * @param {EventTarget} target @param {string} type @param {() => Promise<string>} action @returns {void} */
function on(target, type, action) {
  target.addEventListener(type, async (event) => {
    event.preventDefault();
    const message = Object.assign(byId("message"), { className: "", textContent: "Please wait…" });
    try {
      const result = await action();
      await refreshStatus();
      message.textContent = result;
    } catch (error) {
      message.className = "error";
      message.textContent = error instanceof Error ? error.message : String(error);
    }
  });
}

/** @returns {Promise<void>} */
async function showStatus() {
  /** @type {Status} */
  const status = await (await request("GET", "/status")).json();
  const findings = status.findings.length ? status.findings : ["Nothing needs your attention."];
  byId("findings").replaceChildren(...findings.map((finding) => element("li", finding)));
  byId("set-up").hidden = status.is_set_up;
  byId("certificate").textContent = status.certificate;
  byId("key").textContent = String(status.key ?? "?");
  byId("job").textContent = status.runs_job ? "This node writes the reports." : "This node does not write the reports now.";
}

/** Without an answer, nothing of the earlier status stays.
 * @returns {Promise<void>} */
async function refreshStatus() {
  await showStatus().catch((error) => {
    byId("findings").replaceChildren(element("li", `The status is unknown: ${error.message}`));
    byId("certificate").textContent = byId("key").textContent = "?";
    byId("job").textContent = "";
  });
}

/** @returns {Promise<void>} */
async function followStatus() {
  await refreshStatus();
  setTimeout(followStatus, 2000);
}

/** @returns {Promise<void>} */
async function showSettings() {
  form = /** @type {Form} */ (await (await request("GET", "/settings")).json());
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

  /** @type {Change[]} */
  const changes = await (await request("GET", "/history")).json();
  byId("history").replaceChildren(...changes.slice(0, 20).map((change, position) => historyRow(change, changes.slice(0, position))));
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
    if (later.length > 0 && !(await confirmUndo(later))) return "";
    await request("POST", `/undo/${change.revision - 1}`, JSON.stringify(form));
    await showSettings();
    return "The earlier settings are back.";
  });
  const row = document.createElement("tr");
  row.append(element("td", new Date(change.at).toLocaleString()), element("td", change.by), element("td", fieldsOf(change)));
  row.insertCell().append(undo);
  return row;
}

/** @param {Change[]} later @returns {Promise<boolean>} */
function confirmUndo(later) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("confirm-undo"));
  byId("later").replaceChildren(...later.map((change) => element("li", `${fieldsOf(change)} (${change.by})`)));
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "undo"), { once: true }));
}

/** @param {Uint8Array} bytes @returns {string} */
function base64(bytes) {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

on(byId("sign-in"), "submit", async () => {
  const bytes = new TextEncoder().encode(`${field("person").value}:${field("password").value}`);
  authorization = `Basic ${base64(bytes)}`;
  await showStatus();
  byId("sign-in").hidden = true;
  byId("admin").hidden = false;
  setTimeout(followStatus, 2000);
  await showSettings();
  return "";
});

on(byId("settings"), "submit", async () => {
  if (!form) throw new Error("Reload the settings first.");
  const settings = { ...form.settings, name: field("name").value, greeting: field("greeting").value };
  if (!field("report_minutes").disabled) settings.report_minutes = field("report_minutes").valueAsNumber;
  settings.webhooks = Array.from(byId("webhooks").children, (row) => ({
    url: field("url", row).value,
    token: field("token", row).value || (shownTokens.get(row) ?? ""),
  }));
  // Without one of these, the placeholder goes back, which keeps the stored password.
  if (field("remove_password").checked) settings.mail_password = null;
  if (field("mail_password").value) settings.mail_password = field("mail_password").value;
  await request("PUT", "/settings", JSON.stringify({ ...form, settings }));
  await showSettings();
  return "The settings are saved.";
});

byId("add-webhook").addEventListener("click", () => byId("webhooks").append(webhookRow({ url: "https://", token: "" })));

on(byId("reload"), "click", async () => {
  await showSettings();
  return "";
});

on(byId("upload"), "submit", async () => {
  /** @param {File} file @returns {Promise<{ name: string, base64: string }>} */
  const read = async (file) => ({ name: file.name, base64: base64(new Uint8Array(await file.arrayBuffer())) });
  const files = await Promise.all(Array.from(field("files").files ?? [], read));
  const upload = JSON.stringify({ files, password: field("file_password").value || null });
  const warnings = await (await request("PUT", "/certificate", upload)).text();
  /** @type {HTMLFormElement} */ (byId("upload")).reset();
  return `The certificate is stored. New connections use it.\n${warnings}`;
});

on(byId("rotate"), "click", async () => {
  const version = await (await request("POST", "/key")).text();
  return `Version ${version} of the key encrypts as soon as all nodes have it.`;
});

on(byId("backup"), "click", async () => {
  const href = URL.createObjectURL(await (await request("POST", "/backup")).blob());
  Object.assign(document.createElement("a"), { href, download: `shop-${new Date().toISOString().slice(0, 10)}.hfb` }).click();
  URL.revokeObjectURL(href);
  return "Keep the backup on another machine. Only the recovery secret opens it.";
});
