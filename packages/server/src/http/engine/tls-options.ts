// What a listener is given for TLS. Node takes most slips here without a word, and then lets in everybody, or nobody.

import type { TlsOptions } from "node:tls";

const NONE_DEMANDED =
  "this listener lets in who has no certificate, although it has a ca: say requestCert: true, or false if that is meant";
const NO_AUTHORITY =
  "this listener has no ca, so it lets in a certificate from any authority that Node.js trusts, public ones too";
const NONE_REFUSED =
  "this listener asks for certificates, but with rejectUnauthorized: false it lets in everybody";

const PFX_TRUSTED =
  "this listener also lets in the clients of each authority in its pfx: give its own certificate as cert and key";
const CRL_PASSED =
  "this listener may let in revoked certificates: its crl holds neither in a context of SNICallback nor for a session that ticketKeys resume";
const CRL_EMPTY =
  "this listener has an empty crl, so it lets in revoked certificates: look at its file, or say crl: [] if nothing is revoked";

/** @throws {TypeError} for what Node would take for something else */
export function checkTls(tls: TlsOptions): void {
  // "true" from the environment is false to Node.
  check(typeof (tls.requestCert ?? false) === "boolean", "requestCert has to be true or false");
  // As from a file that is being written. Node takes it for none, and without a ca it trusts all whom the machine trusts.
  // Beside an own certificate in one form, the other one may well be left blank.
  if (!isFilled(tls.cert) && !isFilled(tls.pfx))
    for (const option of ["cert", "key", "pfx"] as const) check(!isEmpty(tls[option]), `${option} is empty`);
  if (isFilled(tls.cert)) check(!isEmpty(tls.key), "key is empty");
  if (tls.requestCert === true) {
    check(isWholePem(tls.ca), "ca is empty, or not whole PEM");
    // Programs say "" for none, as Node lets them.
    check(
      tls.crl === "" || isWholePem(tls.crl),
      "crl is empty, or not whole PEM; [] says that nothing is revoked",
    );
    // Node reads the first list of each text.
    const isSplit = textsOf(tls.crl).every((text) => text.split("-----BEGIN ").length <= 2);
    check(isSplit, "crl has several lists in one text: give them as an array");
  }
  check(isFilled(tls.cert) === isFilled(tls.key), "cert and tls.key go together");
}

/** Whom a listener lets in although its options look as if it did not. */
export function doubtsAbout(tls: TlsOptions): readonly string[] {
  const { ca, crl, requestCert, rejectUnauthorized } = tls;
  if (requestCert !== true) return isGiven(ca) && !isGiven(requestCert) ? [NONE_DEMANDED] : [];
  if (rejectUnauthorized === false) return [NONE_REFUSED];
  const doubts: string[] = [];
  if (!isGiven(ca)) doubts.push(NO_AUTHORITY);
  if (isFilled(tls.pfx)) doubts.push(PFX_TRUSTED);
  if (crl === "") doubts.push(CRL_EMPTY);
  else if (isGiven(crl) && isGiven(tls.SNICallback ?? tls.ticketKeys)) doubts.push(CRL_PASSED);
  return doubts;
}

/**
 * `inUse` with what `change` names. Node itself forgets all that it is not told again.
 *
 * @throws {TypeError} as {@link checkTls}, and for a demand for certificates, which Node reads only at the start
 */
export function changedTls(inUse: TlsOptions, change: TlsOptions): TlsOptions {
  const named: TlsOptions = Object.fromEntries(Object.entries(change).filter(([, value]) => isGiven(value)));
  const next = { ...inUse, ...named };
  // An own certificate comes in one of two forms, and the old one would be shown beside the new one.
  if (isGiven(named.pfx)) Object.assign(next, { cert: named.cert, key: named.key });
  else if (isGiven(named.cert) || isGiven(named.key)) delete next.pfx;
  check(!named.requestCert || inUse.requestCert === true, "requestCert cannot be added while listening");
  check(
    !named.rejectUnauthorized || inUse.rejectUnauthorized !== false,
    "rejectUnauthorized cannot be added while listening",
  );
  if (inUse.requestCert === true && textsOf(inUse.crl).some(isFilled))
    check(named.crl !== "", "crl is empty; [] says that nothing is revoked any more");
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

/** True of what is not given, too, and of an empty list. */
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
