import { X509Certificate } from "node:crypto";
import tls from "node:tls";
import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { checkServerIdentity } from "./tls-identity.ts";

/** Has the SANs a.example, 192.0.2.1 and 2001:db8::1. The check reads neither its dates nor its signature. */
const CERTIFICATE = new X509Certificate(`-----BEGIN CERTIFICATE-----
MIIBqTCCAU6gAwIBAgIURoLk99b5nMSk5YRLWSK1NNbuySswCgYIKoZIzj0EAwIw
ETEPMA0GA1UEAwwGbWVtYmVyMCAXDTI3MDEwODEyNTEwNVoYDzIxMjYxMjE1MTI1
MTA1WjARMQ8wDQYDVQQDDAZtZW1iZXIwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
AAQ3fAW8jU1ZB3waZzZ39PStmcyxs+8UPKOIQyYShzSx3dLivn8XDWgD0EuaMlDa
aRXUiMEDRr11s9e6uGtykS/Mo4GBMH8wHQYDVR0OBBYEFNv8Rr77fI8FhaTCjCAI
QQ7OEIDBMB8GA1UdIwQYMBaAFNv8Rr77fI8FhaTCjCAIQQ7OEIDBMA8GA1UdEwEB
/wQFMAMBAf8wLAYDVR0RBCUwI4IJYS5leGFtcGxlhwTAAAIBhxAgAQ24AAAAAAAA
AAAAAAABMAoGCCqGSM49BAMCA0kAMEYCIQDfEcpEPu1Rlivee80FRI+LYgPD45Ux
2IMq9y9LUGCjpwIhAMroI00fg6LLD/oBCqrtenrkAdaX4K4PNQ1tc4cSNI6c
-----END CERTIFICATE-----`).toLegacyObject();

const LISTED_HOSTS = ["a.example", "192.0.2.1", "2001:db8::1", "2001:db8:0:0:0:0:0:1"];
const nodeCheck = tls.checkServerIdentity;

describe.for([false, true])("if Node.js treats an IPv6 address as a host name: %s", (hasBug) => {
  const simulateNode = () =>
    vi
      .spyOn(tls, "checkServerIdentity")
      .mockImplementation((host, certificate) =>
        nodeCheck(hasBug && host.includes(":") ? "ipv6.invalid" : host, certificate),
      );

  test.for(LISTED_HOSTS)("accepts the SAN %s", (host) => {
    using _ = simulateNode();

    expect(checkServerIdentity(host, CERTIFICATE)).toBeUndefined();
  });

  test("rejects every host that is not a SAN", async () => {
    using _ = simulateNode();
    const similar = fc.constantFrom("member", "b.a.example", "192.0.2.2", "2001:db8::2", "::ffff:192.0.2.1");
    const hosts = fc.oneof(similar, fc.ipV6(), fc.ipV4(), fc.domain());

    await fc.assert(
      fc.property(hosts, (host) => {
        fc.pre(!LISTED_HOSTS.includes(host));
        expect(checkServerIdentity(host, CERTIFICATE)).toMatchObject({
          code: "ERR_TLS_CERT_ALTNAME_INVALID",
        });
      }),
    );
  });
});
