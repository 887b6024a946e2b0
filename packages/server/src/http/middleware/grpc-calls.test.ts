import { expect, test } from "vitest";
import { echo, listen, message, ok, unary } from "../../../../http/test/support/grpc-listener.ts";
import { RawConnection } from "../../../../http/test/support/raw-connection.ts";
import { CALL, END_HEADERS, frame, HEADERS, START } from "../../../../http/test/support/raw-frames.ts";
import { withCors } from "./cors.ts";
import { withBrowserChecks } from "./origin-checks.ts";

test.each([0, 10, 70_000, 2_000_000])("CORS keeps the trailers of a unary call of %i bytes", async (size) => {
  const { dial } = await listen(withCors(echo, ["*"]));

  const { status, body } = await unary(dial(), "/unary", message(size));

  expect(status).toBe("0");
  expect(body.equals(message(size))).toBe(true);
});

const crash = () => Promise.reject(new Error("secret"));

test("reports the errors of middleware and handlers as gRPC statuses", async () => {
  const { dial } = await listen(withBrowserChecks(crash, { origins: [], hosts: ["known"] }));
  const session = dial();

  const denied = await unary(session, "/unary", message(1), { origin: "http://other" });
  const failed = await unary(session, "/unary", message(1), { ":authority": "known:2379" });

  expect(denied.fields).toMatchObject({
    "grpc-status": "7",
    "grpc-message": expect.stringMatching(/^Cross-origin /),
  });
  expect(failed.fields).toMatchObject({ "grpc-status": "2", "grpc-message": "Internal Server Error" });
});

test.each(["#initially=[http://a:2379;http://b:2379]", "etcd-endpoints"])(
  "serves the gRPC authority %s, also with a host whitelist",
  async (authority) => {
    const { listener } = await listen(
      withBrowserChecks(() => ok("served"), { origins: [], hosts: ["known"] }),
    );
    await using connection = await RawConnection.open(listener.url);

    connection.send(
      START +
        frame(
          HEADERS,
          END_HEADERS,
          1,
          CALL.replace("\x01h", String.fromCharCode(authority.length) + authority),
        ),
    );

    expect(await connection.until("grpc-status")).toContain("served");
  },
);
