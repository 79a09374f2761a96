// @ts-check
// A live page is current as a whole, or says since when it is not.
//
// Only the age of the last refresh decides that. A slow refresh is not given up, because its error names the cause.

import { merge } from "./merge.js";
import { create, describe, element, parse, request } from "./page.js";

const REFRESH_MS = 2_000;
const MAX_AGE_MS = 7_000;
const LOST_REQUEST_MS = 60_000;

let refreshedAt = Date.now();
/** @type {unknown} Why the last refresh has failed. */
let failure = null;

/** Starts to refresh the page, if it is live. */
export function keepCurrent() {
  const kind = document.body.dataset.currency;
  if (kind === "live") {
    repeat(refresh);
    setInterval(showAge, 500);
  } else if (kind === "outage") {
    repeat(recover);
  }
}

/** @param {() => Promise<void>} step Runs only while the page is visible. */
async function repeat(step) {
  for (;;) {
    await new Promise((resolve) => {
      setTimeout(resolve, REFRESH_MS);
      document.onvisibilitychange = resolve;
    });
    if (!document.hidden) await step();
  }
}

async function refresh() {
  try {
    const response = await fetchAgain();
    // The page has become another one, for example because its setting is a secret now.
    if (response.redirected) return location.reload();
    const page = await parse(response);
    for (const old of document.querySelectorAll("[data-live]")) merge(old, element(`#${old.id}`, page));
    refreshedAt = Date.now();
    failure = null;
  } catch (error) {
    failure = error;
  }
  showAge();
}

/** Loads an error page again as soon as its cause is over. */
async function recover() {
  if (await fetchAgain().catch(() => null)) location.reload();
}

function fetchAgain() {
  const url = new URL(location.href);
  url.searchParams.set("refresh", "yes");
  const deadline = new AbortController();
  setTimeout(() => deadline.abort(), LOST_REQUEST_MS);
  return request(url.href, { signal: deadline.signal });
}

/** The style sheet takes all green from a page that has this message. */
function showAge() {
  const isOutdated = failure !== null || Date.now() - refreshedAt > MAX_AGE_MS;
  const since = `This page has not been current since ${element("#as-of time").textContent} UTC. `;
  const cause = failure === null ? ["The console is waiting for an answer."] : describe(failure);
  const parts = isOutdated ? [create("strong", {}, since), ...cause] : [];
  const fresh = create("div", { id: "failure", className: "message bad", role: "alert", hidden: !isOutdated }, ...parts);
  const old = element("#failure");
  if (!old.isEqualNode(fresh)) old.replaceWith(fresh);
}
