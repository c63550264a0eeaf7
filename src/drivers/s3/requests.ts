/**
 * The one way to S3, for locks, fences, backups and jobs: each request has a deadline, and each failure an outcome that
 * covers the SDK's own retries.
 */
import { clearTimeout, setTimeout } from 'node:timers'
import { DeadlineExceededError, OutcomeUnknownError } from '../../core/errors/errors.ts'
import type { Timer, Timers } from '../../core/runtime/clock.ts'
import { scheduleTimeout } from '../../core/runtime/sleep.ts'
import {
  describeFailure,
  isAbsent,
  isClockSkew,
  isNotApplied,
  notAppliedError,
  removeSecrets,
  type S3Request,
  statusOf,
} from './errors.ts'

export interface CallOptions {
  /** Aborts the request. */
  readonly abortSignal: AbortSignal
}

export interface Timing {
  readonly timeoutMs: number
  /** Absent outside a node. */
  readonly timers?: Pick<Timers, 'schedule'>
}

const realTimers: Pick<Timers, 'schedule'> = {
  schedule(delayMs, callback) {
    const timer = setTimeout(callback, delayMs)
    return { cancel: () => clearTimeout(timer) }
  },
}

export interface WriteResult<Reply> {
  /** Absent: the precondition did not hold. */
  readonly response?: Reply
  /** The precondition failed on an object that is there. */
  readonly exists: boolean
  /** An earlier attempt got no clear answer, and may have been applied. */
  readonly isInDoubt: boolean
}

type Method<Reply> = (input: never, options: CallOptions) => Promise<Reply>

const conflictsMax = 5

/** Also ends a wait that the SDK does not abort, such as that for credentials. */
async function withDeadline<Reply>(
  request: S3Request,
  { timeoutMs, timers = realTimers }: Timing,
  outcome: 'not-applied' | 'unknown',
  call: (options: CallOptions) => Promise<Reply>,
): Promise<Reply> {
  const timeout = new AbortController()
  let timer: Timer | undefined
  const deadline = new Promise<never>((_, reject) => {
    timer = scheduleTimeout(timers, timeoutMs, () => {
      const message = describeFailure(request, `no answer within ${timeoutMs} ms`)
      reject(new DeadlineExceededError(outcome, message))
      timeout.abort()
    })
  })
  try {
    return await Promise.race([deadline, call({ abortSignal: timeout.signal })])
  } finally {
    timer?.cancel()
  }
}

/** @param call also reads the body. @returns `undefined` if there is no such object, or not in the revision asked for. */
export function read<Reply>(
  request: S3Request,
  timing: Timing,
  call: (options: CallOptions) => Promise<Reply>,
): Promise<Reply | undefined> {
  return withDeadline(request, timing, 'not-applied', async (options) => {
    try {
      return await call(options).catch((cause: unknown) => {
        if (!isClockSkew(cause)) throw cause
        return call(options)
      })
    } catch (cause) {
      if (request.action === 'GetObject' && (isAbsent(cause) || statusOf(cause) === 412))
        return undefined
      removeSecrets(cause)
      throw notAppliedError(request, cause)
    }
  })
}

/**
 * Repeats a write that met a concurrent one (409), as S3 asks: that answer says nothing about the precondition. A write
 * refused for clock skew is repeated once.
 *
 * `mayBeApplied` covers all attempts, including the SDK's own retries. It becomes true, and stays so, once an attempt
 * fails without proof that it had no effect.
 */
export function write<Name extends 'putObject' | 'deleteObject', Reply>(
  request: S3Request,
  timing: Timing,
  [client, method, input]: readonly [Record<Name, Method<Reply>>, Name, object],
): Promise<WriteResult<Reply>> {
  return withDeadline(request, timing, 'unknown', async (options) => {
    let mayBeApplied = false
    let skews = 0
    for (let conflicts = 0; ; conflicts++) {
      const failures: unknown[] = []
      try {
        const response = await collectFailures(client, method, failures).call(
          client,
          input as never,
          options,
        )
        return { response, exists: true, isInDoubt: mayBeApplied }
      } catch (cause) {
        const status = statusOf(cause)
        const attempts = Object(cause).$metadata?.attempts ?? 1
        const hasUnseenAttempts = attempts > Math.max(1, failures.length)
        mayBeApplied ||= hasUnseenAttempts || ![cause, ...failures].every(isNotApplied)
        const isGone = isAbsent(cause) && ('IfMatch' in input || method === 'deleteObject')
        if (status === 412 || isGone) return { exists: !isGone, isInDoubt: mayBeApplied }
        if (isClockSkew(cause) && skews === 0) {
          skews += 1
          continue
        }
        if (status === 409 && conflicts < conflictsMax) {
          const { timers = realTimers } = timing
          await new Promise<void>((resolve) => timers.schedule(25 * 2 ** conflicts, resolve))
          options.abortSignal.throwIfAborted()
          continue
        }
        removeSecrets(cause)
        if (!mayBeApplied) throw notAppliedError(request, cause)
        throw new OutcomeUnknownError(
          `${describeFailure(request, cause)}; it may have been applied`,
          { cause },
        )
      }
    }
  })
}

type Handler = (args: unknown) => Promise<unknown>

interface Command {
  readonly middlewareStack: { add(middleware: (next: Handler) => Handler, options: object): void }
}

/**
 * The SDK retries by itself and throws only the last failure. A middleware on the command collects the others, and
 * leaves the user's client as it is. With a subclass or a wrapper, every retry counts as one that may have been applied.
 */
function collectFailures<Name extends string, Reply>(
  client: Record<Name, Method<Reply>>,
  name: Name,
  failures: unknown[],
): Method<Reply> {
  const method = client[name]
  if (
    client.constructor?.name !== 'S3' ||
    Object.hasOwn(client, name) ||
    !('middlewareStack' in client)
  )
    return method
  const collect =
    (next: Handler): Handler =>
    (args) =>
      next(args).catch((error: unknown) => {
        failures.push(error)
        throw error
      })
  return method.bind({
    send(command: Command, options: CallOptions): unknown {
      command.middlewareStack.add(collect, { step: 'deserialize', priority: 'high' })
      return (client as unknown as { send(...args: unknown[]): unknown }).send(command, options)
    },
  })
}
