// @ts-check
// Requests to the console, and the elements of its pages.

/** A request has failed. The message of an error page may have links, such as one to sign in again. */
export class Failure extends Error {
  /**
   * @param {(Node | string)[]} parts
   * @param {number} [status] That of the response, if there was one.
   */
  constructor(parts, status) {
    super();
    this.parts = parts;
    this.status = status;
  }
}

/**
 * Like `fetch`, but throws the message of an error page.
 * @param {string} url
 * @param {RequestInit} [options]
 */
export async function request(url, options) {
  const response = await fetch(url, options).catch(() => {
    const advice = document.getElementById("sign-out") ? "Try again later." : "Start kvctl console again.";
    throw new Failure([`The console does not respond. ${advice}`]);
  });
  if (response.ok) return response;
  const message = (await parse(response)).querySelector("[role=alert]:not([hidden])");
  const parts = message ? [...message.childNodes] : [`The console has answered with the status ${response.status}.`];
  throw new Failure(parts, response.status);
}

/** @param {Response} response */
export async function parse(response) {
  return new DOMParser().parseFromString(await response.text(), "text/html");
}

/**
 * What a person is told about an error.
 * @param {unknown} error
 */
export function describe(error) {
  const parts = error instanceof Failure ? error.parts : [String(error)];
  return parts.map((part) => (part instanceof Node ? part.cloneNode(true) : part));
}

/**
 * @param {string} selector An element that the page is known to have.
 * @param {ParentNode} [root]
 */
export function element(selector, root = document) {
  return /** @type {HTMLElement} */ (root.querySelector(selector));
}

/**
 * @param {string} name
 * @param {Record<string, unknown>} properties
 * @param {(Node | string)[]} children
 */
export function create(name, properties, ...children) {
  const created = Object.assign(document.createElement(name), properties);
  created.append(...children);
  return created;
}
