import type { Logger } from "@kv/http";
import { expect, test } from "vitest";
import { logLevelHandler } from "./log-level.ts";
import { fakeProcess } from "../../../test/support/http/fake-process.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

async function put(body: string) {
  const levels: string[] = [];
  const lines: string[] = [];
  const logger: Logger = { ...silentLogger, notice: (line) => lines.push(line) };
  const response = await logLevelHandler(fakeProcess(levels), { logger, authorizer: { isRoot: () => true } })(
    fakeRequest("PUT", "/config/local/log", { body }),
  );
  return { status: response.status, body: await bodyOf(response), levels, lines };
}

test.each(['{"Level":"DEBUG"}', '{"level":"debug"}', '{"Level":"INFO","LEVEL":"DEBUG","other":1}'])(
  "%s sets the level and logs the change",
  async (body) => {
    expect(await put(body)).toStrictEqual({
      status: 204,
      body: "",
      levels: ["DEBUG"],
      lines: ['globalLogLevel set to "DEBUG"'],
    });
  },
);

test.each([
  ['{"Level":"LOUD"}', "Invalid log level LOUD"],
  ["{}", "Invalid log level "],
  ["null", "Invalid log level "],
  ['{"Level":null}', "Invalid log level "],
  ['{"Level":3}', "Invalid json body"],
  ["[]", "Invalid json body"],
  ['"DEBUG"', "Invalid json body"],
  ["{", "Invalid json body"],
  ["", "Invalid json body"],
])("rejects %s with %s", async (body, message) => {
  const reply = await put(body);

  expect(reply).toMatchObject({ status: 400, body: `{"message":"${message}"}`, levels: [], lines: [] });
});
