// Validates a listener's TLS options. Node silently accepts most mistakes and then admits either every client
// or none.

import type { TlsOptions } from "node:tls";
import { HANDSHAKE_TIME_MAX_MS } from "./limits.ts";

const CERT_NOT_VERIFIED = "client certificates are not verified, because rejectUnauthorized is false";

const PFX_TRUSTED = "client certificates from any CA in pfx are also accepted; use cert and key instead";
const CRL_BYPASSED =
  "revoked certificates may be accepted: SNICallback contexts and ticketKeys sessions bypass crl";
const CRL_EMPTY = "crl is empty, so revoked certificates are accepted; check the file, or pass [] for no CRL";

/**
 * Checks for options that Node would misinterpret.
 *
 * @throws {TypeError} if an option is invalid.
 */
export function checkTls(tls: TlsOptions): void {
  // Node treats the string "true", for example from an environment variable, as false.
  check(typeof (tls.requestCert ?? false) === "boolean", "requestCert must be true or false");
  // An empty value may come from a file that is being written. Node treats it as unset, and an unset ca means
  // the default trust store. If the certificate is given in one form (cert or pfx), the other may be blank.
  if (!isFilled(tls.cert) && !isFilled(tls.pfx))
    for (const option of ["cert", "key", "pfx"] as const) check(!isEmpty(tls[option]), `${option} is empty`);
  if (isFilled(tls.cert)) check(!isEmpty(tls.key), "key is empty");
  check(!isGiven(tls.ca) || isGiven(tls.requestCert), "requestCert must be true or false if tls.ca is set");
  if (tls.requestCert === true) {
    // Otherwise Node accepts a certificate from any public CA.
    check(isGiven(tls.ca) || tls.rejectUnauthorized === false, "requestCert needs tls.ca");
    check(isWholePem(tls.ca), "ca is empty, or not valid PEM");
    // Node accepts "" for no CRL, and callers rely on that.
    check(tls.crl === "" || isWholePem(tls.crl), "crl is empty, or not valid PEM; pass [] for no CRL");
    // Node reads only the first CRL in each string.
    const isSplit = textsOf(tls.crl).every((text) => text.split("-----BEGIN ").length <= 2);
    check(isSplit, "crl has several CRLs in one string; pass them as an array");
  }
  check(isFilled(tls.cert) === isFilled(tls.key), "cert and tls.key must be set together");
}

/** Adds the engines' defaults to a listener's options. */
export function withTlsDefaults(tls: TlsOptions): TlsOptions {
  return { ...tls, handshakeTimeout: tls.handshakeTimeout ?? HANDSHAKE_TIME_MAX_MS };
}

/** Returns warnings for options that admit more clients than they appear to. */
export function tlsWarnings(tls: TlsOptions): readonly string[] {
  const { crl, requestCert, rejectUnauthorized } = tls;
  if (requestCert !== true) return [];
  if (rejectUnauthorized === false) return [CERT_NOT_VERIFIED];
  const warnings: string[] = [];
  if (isFilled(tls.pfx)) warnings.push(PFX_TRUSTED);
  if (crl === "") warnings.push(CRL_EMPTY);
  else if (isGiven(crl) && isGiven(tls.SNICallback ?? tls.ticketKeys)) warnings.push(CRL_BYPASSED);
  return warnings;
}

/**
 * Merges `change` into `inUse`, because Node resets every option that is not passed again.
 *
 * @throws {TypeError} like {@link checkTls}, and if `change` enables client verification, which Node reads
 *   only at startup.
 */
export function changedTls(inUse: TlsOptions, change: TlsOptions): TlsOptions {
  const named: TlsOptions = Object.fromEntries(Object.entries(change).filter(([, value]) => isGiven(value)));
  const next = { ...inUse, ...named };
  // Remove the certificate's other form (cert or pfx), or the old certificate would be served alongside the
  // new one.
  if (isGiven(named.pfx)) Object.assign(next, { cert: named.cert, key: named.key });
  else if (isGiven(named.cert) || isGiven(named.key)) delete next.pfx;
  check(!named.requestCert || inUse.requestCert === true, "requestCert cannot be added while listening");
  check(
    !named.rejectUnauthorized || inUse.rejectUnauthorized !== false,
    "rejectUnauthorized cannot be added while listening",
  );
  if (inUse.requestCert === true && textsOf(inUse.crl).some(isFilled))
    check(named.crl !== "", "crl is empty; pass [] to clear the CRLs");
  next.requestCert = inUse.requestCert;
  next.rejectUnauthorized = inUse.rejectUnauthorized;
  checkTls(next);
  return next;
}

function isGiven(value: unknown): boolean {
  return value !== undefined && value !== null;
}

function isFilled(value: unknown): boolean {
  return isGiven(value) && !isEmpty(value);
}

function isEmpty(value: unknown): boolean {
  return value === "" || (ArrayBuffer.isView(value) && value.byteLength === 0);
}

/** Reports whether the PEM data is complete. Also true for an unset value or an empty list. */
function isWholePem(value: TlsOptions["ca"]): boolean {
  const parts = textsOf(value);
  const text = parts.join("\n");
  const count = (line: RegExp): number => text.match(line)?.length ?? 0;
  return parts.length === 0 || count(/-----END [^-]+-----/g) >= Math.max(1, count(/-----BEGIN /g));
}

function textsOf(value: TlsOptions["ca"]): string[] {
  const parts: readonly unknown[] = [value ?? []].flat();
  return parts.map((pem) => (pem instanceof Uint8Array ? new TextDecoder().decode(pem) : String(pem)));
}

function check(isUsable: boolean, rule: string): void {
  if (!isUsable) throw new TypeError(`the option tls.${rule}`);
}
