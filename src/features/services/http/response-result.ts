/**
 * What the status of a response says about the endpoint that sent it, and about that endpoint's release.
 */
import {
  type AnyResponse,
  grpcStatusOf,
  verdictOfGrpcStatus,
  verdictOfHttpStatus,
} from '../../../core/resilience/responses.ts'
import { type CallResult, causes } from '../balancing/picker.ts'

/** The arguments of `Choice.finish`. */
export interface ResponseResult {
  /** For balancers, ejection and breakers. */
  readonly result: CallResult
  /** For rollouts and metrics. */
  readonly isError: boolean
  /** Of a failure, for the console, or of a refusal. */
  readonly cause?: string
  /** HTTP 503 or gRPC `UNAVAILABLE`, which is also how a server responds while it starts. */
  readonly isUnavailable?: boolean
}

const answered: ResponseResult = { result: 'succeeded', isError: false }
/** Such as a redirect. It shows that the endpoint works, but not how fast. */
const refused: ResponseResult = { ...answered, cause: 'refused' }
const rejected: ResponseResult = { ...answered, cause: causes.rejected }
const overloaded: ResponseResult = { ...answered, cause: causes.overloaded }
/** Any caller can provoke this, so it ejects nobody. But a release that lacks a method must not be committed. */
const unimplemented: ResponseResult = { ...refused, isError: true }

/** The names of gRPC's status codes, by number. */
export const grpcStatusNames: readonly string[] = [
  'OK',
  'CANCELLED',
  'UNKNOWN',
  'INVALID_ARGUMENT',
  'DEADLINE_EXCEEDED',
  'NOT_FOUND',
  'ALREADY_EXISTS',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
  'FAILED_PRECONDITION',
  'ABORTED',
  'OUT_OF_RANGE',
  'UNIMPLEMENTED',
  'INTERNAL',
  'UNAVAILABLE',
  'DATA_LOSS',
  'UNAUTHENTICATED',
]

export function failedBy(cause: string): ResponseResult {
  return { result: 'failed', isError: true, cause }
}

export function resultOfHttpStatus(status: number): ResponseResult {
  if (status < 300) return answered
  if (status < 400) return refused
  const verdict = verdictOfHttpStatus(status)
  if (verdict === 'failed') return { ...failedBy(`HTTP ${status}`), isUnavailable: status === 503 }
  if (verdict === 'overloaded') return overloaded
  return status === 501 ? unimplemented : rejected
}

export function resultOfGrpcStatus(status: number): ResponseResult {
  if (status === 0) return answered
  const name = grpcStatusNames[status] ?? 'UNKNOWN'
  const verdict = verdictOfGrpcStatus(status)
  if (verdict === 'failed')
    return { ...failedBy(`gRPC ${name}`), isUnavailable: name === 'UNAVAILABLE' }
  if (verdict === 'overloaded') return overloaded
  return name === 'UNIMPLEMENTED' ? unimplemented : rejected
}

export function resultOfResponse(response: AnyResponse): ResponseResult {
  const code = grpcStatusOf(response)
  return code === undefined ? resultOfHttpStatus(response.status) : resultOfGrpcStatus(code)
}

/**
 * The pause that a gRPC server asks for before a retry (gRFC A6). A negative or malformed value forbids the retry.
 * @param metadata of grpc-js, or headers.
 */
export function pushbackMsOf(metadata: unknown): number | undefined {
  const headers = metadata as Partial<AnyResponse['headers']> | undefined
  const text = String(headers?.get?.('grpc-retry-pushback-ms') ?? '')
  if (text === '') return undefined
  return /^\d+$/.test(text) ? Number(text) : Number.POSITIVE_INFINITY
}

/** Whether a response may be endless, so that its caller ends it by leaving. */
export function isStreamType(contentType: unknown): boolean {
  return /stream|nd-?json|json-?(?:l|seq)|grpc|connect|^(?:multipart|audio|video)\//i.test(
    String(contentType),
  )
}

/**
 * The result of a response whose caller left while it waited for more of a body that should have an end.
 * @param isStalled the body had been silent for so long that the endpoint has failed. Otherwise it only gets fewer calls.
 */
export function resultOfAbandonedBody(isStalled: boolean): ResponseResult {
  return isStalled
    ? { result: 'failed', isError: false, cause: causes.stalled }
    : { ...answered, cause: causes.abandoned }
}

/**
 * Whether a caller that left after `tookMs` had run out of time, which is a failure of the endpoint and no cancellation. The
 * margin is for the caller's timer, which started before the request arrived.
 */
export function hasTimedOut(tookMs: number, timeoutMs: number): boolean {
  return tookMs >= 0.8 * timeoutMs
}
