// Reads the body of a write to /v2/keys. Hot path.

import { isBudgeted, Upload } from "@kv/http/internal";
import { HttpBodyError, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { EtcdError } from "@kv/store";
import type { Authorizer } from "../../../auth/authorizer.ts";
import { fromBodyError } from "../../../errors/rejection.ts";
import { unauthorized } from "../../call/caller.ts";
import { drainBody, hasBody } from "../../call/drain-body.ts";
import { invalidForm } from "./key-form.ts";
import { parseMediaType } from "./media-type.ts";
import type { KeyMethod } from "./parse-key-request.ts";
import { identifyIfStalled } from "./stalled-form.ts";

/** Maximum size of a form body. */
const FORM_SIZE_MAX_BYTES = 10_485_760;

const FORM_TYPE = "application/x-www-form-urlencoded";

/** Executes a request whose body has arrived. `form` is null if the body is not a form. */
type Run = (
  request: HttpRequest,
  method: KeyMethod,
  key: string,
  form: string | null,
) => HttpResponse | Promise<HttpResponse>;

/** Returns the response for an error. */
type Reject = (error: unknown) => HttpResponse | Promise<HttpResponse>;

/** Reads the bodies of all requests of one handler. */
export class BodyReader {
  readonly #authorizer: Authorizer;
  readonly #run: Run;
  readonly #reject: Reject;

  constructor(authorizer: Authorizer, run: Run, reject: Reject) {
    this.#authorizer = authorizer;
    this.#run = run;
    this.#reject = reject;
  }

  /** Parses the body only if it is a form. Rejects a malformed Content-Type. */
  withForm(request: HttpRequest, method: KeyMethod, key: string): HttpResponse | Promise<HttpResponse> {
    const contentType = request.header("content-type") ?? "";
    if (contentType === FORM_TYPE) return this.#readForm(request, method, key);
    if (contentType === "") return this.withoutForm(request, method, key);
    const media = parseMediaType(contentType);
    if (media.error !== null) return this.#reject(invalidForm(media.error));
    return media.type === FORM_TYPE
      ? this.#readForm(request, method, key)
      : this.withoutForm(request, method, key);
  }

  /** Ignores the body but waits for its end, so that a truncated request is not executed. */
  withoutForm(request: HttpRequest, method: KeyMethod, key: string): HttpResponse | Promise<HttpResponse> {
    if (!hasBody(request)) return this.#run(request, method, key, null);
    return this.#runLater(request, method, key, async () => {
      await drainBody(request);
      return null;
    });
  }

  /** Checks write permission before reading a body that may be large. */
  async #runLater(
    request: HttpRequest,
    method: KeyMethod,
    key: string,
    body: () => string | null | Promise<string | null>,
  ): Promise<HttpResponse> {
    try {
      // This is the minimum permission: any broader one, such as recursive write, implies it.
      const access = { key, isWrite: true, recursive: false };
      if (!(await this.#authorizer.mayAccess(request.header("authorization"), access, request)))
        return await this.#reject(unauthorized());
    } catch (error) {
      return this.#reject(error);
    }
    let form: string | null;
    try {
      form = await body();
    } catch (error) {
      return this.#rejectForm(error);
    }
    return this.#run(request, method, key, form);
  }

  /** Reads the form, synchronously if it arrived with the head, as most do. */
  #readForm(request: HttpRequest, method: KeyMethod, key: string): HttpResponse | Promise<HttpResponse> {
    if (isBudgeted(request)) return this.#readLargeForm(request, method, key);
    let form: string | Promise<string>;
    try {
      form = request.latin1(FORM_SIZE_MAX_BYTES);
    } catch (error) {
      return this.#rejectForm(error);
    }
    if (typeof form === "string") return this.#run(request, method, key, form);
    if (this.#authorizer.isEnabled) identifyIfStalled(request, form, this.#authorizer);
    return form.then(this.#run.bind(this, request, method, key), this.#rejectForm.bind(this));
  }

  #readLargeForm(request: HttpRequest, method: KeyMethod, key: string): Promise<HttpResponse> {
    const upload = new Upload(request, FORM_SIZE_MAX_BYTES);
    return this.#runLater(request, method, key, () => upload.latin1()).finally(() => upload.release());
  }

  #rejectForm(cause: unknown): HttpResponse | Promise<HttpResponse> {
    const error = fromBodyError(cause);
    if (error instanceof HttpBodyError && error.code === "too_large") {
      return this.#reject(invalidForm("http: POST too large"));
    }
    if (error instanceof EtcdError) return this.#reject(error);
    throw error; // the client has disconnected
  }
}
