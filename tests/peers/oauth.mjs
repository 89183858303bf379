// oidc-provider as an issuer of signed tokens for the client `shop`.
//
// Usage: oauth.mjs PACKAGE HOST HTTPS_PORT HTTP_PORT PEM LIFETIME_SECONDS SECRET
//
// The commands `down` and `up` close and open the HTTPS port. The other port keeps serving the keys.
// `assertion` returns a JWT with which the client `workload` can log in once.
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createInterface } from "node:readline";

const [library, host, port, plainPort, pem, lifetime, secret] = process.argv.slice(2);
const issuer = `https://${host}:${port}`;
const keys = generateKeyPairSync("rsa", { modulusLength: 2048 });

// The provider's notices would be taken for answers, and its warnings are about production use.
console.info = console.warn = () => {};
const { default: Provider } = await import(`${library}/lib/index.js`);
const client = { grant_types: ["client_credentials"], redirect_uris: [], response_types: [] };
const provider = new Provider(issuer, {
  clients: [
    { ...client, client_id: "shop", client_secret: secret },
    {
      ...client,
      client_id: "workload",
      token_endpoint_auth_method: "private_key_jwt",
      jwks: { keys: [keys.publicKey.export({ format: "jwk" })] },
    },
  ],
  ttl: { ClientCredentials: Number(lifetime) },
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: () => "urn:kafka",
      getResourceServerInfo: () => ({ scope: "write", audience: "kafka", accessTokenFormat: "jwt" }),
    },
  },
});

function assertion() {
  const exp = Math.floor(Date.now() / 1000) + 600;
  const claims = { iss: "workload", sub: "workload", aud: issuer, jti: randomUUID(), exp };
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
  const signed = `${encode({ alg: "RS256" })}.${encode(claims)}`;
  return `${signed}.${sign("sha256", Buffer.from(signed), keys.privateKey).toString("base64url")}`;
}

const identity = readFileSync(pem);
const server = createServer({ key: identity, cert: identity }, provider.callback());
await once(server.listen(port, host), "listening");
await once(provider.listen(plainPort, host), "listening");
console.log(`ready ${issuer}/token`);

for await (const command of createInterface({ input: process.stdin })) {
  if (command === "up") {
    await once(server.listen(port, host), "listening");
  } else if (command === "down") {
    server.close();
    server.closeAllConnections();
  }
  console.log(command === "assertion" ? `ok ${assertion()}` : "ok");
}
process.exit(0);
