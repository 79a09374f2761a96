// A real OpenID Connect provider on loopback, for the tests of `kvctl console --serve`.
//
// Usage: node provider.js FOLDER PORT CONSOLE_URL...
//
// FOLDER has provider.pem (certificate and key), client-secret, and state.json, which is read for each request. The client is
// `holdfast`. Any password is accepted. Each start creates a new signing key.

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";

import { SignJWT, UnsecuredJWT, decodeJwt, exportJWK, generateKeyPair } from "jose";
import Provider from "oidc-provider";

/**
 * @typedef {object} State
 * @property {Record<string, Record<string, unknown>>} accounts The claims of each login.
 * @property {Record<string, unknown>} [claims] Replace those of ID tokens.
 * @property {"foreign" | "secret" | "none"} [signature] Replaces that of ID tokens.
 * @property {Record<string, unknown>} [userinfo] Replace the claims of userinfo.
 * @property {Record<string, unknown>} [metadata] Replace the fields of the discovery document.
 * @property {Record<string, { status: number, body: unknown }>} [responses] Replace those for these paths.
 */

const [folder, port, ...consoles] = process.argv.slice(2);
const read = (/** @type {string} */ name) => readFileSync(join(folder, name), "utf8");
const state = () => /** @type {State} */ (JSON.parse(read("state.json")));
const [secret, kid] = [read("client-secret").trim(), randomUUID()];
const newKey = async () => (await generateKeyPair("RS256", { extractable: true })).privateKey;
const key = await newKey();

const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: [
    {
      client_id: "holdfast",
      client_secret: secret,
      redirect_uris: consoles.map((url) => `${url}/signed-in`),
      post_logout_redirect_uris: consoles.map((url) => `${url}/`),
    },
  ],
  jwks: { keys: [{ ...(await exportJWK(key)), kid }] },
  cookies: { keys: [randomUUID()] },
  pkce: { required: () => true },
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ ...state().accounts[sub], sub }) }),
  // A company's own application needs no consent.
  async loadExistingGrant({ oidc }) {
    const grant = new oidc.provider.Grant({ clientId: "holdfast", accountId: oidc.session?.accountId });
    grant.addOIDCScope("openid profile groups");
    await grant.save();
    return grant;
  },
});

/**
 * The token with the faults that the state asks for.
 * @param {string} token
 * @returns {Promise<string>}
 */
async function alter(token) {
  const { claims, signature } = state();
  if (!claims && !signature) return token;
  const payload = { ...decodeJwt(token), ...claims };
  if (signature === "none") return new UnsecuredJWT(payload).encode();
  const unsigned = new SignJWT(payload).setProtectedHeader({ alg: signature === "secret" ? "HS256" : "RS256", kid });
  if (signature === "secret") return unsigned.sign(Buffer.from(secret));
  return unsigned.sign(signature === "foreign" ? await newKey() : key);
}

provider.use(async (context, next) => {
  await next();
  const body = /** @type {Record<string, unknown> | undefined} */ (context.body);
  if (typeof body?.id_token === "string") body.id_token = await alter(body.id_token);
  if (body && context.path === "/me") Object.assign(body, state().userinfo);
  if (body && context.path === "/.well-known/openid-configuration") Object.assign(body, state().metadata);
  const response = state().responses?.[context.path];
  if (response) {
    context.body = response.body;
    context.status = response.status;
  }
});

const pem = read("provider.pem");
createServer({ cert: pem, key: pem }, provider.callback()).listen(Number(port), "127.0.0.1", () => console.log("listening"));
