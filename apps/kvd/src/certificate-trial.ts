// Whether others will take this member's certificate. OpenSSL refuses some that etcd takes, and for more reasons than
// could be listed, so it is asked: a handshake with oneself, in memory.

import { X509Certificate } from "node:crypto";
import { Duplex } from "node:stream";
import { connect, createServer } from "node:tls";
import type { TLSSocket } from "node:tls";
import type { PeerTls } from "@kv/rafthttp";
import { chainOf } from "./certificate-end.ts";
import { parseCertificates } from "./tls.ts";

/** How a certificate is shown: to who connects, or to who is called. */
export type Use = "serving" | "calling";

/** What is told elsewhere, and that the authority is not known here: others may well know it. */
const NO_VERDICT = /^CERT_HAS_EXPIRED|^CERT_NOT_YET_VALID|^UNABLE_TO_|SELF_SIGNED/;

const NEEDS: Readonly<Record<Use, string>> = {
  serving:
    "serverAuth in its extendedKeyUsage, digitalSignature in its keyUsage, and server in its nsCertType",
  calling:
    "clientAuth in its extendedKeyUsage, digitalSignature in its keyUsage, and client in its nsCertType",
};
const REFUSED: Readonly<Record<Use, string>> = {
  serving: "is refused by who connects here",
  calling: "is refused by members that are called with it",
};

/** Why the certificate of `tls` will be refused, to follow the name of its file; null: there is no reason to think so. */
export async function refusalText(tls: PeerTls | null, uses: readonly Use[]): Promise<string | null> {
  if (typeof tls?.cert !== "string" || uses.length === 0) return null;
  const certificate = new X509Certificate(tls.cert);
  const trusted = parseCertificates(tls.ca);
  for (const one of chainOf(certificate, { shown: parseCertificates(tls.cert), trusted })) {
    const curve = oddCurveOf(one);
    const whose = one === certificate ? "a key" : "an authority whose key is";
    if (curve !== null)
      return `has ${whose} on the curve ${curve}, which most programs refuse: make one with P-256`;
  }
  const verdicts = await shakeHands(tls);
  for (const use of uses) {
    const verdict = verdicts[use];
    if (verdict === "DEPTH_ZERO_SELF_SIGNED_CERT" && !certificate.verify(certificate.publicKey))
      return `${REFUSED[use]} as self-signed, because it has the subject of its authority: make one with another name`;
    if (verdict === null || NO_VERDICT.test(verdict)) continue;
    if (verdict === "INVALID_PURPOSE")
      return `${REFUSED[use]}: where it or an authority above it says what it is for, it needs ${NEEDS[use]}`;
    const purpose = use === "serving" ? "sslserver" : "sslclient";
    return `${REFUSED[use]} (${verdict}): \`openssl verify -purpose ${purpose} -auth_level 2\` with -CAfile says why`;
  }
  return null;
}

/** null: none, or one that TLS has everywhere. Node.js 26 crashes when it describes a certificate with some of the others. */
export function oddCurveOf({ publicKey }: X509Certificate): string | null {
  const curve = publicKey.asymmetricKeyDetails?.namedCurve;
  return curve === undefined || ["prime256v1", "secp384r1", "secp521r1"].includes(curve) ? null : curve;
}

/** OpenSSL's word for what each side holds against the other one; null: nothing. */
async function shakeHands(tls: PeerTls): Promise<Readonly<Record<Use, string | null>>> {
  const [near, far] = pipe();
  // Both go on, whatever they find. Nothing is sent, and nobody else is reached.
  const lenient = { ...tls, rejectUnauthorized: false };
  const server = createServer({ ...lenient, requestCert: true });
  const calling = new Promise<string | null>((resolve) => {
    server.once("secureConnection", (socket) => resolve(verdictOf(socket)));
    server.once("tlsClientError", (error) => resolve(wordOf(error)));
  });
  server.emit("connection", far);
  const client = connect({ ...lenient, socket: near, checkServerIdentity: () => undefined });
  // Node.js would describe the whole chain for the check of the name, authorities of the machine included: see `oddCurveOf`.
  Reflect.set(client, "getPeerCertificate", () => ({}));
  const serving = new Promise<string | null>((resolve) => {
    client.once("secureConnect", () => resolve(verdictOf(client)));
    client.on("error", (error: Error) => resolve(wordOf(error)));
  });
  try {
    return { serving: await serving, calling: await calling };
  } finally {
    client.destroy();
    far.destroy();
  }
}

function verdictOf(socket: TLSSocket): string | null {
  // The types say Error; what stands there is a code.
  return socket.authorized ? null : String(socket.authorizationError);
}

function wordOf(error: NodeJS.ErrnoException): string {
  return error.code ?? error.message;
}

/** Two ends, each of which reads what the other one writes, and goes with it. Node.js has `duplexPair` from 20.17 on. */
function pipe(): readonly [Duplex, Duplex] {
  const near: Duplex = endBefore(() => far);
  const far: Duplex = endBefore(() => near);
  return [near, far];
}

function endBefore(other: () => Duplex): Duplex {
  return new Duplex({
    read: () => undefined,
    write: (bytes, _encoding, done) => {
      setImmediate(() => {
        other().push(bytes);
        done();
      });
    },
    destroy: (error, done) => {
      setImmediate(() => other().destroy());
      done(error);
    },
  });
}
