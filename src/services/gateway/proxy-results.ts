/**
 * An attempt of the reverse proxy, how it counts for its endpoint, and the errors that the proxy itself sends.
 */
import type { ForwardEnd, Forwarded, HttpHeaders } from '../../runtime/http/exchange.ts'
import { type Choice, causes } from '../balancing/picker.ts'
import { type Problem, problem } from '../http/problem.ts'
import { failedBy, type ResponseResult } from '../http/response-result.ts'
import { grpcTrailersOf } from '../http/rpc-problem.ts'
import type { RpcResponse } from '../http/rpc-response.ts'

export interface Attempt {
  choice: Choice
  readonly forwarded: Forwarded
  readonly beganMs: number
  /** An earlier attempt was sent. If this one fails too, the request is the likely fault, and the endpoint is not blamed. */
  readonly isRepeat: boolean
  /** It has used up its slice of the timeout. */
  isLate: boolean
  /** For gRPC and Connect, once the headers have arrived. */
  response?: RpcResponse
  /** Its response has begun, and is neither a stream nor a WebSocket. */
  isExpectedToEnd?: boolean
}

export const late: ResponseResult = failedBy('no response in time')
/** The client has stopped waiting. That may be its timeout, so a rollout counts an excess on the canary. */
export const abandoned: ResponseResult = { result: 'cancelled', isError: false }
/** The same, after the whole request was sent. */
export const unanswered: ResponseResult = { ...abandoned, cause: causes.abandoned }
/** It says nothing about the endpoint or its release. */
export const ignored: ResponseResult = { ...abandoned }

export const tooLarge: Problem = problem(
  413,
  'too-large',
  'unknown',
  "The request is over the gateway's bodyBytesMax. A part of it may have been applied.",
)
export const broken: Problem = problem(502, 'outcome-unknown', 'unknown')
export const timedOut: Problem = problem(504, 'deadline-exceeded', 'unknown')
export const unavailable: Problem = problem(503, 'unavailable', 'not-applied')

export const grpcTrailers = (end: ForwardEnd): HttpHeaders =>
  grpcTrailersOf((end === 'too-large' ? tooLarge : broken).body)
