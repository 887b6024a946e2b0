// Finds TLS settings and certificates that load correctly but will lock peers out or admit unauthenticated clients. The
// checks only return findings; reloader.ts decides when to log them.

import type { X509Certificate } from "node:crypto";
import { Duplex } from "node:stream";
import { connect, createServer } from "node:tls";
import type { PeerCertificate, TLSSocket } from "node:tls";
import type { PeerTls } from "@kv/rafthttp";
import type { ErrorFields } from "@kv/server";
import { isLoopback } from "../config/listen-url.ts";
import type { TlsFiles } from "../config/types.ts";
import { chainOf, expiryOf, firstToExpire, isSignedBy, lastToExpire } from "./chain.ts";
import { hasKeyPair, isSecure, parseCertificates, requiresClientCert } from "./load.ts";
import type { Credentials, TlsKind } from "./load.ts";

/** A warning: its message, and its log fields with the code. */
export type Finding = readonly [message: string, fields: ErrorFields];

/** The side of a connection on which a certificate is presented, named after its extended key usage. */
export type Usage = "serverAuth" | "clientAuth";

export interface CertificateReport {
  readonly leaf: X509Certificate;
  /** The certificate in the form that host name checks need; null if its curve is unsupported. */
  readonly identity: PeerCertificate | null;
  /** Whether its chain leads to a CA in the trusted CA file. */
  readonly isTrusted: boolean;
  /** The first expiry of the certificate, one of its issuers, or the last CA that clients may use. Unix ms. */
  readonly expiresAtMs: number;
  /** Returns the findings at the given Unix time. */
  findings(nowMs: number): readonly Finding[];
}

export const DAY_MS = 86_400_000;
/** Enough time to obtain a new certificate. */
const EXPIRY_WARNING_DAYS = 30;

/** Errors that `checkValidity` reports already, or that only mean that the CA is unknown on this machine. */
const IGNORED_ERRORS = /^CERT_HAS_EXPIRED|^CERT_NOT_YET_VALID|^UNABLE_TO_|SELF_SIGNED/;

/** The DER-encoded OID of authorityKeyIdentifier (2.5.29.35). OpenSSL adds the extension by default since 3.0. */
const AUTHORITY_KEY_ID = Buffer.from("0603551d23", "hex");

/** Finds TLS flags that do not protect the listener at `url` as they appear to. */
export function* checkListener(kind: TlsKind, files: TlsFiles, url: string): Generator<Finding> {
  if (isSecure(url)) return;
  if (hasKeyPair(files)) {
    yield [
      `The scheme of ${kind} url ${url} is http while ${kind} key/cert files are presented. Ignored ${kind} key/cert files.`,
      { code: "tls-files-ignored" },
    ];
    // A loopback-only http listener in a TLS setup is open on purpose.
    if (isLoopback(url)) return;
  }
  if (requiresClientCert(files))
    yield ["http listener bypasses client certificate authentication", { code: "tls-auth-bypassed", url }];
}

/** Inspects the certificate in `credentials`. Returns null if there is none. */
export async function inspectCertificate(
  { listen, dial }: Credentials,
  usages: readonly Usage[],
): Promise<CertificateReport | null> {
  const [leaf, ...sent] = parseCertificates(listen?.cert);
  if (leaf === undefined || dial === null) return null;
  const trusted = parseCertificates(listen?.ca);
  const chain = chainOf(leaf, { sent, trusted });
  const first = firstToExpire(leaf, { sent, trusted });
  // A renewed CA takes effect only once it is in every file that has the old one.
  const isPartlyRenewed = [...sent, ...trusted].some(
    (ca) => ca.publicKey.equals(first.publicKey) && expiryOf(ca) > expiryOf(first),
  );
  const clientCas = listen?.requestCert === true ? trusted : [];
  const lastClientCa = lastToExpire(clientCas) ?? first;
  const rejection =
    usages.length === 0
      ? null
      : (checkCurves(chain) ??
        (await checkHandshake({ ...dial, cert: listen?.cert, key: listen?.key }, leaf, usages)));
  const [outbound] = dial.cert === listen?.cert ? [] : parseCertificates(dial.cert);
  const lasting = [checkRoots(clientCas), checkCaNames(trusted, leaf), rejection];
  return {
    leaf,
    identity: unsupportedCurve(leaf) === null ? leaf.toLegacyObject() : null,
    isTrusted: chain.some((cert) => trusted.includes(cert)),
    expiresAtMs: Math.min(expiryOf(first), expiryOf(lastClientCa), expiryOf(outbound ?? first)),
    findings: (nowMs) =>
      [
        ...lasting,
        checkValidity(leaf, nowMs, { role: "leaf" }),
        outbound === undefined ? null : checkValidity(outbound, nowMs, { role: "peer-client" }),
        first === leaf ? null : checkValidity(first, nowMs, { role: "issuer", isPartlyRenewed }),
        lastClientCa === first ? null : checkValidity(lastClientCa, nowMs, { role: "client-ca" }),
      ].filter((finding) => finding !== null),
  };
}

/** Finds a certificate that is not yet valid, has expired or expires soon. `details` are added to the fields. */
export function checkValidity(
  { subject, validFrom, validTo }: Pick<X509Certificate, "subject" | "validFrom" | "validTo">,
  nowMs: number,
  details: Readonly<Record<string, string | boolean>>,
): Finding | null {
  const fields = { ...details, subject: shortName(subject) };
  if (nowMs < Date.parse(validFrom))
    return ["certificate is not yet valid", { code: "tls-cert-not-yet-valid", ...fields, validFrom }];
  const days = Math.floor((Date.parse(validTo) - nowMs) / DAY_MS);
  if (days < 0) return ["certificate has expired", { code: "tls-cert-expired", ...fields, validTo }];
  if (days >= EXPIRY_WARNING_DAYS) return null;
  return ["certificate expires soon", { code: "tls-cert-expiring", ...fields, days, validTo }];
}

/**
 * Finds an intermediate CA whose issuer is not trusted. etcd accepts its certificates, and so does kvd when it
 * dials, but Node.js has no such option for listeners.
 */
function checkRoots(cas: readonly X509Certificate[]): Finding | null {
  // Compare names to recognize a self-signed certificate: isSignedBy would also require a CA's key usage.
  const orphan = cas.find((ca) => ca.issuer !== ca.subject && !cas.some((other) => isSignedBy(ca, other)));
  if (orphan === undefined) return null;
  return [
    "trusted CA file lacks the issuer of an intermediate CA, whose clients will be rejected",
    { code: "tls-root-ca-missing", subject: shortName(orphan.subject), issuer: shortName(orphan.issuer) },
  ];
}

/**
 * Finds two trusted CAs with the same subject and different keys. If certificates lack an
 * authorityKeyIdentifier, OpenSSL tries only the first of them, whereas etcd tries all.
 */
export function checkCaNames(cas: readonly X509Certificate[], leaf: X509Certificate): Finding | null {
  if (leaf.raw.includes(AUTHORITY_KEY_ID)) return null;
  const duplicate = cas.find((ca) =>
    cas.some((other) => other.subject === ca.subject && !other.publicKey.equals(ca.publicKey)),
  );
  if (duplicate === undefined) return null;
  return [
    "two trusted CAs have the same subject; certificates from the second will be rejected",
    { code: "tls-ca-subject-duplicate", subject: shortName(duplicate.subject) },
  ];
}

function checkCurves(chain: readonly X509Certificate[]): Finding | null {
  for (const cert of chain) {
    const curve = unsupportedCurve(cert);
    if (curve === null) continue;
    return [
      "certificate uses an elliptic curve that most TLS clients reject",
      { code: "tls-curve-unsupported", subject: shortName(cert.subject), curve },
    ];
  }
  return null;
}

/**
 * Returns the key's curve unless all TLS libraries support it. Node.js 26 crashes when it converts a
 * certificate with some of the other curves to an object.
 */
function unsupportedCurve({ publicKey }: X509Certificate): string | null {
  const curve = publicKey.asymmetricKeyDetails?.namedCurve;
  return curve === undefined || ["prime256v1", "secp384r1", "secp521r1"].includes(curve) ? null : curve;
}

/** Returns the last and most specific line of a distinguished name. */
function shortName(name: string): string {
  return name.split("\n").at(-1) ?? name;
}

/**
 * Finds out whether OpenSSL rejects the certificate. It rejects some that etcd accepts, for too many reasons
 * to list, so the check performs a real handshake.
 */
async function checkHandshake(
  tls: PeerTls,
  leaf: X509Certificate,
  usages: readonly Usage[],
): Promise<Finding | null> {
  const errors = await handshakeWithSelf(tls);
  for (const usage of usages) {
    const reason = errors[usage];
    if (reason === "DEPTH_ZERO_SELF_SIGNED_CERT" && !leaf.verify(leaf.publicKey)) {
      const fields = { code: "tls-cert-subject-is-issuer", usage };
      return ["certificate has the subject of its CA and will be rejected as self-signed", fields];
    }
    if (reason === null || IGNORED_ERRORS.test(reason)) continue;
    return reason === "INVALID_PURPOSE"
      ? ["certificate lacks a key usage and will be rejected", { code: "tls-key-usage-missing", usage }]
      : ["certificate fails verification and will be rejected", { code: "tls-verify-failed", usage, reason }];
  }
  return null;
}

/** Connects a client and a server in memory. Returns OpenSSL's error for each side's certificate, or null. */
async function handshakeWithSelf(tls: PeerTls): Promise<Readonly<Record<Usage, string | null>>> {
  const clientEnd: Duplex = pipeTo(() => serverEnd);
  const serverEnd: Duplex = pipeTo(() => clientEnd);
  // Both sides must finish the handshake to report a result. No data is sent.
  const lenient = { ...tls, rejectUnauthorized: false };
  const server = createServer({ ...lenient, requestCert: true });
  const clientAuth = new Promise<string | null>((resolve) => {
    server.once("secureConnection", (socket) => resolve(verifyError(socket)));
    server.once("tlsClientError", (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
  });
  server.emit("connection", serverEnd);
  const client = connect({ ...lenient, socket: clientEnd, checkServerIdentity: () => undefined });
  // For the host name check, Node.js converts the whole chain, system CAs included. See unsupportedCurve.
  Reflect.set(client, "getPeerCertificate", () => ({}));
  const serverAuth = new Promise<string | null>((resolve) => {
    client.once("secureConnect", () => resolve(verifyError(client)));
    client.on("error", (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
  });
  try {
    return { serverAuth: await serverAuth, clientAuth: await clientAuth };
  } finally {
    client.destroy();
    serverEnd.destroy();
  }
}

function verifyError(socket: TLSSocket): string | null {
  // authorizationError is typed as an Error but holds a code.
  return socket.authorized ? null : String(socket.authorizationError);
}

/** Creates one end of an in-memory connection. */
function pipeTo(other: () => Duplex): Duplex {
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
