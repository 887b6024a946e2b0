// When a certificate stops being any good: on its own last day, or on that of an authority above it. Whoever checks it
// looks at the whole chain.

import type { X509Certificate } from "node:crypto";

/** More than any real chain has; names and keys of authorities may form a ring. */
const CHAIN_MAX = 10;

/** Those that are shown with a certificate, and those in the file of trusted authorities. */
type Authorities = Readonly<Record<"shown" | "trusted", readonly X509Certificate[]>>;

/**
 * Of `certificate` and those that vouch for it the one that ends first, for who has the same trusted authorities as well as for
 * who trusts the root alone, and goes by what is shown.
 */
export function firstToEnd(certificate: X509Certificate, { shown, trusted }: Authorities): X509Certificate {
  const roots = trusted.filter((one) => one.issuer === one.subject);
  const between = shown.filter((one) => !roots.some(({ publicKey }) => publicKey.equals(one.publicKey)));
  const all = [
    ...chainOf(certificate, { shown, trusted }),
    ...chainOf(certificate, { shown: between, trusted: roots }),
  ];
  return all.reduce((first, one) => (endOf(one) < endOf(first) ? one : first));
}

/**
 * `certificate`, and those above it. As OpenSSL, this takes an authority from the `trusted` ones where they have it, also when
 * a renewed certificate of it is `shown`.
 */
export function chainOf(
  certificate: X509Certificate,
  { shown, trusted }: Authorities,
): readonly X509Certificate[] {
  const chain: X509Certificate[] = [];
  let next: X509Certificate | undefined = certificate;
  while (next !== undefined && chain.length < CHAIN_MAX) {
    chain.push(next);
    next = issuerOf(next, trusted) ?? issuerOf(next, shown);
  }
  return chain;
}

/**
 * Of an authority that was renewed with its key both certificates will do, so the later end counts. One that has signed
 * itself is the top of the chain: its former certificate, or that of another authority for the same key, vouches for it
 * as well, but nobody asks.
 */
function issuerOf(issued: X509Certificate, known: readonly X509Certificate[]): X509Certificate | undefined {
  if (issued.checkIssued(issued) && issued.verify(issued.publicKey)) return undefined;
  return known
    .filter((one) => issued.checkIssued(one) && issued.verify(one.publicKey))
    .toSorted((a, b) => endOf(b) - endOf(a))[0];
}

/** Its last moment in Unix milliseconds. */
export function endOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}
