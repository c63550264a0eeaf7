/**
 * What the status of a response says about its server, for policies, upstreams and the gateway. `fetch` resolves for every
 * status, so the rules of a policy judge results as well as errors.
 */
import { OutcomeUnknownError } from '../errors/errors.ts'

/** An error of the caller, such as 404, shows a server that works: `succeeded`. */
export type Verdict = 'succeeded' | 'overloaded' | 'failed'

/** What the responses of `fetch`, undici, node-fetch and axios share. */
export interface AnyResponse {
  readonly status: number
  readonly headers: { get(name: string): unknown }
  readonly body?: { cancel?(): Promise<void>; resume?(): void } | null
}

/** Unlike data with such fields, a response has headers with methods. */
export function isResponse(value: unknown): value is AnyResponse {
  const response = value as Partial<AnyResponse> | null | undefined
  return typeof response?.status === 'number' && typeof response.headers?.get === 'function'
}

/** 421: the address now belongs to another service. Any caller can provoke 501. */
export function verdictOfHttpStatus(status: number): Verdict {
  if (status === 429) return 'overloaded'
  return (status >= 500 && status !== 501) || status === 421 ? 'failed' : 'succeeded'
}

/** `UNKNOWN`, `DEADLINE_EXCEEDED`, `INTERNAL`, `UNAVAILABLE` and `DATA_LOSS`. */
const grpcFailures: readonly number[] = [2, 4, 13, 14, 15]

/** Connect's codes have the same numbers. A number that gRPC does not define means `UNKNOWN`. */
export function verdictOfGrpcStatus(status: number): Verdict {
  if (status === 8) return 'overloaded'
  const isDefined = Number.isInteger(status) && status >= 0 && status <= 16
  return isDefined && !grpcFailures.includes(status) ? 'succeeded' : 'failed'
}

/** A gRPC-Web response without a message may have its status in the headers. */
export function grpcStatusOf({ status, headers }: AnyResponse): number | undefined {
  const code = status === 200 ? headers.get('grpc-status') : undefined
  return typeof code === 'string' ? Number(code) : undefined
}

/** Any value but a response has `succeeded`. */
export function verdictOf(value: unknown): Verdict {
  if (!isResponse(value)) return 'succeeded'
  const code = grpcStatusOf(value)
  return code === undefined ? verdictOfHttpStatus(value.status) : verdictOfGrpcStatus(code)
}

export function isFailedResponse(value: unknown): value is AnyResponse {
  return verdictOf(value) === 'failed'
}

/** Describes a failed response to events and fallbacks. No status proves that the work had no effect. */
export function responseError(response: AnyResponse, wallMs: number): OutcomeUnknownError {
  const { status, headers } = response
  const code = grpcStatusOf(response)
  const shown = code === undefined ? `HTTP status ${status}` : `gRPC status ${code}`
  const asked = String(headers.get('retry-after'))
  const retryAfterMs = /^\d+$/.test(asked) ? Number(asked) * 1_000 : Date.parse(asked) - wallMs
  const details = retryAfterMs > 0 ? { status, retryAfterMs } : { status }
  return new OutcomeUnknownError(`the response has the ${shown}`, { details })
}

/** Frees the connection of a response that no caller will get. Any other value is left alone. */
export function discard(value: unknown): void {
  if (!isResponse(value)) return
  value.body?.cancel?.().catch(() => {}) // the body is being read, or the connection is gone
  value.body?.resume?.()
}
