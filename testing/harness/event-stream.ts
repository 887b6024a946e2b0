// A streaming watch that records its events.

/** An event as the API returns it. */
export interface StreamedEvent {
  readonly action: string;
  readonly node: { readonly key: string; readonly modifiedIndex: number };
}

/** A recursive streaming watch on a directory. Disposing of it closes the connection. */
export class EventStream implements AsyncDisposable {
  readonly events: StreamedEvent[] = [];
  /** Resolves when the stream closes for any reason. */
  readonly ended: Promise<void>;
  readonly #stop: AbortController;

  private constructor(body: ReadableStream<Uint8Array<ArrayBuffer>>, stop: AbortController) {
    this.#stop = stop;
    this.ended = this.#read(body);
  }

  /** Resolves when the response headers arrive. No later event is missed. */
  static async open(baseUrl: string, path: string): Promise<EventStream> {
    const stop = new AbortController();
    const url = `${baseUrl}/v2/keys${path}?wait=true&recursive=true&stream=true`;
    const { body } = await fetch(url, { signal: stop.signal });
    if (body === null) throw new Error(`${url} has no body`);
    return new EventStream(body, stop);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stop.abort();
    await this.ended;
  }

  async #read(body: ReadableStream<Uint8Array<ArrayBuffer>>): Promise<void> {
    let text = "";
    try {
      for await (const chunk of body.pipeThrough(new TextDecoderStream())) {
        const lines = (text + chunk).split("\n");
        text = lines.pop() ?? "";
        for (const line of lines) if (line !== "") this.events.push(JSON.parse(line) as StreamedEvent);
      }
    } catch {
      // A server that cannot continue the stream resets the connection, so that clients notice.
    }
  }
}
