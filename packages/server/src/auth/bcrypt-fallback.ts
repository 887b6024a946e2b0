// The bcrypt that there is. npm leaves the native one out without a word when it cannot get it, as behind a firewall, and
// a cluster whose users cannot be told apart lets nobody in. Then one in JavaScript takes its place: the same hashes, a few
// times slower, and on the event loop, in pieces of at most 100 ms.

import { COST, nativeBcrypt, type Bcrypt } from "./passwords.ts";

const HASH = /^\$2[aby]\$\d\d\$[./0-9A-Za-z]{53}$/;

/** In JavaScript. It reads passwords as texts: bytes that are none do not match. */
export const plainBcrypt: Bcrypt = {
  hash: async (password) => {
    const { genSalt, hash } = await import("bcryptjs");
    const salt = await genSalt(COST);
    return hash(password, salt.replace(/^\$2b/, "$2a")); // the letter that etcd knows; the rest is the same
  },
  verify: async (password, hash) => {
    if (!HASH.test(hash)) return false;
    const { compare } = await import("bcryptjs");
    return compare(password, hash);
  },
};

/** The native one if it can be loaded, which is found out with the first password; `onMissing` hears once why not. */
export function installedBcrypt(
  onMissing: (reason: string) => void = () => {},
  native: Bcrypt = nativeBcrypt,
): Bcrypt {
  let found: Promise<Bcrypt> | null = null;
  const find = async (): Promise<Bcrypt> => {
    try {
      await native.verify("", "");
      return native;
    } catch (error) {
      onMissing(error instanceof Error ? error.message : String(error));
      return plainBcrypt;
    }
  };
  const get = (): Promise<Bcrypt> => (found ??= find());
  return {
    hash: async (password) => (await get()).hash(password),
    verify: async (password, hash) => (await get()).verify(password, hash),
  };
}
