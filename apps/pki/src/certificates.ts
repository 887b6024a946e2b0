// Creates CAs and issues X.509 certificates that pass the strict checks of OpenSSL, Go and Python. This is the
// only file that imports the X.509 library.

// oxlint-disable-next-line import/no-unassigned-import -- the library needs this polyfill when it loads
import "reflect-metadata";
import { createPrivateKey, KeyObject, randomBytes, webcrypto, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import * as x509 from "@peculiar/x509";

/** A certificate and its private key, in PEM format. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

export interface Issued extends KeyPair {
  readonly expires: Date;
}

/** The holder of a certificate. */
export interface Subject {
  /** A common name, or the whole distinguished name of a certificate that is being renewed. */
  readonly name: string | x509.Name;
  /** The SANs. A certificate without any is valid only for clients. */
  readonly hosts: readonly string[];
  /** The key usage extensions of a certificate that is being renewed. Default: derived from `hosts`. */
  readonly usages?: readonly x509.Extension[];
  /** The CA certificates that followed it in its file. Default: none. */
  readonly chain?: readonly X509Certificate[];
}

export interface Ca {
  readonly certificate: x509.X509Certificate;
  readonly signingKey: webcrypto.CryptoKey;
  /** All certificates in the CA's file. */
  readonly bundle: readonly X509Certificate[];
}

export const CA_DAYS = 3650;
const DAY_MS = 86_400_000;
/** Certificates are backdated, so that a machine whose clock is behind accepts them. */
const CLOCK_SKEW_MS = 3_600_000;
/** A date in a certificate has a four-digit year. */
const LAST_DATE_MS = Date.UTC(9999, 11, 31);
const ECDSA = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const RSA = { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" };

/** Creates a self-signed CA. Its name gets a random suffix, so that a bundle can hold it with its successor. */
export async function createCa(purpose: string): Promise<KeyPair> {
  const keys = await generateKeys();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: nameOf(`kv ${purpose} CA ${randomBytes(4).toString("hex")}`),
    keys,
    signingAlgorithm: ECDSA,
    notBefore: new Date(Date.now() - CLOCK_SKEW_MS),
    notAfter: new Date(Date.now() + CA_DAYS * DAY_MS),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return toPem(certificate, keys.privateKey);
}

/** Creates a self-signed server certificate. It has no CN, so it cannot name a user. */
export async function createSelfSigned(hosts: readonly string[], days: number): Promise<KeyPair> {
  const keys = await generateKeys();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: "O=kv",
    keys,
    signingAlgorithm: ECDSA,
    notBefore: new Date(Date.now() - CLOCK_SKEW_MS),
    notAfter: new Date(Math.min(Date.now() + days * DAY_MS, LAST_DATE_MS)),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      ...sanExtensions(hosts),
    ],
  });
  return toPem(certificate, keys.privateKey);
}

/**
 * Loads a CA for signing. `cert` may be a bundle, in which the key selects the certificate.
 *
 * @throws {Error} if the files are invalid or do not match, or the CA has expired
 */
export async function loadCa({ cert, key }: KeyPair): Promise<Ca> {
  if (key.includes("ENCRYPTED")) throw new Error("the key is encrypted");
  const privateKey = createPrivateKey(key);
  const bundle = parseBundle(cert);
  const [match] = bundle
    .filter((candidate) => candidate.ca && candidate.checkPrivateKey(privateKey))
    .toSorted((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  if (match === undefined) throw new Error("no CA certificate matches the key");
  if (Date.parse(match.validTo) <= Date.now()) throw new Error(`the CA expired on ${match.validTo}`);
  const type = privateKey.asymmetricKeyType;
  if (type !== "ec" && type !== "rsa") throw new Error("the key must be an ECDSA or RSA key");
  const jwk = privateKey.export({ format: "jwk" });
  const algorithm = type === "rsa" ? RSA : { ...ECDSA, namedCurve: jwk.crv ?? "" };
  return {
    certificate: new x509.X509Certificate(match.toString()),
    signingKey: await webcrypto.subtle.importKey("jwk", jwk, algorithm, false, ["sign"]),
    bundle,
  };
}

/** Issues a certificate with a new key. It expires after `days`, or with the CA if that is sooner. */
export async function issue(
  ca: Ca,
  { name, hosts, usages, chain = [] }: Subject,
  days: number,
): Promise<Issued> {
  const keys = await generateKeys();
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage;
  const caKeyId = ca.certificate.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId;
  const certificate = await x509.X509CertificateGenerator.create({
    subject: typeof name === "string" ? nameOf(name) : name,
    issuer: ca.certificate.subjectName,
    publicKey: keys.publicKey,
    signingKey: ca.signingKey,
    signingAlgorithm: ca.signingKey.algorithm.name === RSA.name ? RSA : ECDSA,
    notBefore: new Date(Date.now() - CLOCK_SKEW_MS),
    notAfter: new Date(Math.min(Date.now() + days * DAY_MS, ca.certificate.notAfter.getTime())),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      ...(usages ?? [
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        new x509.ExtendedKeyUsageExtension(hosts.length > 0 ? [serverAuth, clientAuth] : [clientAuth]),
      ]),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      ...(caKeyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(caKeyId)]),
      ...sanExtensions(hosts),
    ],
  });
  const { cert, key } = toPem(certificate, keys.privateKey);
  return { cert: cert + renewChain(ca, chain).join(""), key, expires: certificate.notAfter };
}

/** Rebuilds a chain from the signing CA upwards, because the CA may have been renewed or replaced since. */
function renewChain(ca: Ca, previous: readonly X509Certificate[]): string[] {
  if (previous.length === 0) return [];
  const candidates = [...ca.bundle, ...previous].toSorted(
    (a, b) => Date.parse(b.validTo) - Date.parse(a.validTo),
  );
  const chain = new Set([new X509Certificate(ca.certificate.toString("pem"))]);
  for (const link of chain) {
    const issuer = candidates.find((one) => link.checkIssued(one) && link.verify(one.publicKey));
    if (issuer !== undefined && !isRoot(link)) chain.add(issuer);
  }
  return [...chain].filter((link) => !isRoot(link) || previous.some(isRoot)).map((link) => link.toString());
}

function isRoot(certificate: X509Certificate): boolean {
  return certificate.checkIssued(certificate);
}

function parseBundle(pem: string): X509Certificate[] {
  const blocks = x509.PemConverter.decodeWithHeaders(pem).filter(({ type }) => type.endsWith("CERTIFICATE"));
  return blocks.map(({ rawData }) => new X509Certificate(Buffer.from(rawData)));
}

/**
 * Returns what a renewal keeps of an existing certificate.
 *
 * @throws {Error} if it is invalid, or has a SAN that {@link issue} would drop
 */
export function subjectOf(cert: string): Subject {
  const certificate = new x509.X509Certificate(new X509Certificate(cert).toString());
  const sans = certificate.getExtension(x509.SubjectAlternativeNameExtension)?.names.items ?? [];
  const other = sans.find(({ type }) => type !== x509.DNS && type !== x509.IP);
  if (other !== undefined) throw new Error(`cannot renew a SAN of type ${other.type}`);
  // The new key is an ECDSA key, which TLS uses for signatures.
  const { digitalSignature } = x509.KeyUsageFlags;
  const flags = certificate.getExtension(x509.KeyUsagesExtension)?.usages ?? digitalSignature;
  return {
    name: certificate.subjectName,
    hosts: sans.map(({ value }) => value),
    usages: [
      new x509.KeyUsagesExtension(flags | digitalSignature, true),
      ...certificate.getExtensions(x509.ExtendedKeyUsageExtension),
    ],
    chain: parseBundle(cert).slice(1),
  };
}

function sanExtensions(hosts: readonly string[]): readonly x509.Extension[] {
  const sans = hosts.map((value) => ({ type: isIP(value) === 0 ? x509.DNS : x509.IP, value }) as const);
  return hosts.length > 0 ? [new x509.SubjectAlternativeNameExtension(sans)] : [];
}

function generateKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(ECDSA, true, ["sign", "verify"]);
}

function nameOf(commonName: string): x509.Name {
  return new x509.Name([{ CN: [{ utf8String: commonName }] }]);
}

function toPem(certificate: x509.X509Certificate, key: webcrypto.CryptoKey): KeyPair {
  return {
    cert: `${certificate.toString("pem")}\n`,
    key: KeyObject.from(key).export({ type: "pkcs8", format: "pem" }),
  };
}
