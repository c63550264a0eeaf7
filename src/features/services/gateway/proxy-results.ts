/**
 * The errors that the reverse proxy itself sends.
 */
import type { ForwardEnd, HttpHeaders } from '../../../core/runtime/http/exchange.ts'
import { type Problem, problem } from '../http/problem.ts'
import { grpcTrailersOf } from '../http/rpc-problem.ts'

export const tooLarge: Problem = problem(
  413,
  'too-large',
  'unknown',
  "The request is over the gateway's bodyBytesMax. A part of it may have been applied.",
)
export const broken: Problem = problem(502, 'outcome-unknown', 'unknown')
export const timedOut: Problem = problem(504, 'deadline-exceeded', 'unknown')
export const overloaded: Problem = problem(503, 'limit-exceeded', 'not-applied')
export const unavailable: Problem = problem(503, 'unavailable', 'not-applied')

export const grpcTrailers = (end: ForwardEnd): HttpHeaders =>
  grpcTrailersOf((end === 'too-large' ? tooLarge : broken).body)
