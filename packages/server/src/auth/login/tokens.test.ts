import { expect, test } from "vitest";
import { isTokenValid, parseToken, signToken } from "./tokens.ts";

test("a signature that has been verified is still valid only for what it has signed", () => {
  const user = { name: "alice", password: "hash", roles: [] };
  const token = parseToken(signToken("key", user, 7))!;
  const forged = { ...token, signature: "A".repeat(43) };

  for (let i = 0; i < 2; i++)
    expect([
      isTokenValid("key", user, token),
      isTokenValid("another key", user, token),
      isTokenValid("key", { ...user, name: "root" }, token),
      isTokenValid("key", { ...user, password: "another hash" }, token),
      isTokenValid("key", user, { ...token, index: 8 }),
      isTokenValid("key", user, forged),
    ]).toEqual([true, false, false, false, false, false]);
});

test("the result of parsing a token does not depend on the tokens before it", () => {
  const [alice, bobby] = ["alice", "bobby"].map((name) =>
    signToken("key", { name, password: "", roles: [] }, 7),
  );

  const names = [alice!, alice!, bobby!, "", alice!, `${alice}!`, bobby!].map(
    (text) => parseToken(text)?.name,
  );

  expect(names).toEqual(["alice", "alice", "bobby", undefined, "alice", undefined, "bobby"]);
});

test("text that differs from the previous token in any one character is not taken for it", () => {
  const text = signToken("key", { name: "alice", password: "hash", roles: [] }, 7);

  for (let at = 0; at < text.length; at++) {
    const token = parseToken(text);
    const changed = text.slice(0, at) + (text[at] === "1" ? "2" : "1") + text.slice(at + 1);
    expect(parseToken(changed), `character ${at}`).not.toEqual(token);
  }
});
