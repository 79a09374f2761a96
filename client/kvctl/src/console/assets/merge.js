// @ts-check
// Changes only what differs from a fresh page, so that typed text, focus, selection and scroll positions survive.

const CONTROLS = "form, input, select, option, textarea";

/**
 * An element with `data-own` stays as it is.
 * @param {Node} old
 * @param {Node} fresh
 */
export function merge(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element)) {
    old.nodeValue = fresh.nodeValue;
  } else if (!old.hasAttribute("data-own")) {
    mergeAttributes(old, fresh);
    mergeChildren(old, fresh);
  }
}

/**
 * @param {Element} old
 * @param {Element} fresh
 */
function mergeAttributes(old, fresh) {
  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name) && name !== "aria-busy") old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
}

/**
 * A child with controls is looked for among all that follow. Any other child is compared only with the next one.
 * @param {Element} old
 * @param {Element} fresh
 */
function mergeChildren(old, fresh) {
  const rest = [...old.childNodes];
  for (const child of [...fresh.childNodes]) {
    const wanted = identity(child);
    const candidates = firstControl(child) ? rest : rest.slice(0, 1);
    const index = candidates.findIndex((candidate) => identity(candidate) === wanted);
    if (index < 0) {
      // An option would bring along that it is the selected one of the fresh page.
      old.insertBefore(child.cloneNode(true), rest[0] ?? null);
    } else {
      merge(rest[index], child);
      for (const passed of rest.splice(0, index + 1).slice(0, -1)) passed.remove();
    }
  }
  for (const left of rest) left.remove();
}

/**
 * What a person has typed or chosen never passes to a control with another meaning.
 * @param {Node} node
 */
function identity(node) {
  if (node instanceof Element && node.id && !node.matches(CONTROLS)) return `${node.nodeName}#${node.id}`;
  const control = firstControl(node);
  const choice = control?.matches("option, [type=radio]") ? control.getAttribute("value") ?? control.textContent : "";
  return JSON.stringify([node.nodeName, control?.getAttribute("action"), control?.getAttribute("name"), choice]);
}

/** @param {Node} node */
function firstControl(node) {
  if (!(node instanceof Element)) return null;
  return node.matches(CONTROLS) ? node : node.querySelector(CONTROLS);
}
