/**
 * `begin`, `wait` and `run` of sagas, TCC and the commit protocols. The errors of `run` describe the whole transaction, not the
 * wait for it.
 */

import {
  CancelledError,
  ClosedError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import { requireOneOf, requireOptions, requireText } from '../../../core/options/arguments.ts'
import { checkCallOptions } from '../../../core/options/signal-option.ts'
import type {
  BeginOptions,
  Durable,
  End,
  TagOptions,
  UntilOptions,
} from '../../../core/ports/durable.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { requireIndependent } from '../steps/step-context.ts'
import { parseTags, taggedRunOptionNames } from '../steps/transaction-options.ts'

type CallOptions = BeginOptions & TagOptions & UntilOptions

/** The checked options of a call that begins a transaction. */
export interface BeginRequest {
  /** `undefined`: the transaction gets a new one. */
  readonly id: string | undefined
  readonly tags: JobTags | undefined
  /** The caller is about to wait for it, so a stopping node still runs it. */
  readonly isAwaited: boolean
}

export interface Waitable<Result> {
  waitForEnd(name: string, id: string, signal: AbortSignal | undefined): Promise<Result>
  waitForDecision(name: string, id: string, signal: AbortSignal | undefined): Promise<Result>
}

export interface RunTarget<Result> {
  readonly name: string
  /** For messages: `saga "order"`. */
  readonly label: string
  readonly part: {
    /** Aborts when this process takes no more transactions, so that it could not wait for a new one. */
    readonly stopping: AbortSignal
    open(): Promise<Waitable<Result>>
  }
  newId(): string
  /** Stores a new transaction, or joins the one with this id. */
  begin(input: unknown, request: BeginRequest): Promise<{ readonly id: string }>
  toEnd(result: Result): End<unknown>
  /** The steps that have yet to apply the decision. */
  pendingOf(result: Result): readonly string[]
}

export function createRunMethods<Result>(
  node: HoldfastNode,
  target: RunTarget<Result>,
): Pick<Durable<unknown, End<unknown>>, 'begin' | 'wait' | 'run'> {
  const { runtime } = node
  const { name, label, part } = target
  const subject = `a call of ${label}`

  async function begin(input: unknown, options: CallOptions | undefined, isAwaited: boolean) {
    requireBeginOptions(options)
    requireIndependent(label, options)
    checkCallOptions(node, subject, options, taggedRunOptionNames)
    return target.begin(input, { id: options?.id, tags: parseTags(label, options), isAwaited })
  }

  /** The id is chosen first, because a caller that leaves needs it. */
  async function beginUntilAborted(input: unknown, options: CallOptions, signal: AbortSignal) {
    const id = options.id ?? target.newId()
    const withId = options.id === undefined ? { ...options, id } : options
    const limit = { subject: label, signal, outcome: 'unknown' } as const
    try {
      return await limitCall(runtime, limit, () => begin(input, withId, true))
    } catch (cause) {
      if (!signal.aborted || outcomeOf(cause) !== 'unknown') throw cause
      const message = `${label} with id "${id}" may have started; run it again with this id for its result`
      throw new OutcomeUnknownError(message, { cause, details: { name, id } })
    }
  }

  async function wait(id: string, options?: UntilOptions): Promise<End<unknown>> {
    requireText('id', id, 200)
    requireWaitOptions(options)
    checkCallOptions(node, subject, options, taggedRunOptionNames)
    const { signal, until } = options ?? {}
    const host = await limitCall(runtime, { subject, signal, outcome: 'not-applied' }, part.open)
    if (until !== 'decided') return target.toEnd(await host.waitForEnd(name, id, signal))
    const decided = await host.waitForDecision(name, id, signal)
    return Object.assign(target.toEnd(decided), { pending: target.pendingOf(decided) })
  }

  async function run(input: unknown, options?: CallOptions): Promise<End<unknown>> {
    requireBeginOptions(options)
    const signal = options?.signal
    if (signal?.aborted)
      throw new CancelledError('aborted before it began', { cause: signal.reason })
    const endWait = runtime.callGate?.awaitWorker()
    try {
      const hasNoWorkers = runtime.callGate !== undefined && endWait === undefined
      if (part.stopping.aborted || hasNoWorkers)
        throw new ClosedError(`the node is stopping, so ${label} cannot run`)
      const { id } = await (signal
        ? beginUntilAborted(input, options ?? {}, signal)
        : begin(input, options, true))
      return await wait(id, options).catch((cause: unknown) => {
        if (outcomeOf(cause) === 'invalid') throw withUnknownOutcome(cause)
        const message = `${label} with id "${id}" has started and continues in the background; call wait(id) for its result`
        throw new OutcomeUnknownError(message, { cause, details: { name, id } })
      })
    } finally {
      endWait?.()
    }
  }

  return { run, wait, begin: (input, options) => begin(input, options, false) }
}

/** @throws {InvalidArgumentError} */
function requireWaitOptions(options: UntilOptions | undefined): void {
  requireOptions('options', options)
  requireOneOf('until', options?.until ?? 'ended', ['decided', 'ended'])
}

/** @throws {InvalidArgumentError} */
function requireBeginOptions(options: CallOptions | undefined): void {
  requireWaitOptions(options)
  if (options?.id !== undefined) requireText('id', options.id, 200)
}
