// Converts keys, values and nodes between the store and the JSON of the /kv/ API. Keys and values are byte
// strings, so one that is not valid UTF-8 travels in `keyBase64` or `valueBase64` instead.

import { bytesToText } from "@kv/store";
import { cleanPath, MAX_PATH_DEPTH } from "@kv/store/internal";
import { z } from "zod";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import { invalidField } from "./params.ts";
import { clientKey } from "../../streams/node-json.ts";

export { storePath } from "../../entries/v2/request.ts";

type OptionalText = z.ZodOptional<z.ZodType<string, string>>;

/** Rejects lone surrogates, which the store would mistake for raw bytes. */
const text = z.string().refine((value) => value.isWellFormed(), "expected valid Unicode");

/** Standard base64 with padding, decoded to a byte string. */
export const base64: z.ZodType<string, string> = z
  .base64("expected base64")
  .transform((encoded) => bytesToText(Buffer.from(encoded, "base64")))
  .pipe(z.string());

/** The schema fields that `keyOf` reads. */
export const keyFields: { readonly key: OptionalText; readonly keyBase64: OptionalText } = {
  key: text.optional(),
  keyBase64: base64.optional(),
};

/** The schema fields that `valueOf` reads. */
export const valueFields: { readonly value: OptionalText; readonly valueBase64: OptionalText } = {
  value: text.optional(),
  valueBase64: base64.optional(),
};

/**
 * Returns the clean key of an object that was parsed with `keyFields`.
 *
 * @throws {EtcdError} 209 unless exactly one of the fields holds a valid key.
 */
export function keyOf(fields: { key?: string | undefined; keyBase64?: string | undefined }): string {
  const key = fields.key ?? fields.keyBase64;
  if (key === undefined || (fields.key !== undefined && fields.keyBase64 !== undefined))
    throw invalidField("expected either key or keyBase64");
  return cleanKey(key);
}

/**
 * Returns the value of an object that was parsed with `valueFields`, or null if it has none.
 *
 * @throws {EtcdError} 209 if it has both fields.
 */
export function valueOf(fields: {
  value?: string | undefined;
  valueBase64?: string | undefined;
}): string | null {
  if (fields.value !== undefined && fields.valueBase64 !== undefined)
    throw invalidField("expected either value or valueBase64");
  return fields.value ?? fields.valueBase64 ?? null;
}

/**
 * Returns a key with a leading slash and without empty components. The root is `/`.
 *
 * @throws {EtcdError} 209 if the key is empty, is too deep, or has a `.` or `..` component.
 */
export function cleanKey(key: string): string {
  // An unset variable in a script must not address the root.
  if (key === "") throw invalidField("key is empty");
  if (/(?:^|\/)\.\.?(?:\/|$)/.test(key)) throw invalidField(`key has a . or .. component: ${key}`);
  // The namespace counts towards the depth limit, which a short key cannot reach.
  return key.length < MAX_PATH_DEPTH ? cleanPath(key) : clientKey(cleanPath(`${KEYS_NAMESPACE}/${key}`));
}
