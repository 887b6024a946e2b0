// A view of a JSON route, for state that changes without watch events.

import { useView, type ViewState } from "../live/view.ts";
import { requestJson } from "../session/api.ts";

/** The state of a polled route. Its data may be for the previous path, and is null after an error. */
export type Polled<T> = ViewState<T> & { readonly reload: () => void };

/** Polls a JSON route. */
export function usePoll<T>(path: string): Polled<T> {
  const polled = useView(path, { read: (signal) => requestJson<T>(path, { signal }) });
  return polled.error === null ? polled : { ...polled, data: null };
}
