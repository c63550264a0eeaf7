/**
 * The execution of an admitted call: its input is checked, passes the interceptors and reaches the
 * handler, and the result leaves as one answer or as a stream.
 */

import { isApplicationError } from '../../../../core/errors/application-errors.ts'
import { errorFields } from '../../../../core/errors/describe-error.ts'
import {
  CancelledError,
  isOwnRefusal,
  isRefusal,
  OutcomeUnknownError,
} from '../../../../core/errors/errors.ts'
import { escapedError, throwIfRefusal } from '../../../../core/errors/inner-outcome.ts'
import type { Observer } from '../../../../core/observability/observer.ts'
import { rpcAttributes } from '../../../../core/observability/tracing/conventions.ts'
import { childSpanOptions } from '../../../../core/observability/tracing/propagation.ts'
import { shownType } from '../../../../core/options/arguments.ts'
import type { CallEnd } from '../../../../core/primitives/calls/fair-queue.ts'
import type { TimeSlice } from '../../../../core/runtime/lifecycle/time-slice.ts'
import type { Codec } from '../codec.ts'
import { type Intercepted, intercept } from '../interceptors.ts'
import { readPayload } from '../payload.ts'
import { requestFlag, streamFlags } from '../request.ts'
import { isAsyncIterable } from '../streaming/stream-schema.ts'
import { type CallHistory, fingerprintOf } from './response-cache.ts'
import {
  abortCall,
  CallView,
  type RpcCall,
  type ServedProcedure,
  type ServerCall,
} from './server-call.ts'

export interface ExecutionContext {
  readonly observer: Observer
  readonly idempotency: CallHistory | undefined
  readonly slice: TimeSlice
  nowMs(): number
  /** Removes the deadline of a call whose caller no longer waits for a response. */
  liftDeadline(call: ServerCall): void
}

/** Never rejects. */
export async function execute(
  context: ExecutionContext,
  call: ServerCall,
  target: ServedProcedure,
): Promise<void> {
  const { observer } = context
  const { request, session } = call
  const { group, labels } = target
  const codec = target.codecOf(request.flags)
  let holdsSlot = true
  let end: CallEnd = 'answered'
  try {
    // Always awaited: a context that the handler enters would otherwise stay on the connection.
    const input = await readInput(call, target, codec)
    while (context.slice.isOver()) await context.slice.next()
    if (call.isFinished) return
    const value = await runInSpan(context, call, target, input)
    if (isRefusal(value)) throw value
    if (target.flags & requestFlag.streamsOutput) {
      // An open stream may last for days: it counts towards `streamsMax` instead.
      holdsSlot = false
      context.liftDeadline(call)
      group.release(call, call.abortedBy === undefined ? end : 'failed')
      const encode = (item: unknown): Uint8Array => codec.encode(item)
      await session.stream(call, requireStream(value, target), encode, target.stallMaxMs)
    } else if (!call.isFinished) {
      session.succeed(call, codec.encode(value))
    }
    observer.count('rpcCallsServed', labels)
  } catch (error) {
    if (!isRefusal(error)) end = 'failed'
    // Leaving is the ordinary end of an endless stream.
    const callerLeft = !holdsSlot && call.isFinished
    if (isRefusal(error) || callerLeft) observer.count('rpcCallsServed', labels)
    else reportFailure(observer, call, target, error)
    session.fail(call, error, !call.hasStarted)
    if (!holdsSlot) abortCall(call, error)
  } finally {
    if (holdsSlot) {
      const tookMs = context.nowMs() - call.startedMs
      group.release(call, call.abortedBy === undefined ? end : 'failed')
      observer.measure('rpcServedMs', tookMs, labels)
    }
  }
}

function readInput(call: ServerCall, target: ServedProcedure, codec: Codec): unknown {
  const { inputSchema, inputSubject } = target
  if (!(target.flags & requestFlag.streamsInput)) {
    return readPayload(codec, inputSchema, call.payload, inputSubject)
  }
  return call.session.inputOf(call, (bytes) => readPayload(codec, inputSchema, bytes, inputSubject))
}

function requireStream(value: unknown, { route }: ServedProcedure): AsyncIterable<unknown> {
  if (isAsyncIterable(value)) return value
  throw new OutcomeUnknownError(
    `the handler of ${route} gave ${shownType(value)}; expected an async iterable`,
  )
}

/** @returns the result or the refusal: a refusal is an answer, thrown or not, so its span does not fail. */
function runInSpan(
  context: ExecutionContext,
  call: ServerCall,
  target: ServedProcedure,
  input: unknown,
): Promise<unknown> {
  const { callId: id, attempt, headers } = call.request
  const { service, procedure } = target.labels
  const options = childSpanOptions(headers, 'server', rpcAttributes(target.route, id, attempt))
  return context.observer.span(target.route, options, async () => {
    try {
      const view = new CallView(call, context.nowMs)
      if (target.interceptors.length === 0)
        return throwIfRefusal(await handle(context, call, target, input, view))
      const fullCall = { ...view, signal: view.signal, service, procedure, input }
      return await runInterceptors(context, call, target, fullCall)
    } catch (error) {
      if (isRefusal(error)) return error
      throw error
    }
  })
}

/** Before the handler has begun, only an error that an interceptor constructs says that nothing happened. */
async function runInterceptors(
  context: ExecutionContext,
  call: ServerCall,
  target: ServedProcedure,
  fullCall: RpcCall & Intercepted,
): Promise<unknown> {
  let innermostError: unknown
  try {
    const result = await intercept<RpcCall>(target.interceptors, fullCall, async (last) => {
      try {
        return throwIfRefusal(await handle(context, call, target, last.input, last))
      } catch (error) {
        innermostError = error
        throw error
      }
    })
    return throwIfRefusal(result)
  } catch (error) {
    const isConstructed = isApplicationError(error) || isOwnRefusal(error)
    const isTrusted = call.hasStarted || error === innermostError || isConstructed
    throw isTrusted ? error : escapedError(error)
  }
}

/** Inside all interceptors, so that neither a receipt nor a cached answer gets around them. */
function handle(
  { idempotency, liftDeadline }: ExecutionContext,
  call: ServerCall,
  target: ServedProcedure,
  input: unknown,
  view: RpcCall,
): unknown {
  const { request, session } = call
  // An interceptor may have answered `not-applied` already, which must stay true.
  if (call.isFinished && !call.hasStarted)
    throw new CancelledError('the call ended before its handler began')
  call.lock?.assertHeld()
  const hadBegun = call.hasStarted
  call.hasStarted = true
  const codec = target.codecOf(request.flags)
  if (target.flags & requestFlag.oneWay) {
    liftDeadline(call)
    session.succeed(call, codec.encode(undefined))
  }
  if (!request.keyed || idempotency === undefined || target.flags & streamFlags) {
    return runHandler(call, target, input, view)
  }
  // `once` throws at once for a reused id. The handler has not run then, so the call must not count as started
  // meanwhile.
  call.hasStarted = hadBegun
  const cached = idempotency.once(
    cacheKeyOf(call),
    fingerprintOf(request.route, call.payload),
    async () => codec.encode(throwIfRefusal(await runHandler(call, target, input, view))).slice(),
  )
  call.hasStarted = true
  return cached.then((response) => codec.decode(response))
}

function runHandler(
  { lock }: ServerCall,
  target: ServedProcedure,
  input: unknown,
  view: RpcCall,
): unknown {
  return lock === undefined
    ? target.handle(input, view)
    : lock.during(() => target.handle(input, view))
}

/** One caller must not get the answer that was kept for another, and headers may say who calls. */
function cacheKeyOf({ request, session }: ServerCall): string {
  const { route, version, flags, callId, key } = request
  const headers = { ...request.headers, traceparent: undefined, tracestate: undefined }
  const format = flags & ~requestFlag.urgent
  return JSON.stringify([route, version, format, session.caller, callId, headers, key])
}

function reportFailure(
  observer: Observer,
  { request, isFinished }: ServerCall,
  { labels }: ServedProcedure,
  error: unknown,
): void {
  observer.count('rpcCallsFailed', labels)
  observer.event('callFailed', {
    ...labels,
    id: request.callId,
    attempt: request.attempt,
    ...errorFields(error),
    callerWaits: !isFinished,
  })
}
