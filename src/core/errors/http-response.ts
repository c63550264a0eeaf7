/**
 * `fetch` resolves for every status, so a handler that returns its promise would succeed on a 500.
 */
import { OutcomeUnknownError } from './errors.ts'

/** What the global `Response` shares with those of undici and node-fetch, whose body is a Node stream. */
interface FetchResponse {
  readonly ok: boolean
  readonly status: number
  readonly body?: { cancel?(): Promise<void>; resume?(): void } | null
  arrayBuffer(): unknown
}

function isResponse(value: unknown): value is FetchResponse {
  const response = value as Partial<FetchResponse> | null | undefined
  return typeof response?.arrayBuffer === 'function' && typeof response.ok === 'boolean'
}

/**
 * Checks what a user's handler returned. A `Response`, alone or in an array, becomes `{ ok, status }`, and its connection is
 * released. Any other value is returned unchanged.
 * @throws {OutcomeUnknownError} a response is not ok. No status proves that the whole handler had no effect.
 */
export function checkResponse(returned: unknown): unknown {
  const isArray = Array.isArray(returned)
  if (!(isArray ? returned.some(isResponse) : isResponse(returned))) return returned
  const values: unknown[] = isArray ? returned : [returned]
  const results = values.map((value) => (isResponse(value) ? release(value) : value))
  const status = values.filter(isResponse).find(({ ok }) => !ok)?.status
  if (status === undefined) return isArray ? results : results[0]
  throw new OutcomeUnknownError(`the handler returned a response with HTTP status ${status}`, {
    details: { status },
  })
}

function release({ ok, status, body }: FetchResponse): Pick<FetchResponse, 'ok' | 'status'> {
  body?.cancel?.().catch(() => {}) // the handler has read the body, or the connection is gone
  body?.resume?.()
  return { ok, status }
}
