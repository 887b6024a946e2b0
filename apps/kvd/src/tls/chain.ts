// Builds certificate chains the way OpenSSL does, to find out when a certificate stops being accepted.

import type { X509Certificate } from "node:crypto";

/** Longer than any real chain. Cross-signed CAs can form a cycle. */
const CHAIN_MAX = 10;

/** The CAs that are sent with a certificate, and the CAs in the trusted CA file. */
type Issuers = Readonly<Record<"sent" | "trusted", readonly X509Certificate[]>>;

/**
 * Returns the first of `leaf` and its issuers to expire. Two verifiers are considered: one with the same CA
 * file as this process, and one that trusts only the root and relies on the intermediates that are sent.
 */
export function firstToExpire(leaf: X509Certificate, { sent, trusted }: Issuers): X509Certificate {
  const roots = trusted.filter((ca) => ca.issuer === ca.subject);
  const intermediates = sent.filter((ca) => !roots.some(({ publicKey }) => publicKey.equals(ca.publicKey)));
  const all = [
    ...chainOf(leaf, { sent, trusted }),
    ...chainOf(leaf, { sent: intermediates, trusted: roots }),
  ];
  return all.reduce((first, cert) => (expiryOf(cert) < expiryOf(first) ? cert : first));
}

/** Returns `leaf` and its issuers. Like OpenSSL, it prefers a trusted CA, even if a renewed copy is sent. */
export function chainOf(leaf: X509Certificate, { sent, trusted }: Issuers): readonly X509Certificate[] {
  const chain: X509Certificate[] = [];
  let next: X509Certificate | undefined = leaf;
  while (next !== undefined && chain.length < CHAIN_MAX) {
    chain.push(next);
    next = issuerOf(next, trusted) ?? issuerOf(next, sent);
  }
  return chain;
}

/**
 * Finds the issuer of `cert`. If a CA was renewed with the same key, both copies verify and the later expiry
 * applies. A self-signed certificate ends the chain, even if an older or cross-signed copy would verify it.
 */
function issuerOf(cert: X509Certificate, cas: readonly X509Certificate[]): X509Certificate | undefined {
  return isSignedBy(cert, cert) ? undefined : lastToExpire(cas.filter((ca) => isSignedBy(cert, ca)));
}

export function isSignedBy(cert: X509Certificate, issuer: X509Certificate): boolean {
  return cert.checkIssued(issuer) && cert.verify(issuer.publicKey);
}

export function lastToExpire(certs: readonly X509Certificate[]): X509Certificate | undefined {
  return certs.toSorted((a, b) => expiryOf(b) - expiryOf(a))[0];
}

/** Returns the expiry time in Unix milliseconds. */
export function expiryOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}
