// A bare node:http2 server that reads each gRPC call and sends one constant Range response. It measures the cost of
// node:http2, the kernel and the load generator alone.
//
//   node bench/floor-http2.ts PORT HOST

import { once } from "node:events";
import { createServer } from "node:http2";
import process from "node:process";
import { Writer } from "../packages/server/src/entries/v3/wire.ts";

const RESPONSE = new Writer()
  .message(1, (header) =>
    header
      .number(1, 2n ** 63n)
      .number(2, 2n ** 63n)
      .number(3, 1_003)
      .number(4, 2),
  )
  .message(2, (kv) => kv.text(1, "/bench/0").number(2, 4).number(3, 4).number(4, 1).text(5, "v".repeat(64)))
  .number(4, 1)
  .frame();

const server = createServer().on("stream", (stream) => {
  stream.on("error", () => undefined); // the generator resets its connections at the end of a sample
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  stream.resume().on("end", () => {
    if (stream.destroyed) return;
    stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.end(RESPONSE);
  });
});
const [port, host] = process.argv.slice(2);
await once(server.listen(Number(port), host), "listening");
console.error("floor is ready");
