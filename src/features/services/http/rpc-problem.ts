/**
 * A problem in the protocol of its request. Clients of gRPC and Connect derive a code from a bare HTTP status, and take
 * 429, 502 and 504 for `UNAVAILABLE`, which they may retry although the call was applied.
 */
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import type { Problem, ProblemDocument } from './problem.ts'

export interface GrpcStatus {
  readonly number: number
  /** As Connect spells it. */
  readonly name: string
}

const status = (number: number, name: string): GrpcStatus => ({ number, name })

/** Clients repeat `unavailable` by themselves, so only what was not applied may have it. */
const byHttpStatus: Readonly<Record<number, GrpcStatus>> = {
  400: status(3, 'invalid_argument'),
  401: status(16, 'unauthenticated'),
  403: status(7, 'permission_denied'),
  404: status(12, 'unimplemented'),
  405: status(12, 'unimplemented'),
  409: status(9, 'failed_precondition'),
  413: status(8, 'resource_exhausted'),
  422: status(6, 'already_exists'),
  429: status(8, 'resource_exhausted'),
  500: status(13, 'internal'),
  503: status(14, 'unavailable'),
}

export function grpcStatusOf(problem: ProblemDocument): GrpcStatus {
  if (problem.code === 'deadline-exceeded') return status(4, 'deadline_exceeded')
  return byHttpStatus[problem.status] ?? status(2, 'unknown')
}

/** The status of a gRPC call, and its outcome. */
export function grpcTrailersOf(body: ProblemDocument): Record<string, string> {
  return {
    'holdfast-code': body.code,
    'holdfast-outcome': body.outcome,
    'grpc-status': String(grpcStatusOf(body).number),
    'grpc-message': encodeURIComponent(body.detail.toWellFormed()),
  }
}

/** @param document what a plain HTTP client gets in place of the problem document. */
export function respondProblem(
  exchange: HttpExchange,
  { status, headers, body }: Problem,
  document?: object,
): void {
  const type = /^application\/(grpc|connect\+)[\w+-]*/i.exec(exchange.header('content-type') ?? '')
  if (type === null && exchange.header('connect-protocol-version') === undefined) {
    const jsonType = document && { 'content-type': 'application/json; charset=utf-8' }
    exchange.respond(status, { ...headers, ...jsonType }, JSON.stringify(document ?? body))
    return
  }
  const { name } = grpcStatusOf(body)
  const message = body.detail.toWellFormed()
  const metadata = { ...headers, 'holdfast-code': body.code, 'holdfast-outcome': body.outcome }
  const all = { ...metadata, 'content-type': type?.[0] ?? 'application/json' }
  const error = { code: name, message }
  if (type === null) exchange.respond(status, all, JSON.stringify(error))
  else if (type[1]?.toLowerCase() === 'grpc') {
    // gRPC calls this form "Trailers-Only".
    exchange.respond(200, { ...all, ...grpcTrailersOf(body) }, '')
  } else {
    const fields = { 'holdfast-code': [body.code], 'holdfast-outcome': [body.outcome] }
    void exchange.respondStream(200, all, endOfStream({ error, metadata: fields }))
  }
}

/** The last message of a Connect stream: a flag, a length and JSON. */
async function* endOfStream(end: object): AsyncIterable<Uint8Array> {
  const json = new TextEncoder().encode(JSON.stringify(end))
  const envelope = new Uint8Array(5 + json.length)
  envelope[0] = 2
  new DataView(envelope.buffer).setUint32(1, json.length)
  envelope.set(json, 5)
  yield envelope
}
