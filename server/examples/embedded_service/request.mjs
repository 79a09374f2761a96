// Requests to the shop. Each ends in time, and fails in words for the customer.

// Longer than the shop waits for the other nodes, because its error then names the cause.
const TIMEOUT_MS = 60_000;
const TOO_LARGE = 413;

/** Sent with each request. */
export const headers = { authorization: "" };

/** An error in words for the customer. The page shows the text of no other error. */
export class Problem extends Error {
  /** @param {string} message @param {number} [status] */
  constructor(message, status) {
    super(message);
    this.status = status;
  }
}

/** @param {unknown} error @returns {string} */
export function explain(error) {
  if (error instanceof Problem) return error.message;
  console.error(error);
  return "This page has failed. Reload it.";
}

/** Returns the whole body, because a node can also hang in the middle of an answer.
 * @param {string} method @param {string} path @param {unknown} [json] @returns {Promise<Blob>} */
export async function request(method, path, json, timeoutMs = TIMEOUT_MS) {
  /** @returns {never} */
  const noAnswer = () => {
    const advice = method === "GET" ? "If it has a new certificate, reload this page." : "When it is back, check whether your action has taken effect.";
    throw new Problem(`This node does not answer. ${advice}`);
  };
  const timeout = new AbortController();
  setTimeout(() => timeout.abort(), timeoutMs);
  const response = await fetch(path, { method, body: JSON.stringify(json), headers, signal: timeout.signal }).catch(noAnswer);
  if (response.status === TOO_LARGE) throw new Problem("What you have entered is too large.");
  const body = await response.blob().catch(noAnswer);
  if (!response.ok) throw new Problem(await body.text(), response.status);
  return body;
}

/** @param {string} path @param {number} [timeoutMs] @returns {Promise<any>} */
export async function read(path, timeoutMs) {
  return JSON.parse(await (await request("GET", path, undefined, timeoutMs)).text());
}
