// Repairs PEM files that were concatenated or edited by hand.

const COMMENT = String.raw`[ \t]*(?:#|;|//)[#; \t]{0,8}`;
const END = "-----END [A-Z0-9 ]+-----";

/** Two blocks on one line. `cat` produces this from files without a final newline, such as Vault's. */
const JOINED = new RegExp(`(${END})(?=(?:${COMMENT})?-----BEGIN )`, "g");

/**
 * A line shared by two blocks, of which the second is commented out. Only the next line shows this: it has a
 * comment marker before the "M" that starts every base64-encoded certificate.
 */
const JOINED_TO_COMMENTED = new RegExp(
  String.raw`^(?:${COMMENT})?(${END})-----BEGIN .*(?=\r?\n${COMMENT}M[\w+/]{40})`,
  "gm",
);

/** A commented-out BEGIN line. etcd and OpenSSL ignore the block that follows it. */
const COMMENTED_BEGIN = new RegExp(String.raw`^\uFEFF?${COMMENT}.*-----BEGIN .*`, "gm");

/**
 * Puts each PEM block on its own lines and removes commented-out BEGIN lines. OpenSSL stops reading at two
 * blocks that share a line, so a custom transport should apply this to its certificates.
 */
export function normalizePem(pem: string | Uint8Array): string {
  return (typeof pem === "string" ? pem : new TextDecoder().decode(pem))
    .replaceAll(JOINED_TO_COMMENTED, "$1")
    .replaceAll(JOINED, "$1\n")
    .replaceAll(COMMENTED_BEGIN, "");
}
