/**
 * The `run` of sagas, TCC and the commit protocols. Its errors describe the whole transaction, not the wait for it.
 */

import {
  CancelledError,
  ClosedError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import type { BeginOptions, Durable, UntilOptions } from '../../../core/ports/durable.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

export interface RunTarget {
  readonly runtime: Runtime
  readonly name: string
  /** For messages: `saga "order"`. */
  readonly label: string
  /** Aborts when this process takes no more transactions, so that it could not wait for a new one. */
  readonly stopping: AbortSignal
  newId(): string
}

interface Runnable<End> extends Pick<Durable<unknown, End>, 'wait'> {
  /** @param isAwaited a stopping node still runs it. */
  begin(
    input: unknown,
    options: BeginOptions | undefined,
    isAwaited: boolean,
  ): Promise<{ readonly id: string }>
}

export async function runTransaction<End>(
  { runtime, name, label, stopping, newId }: RunTarget,
  transaction: Runnable<End>,
  input: unknown,
  options: (BeginOptions & UntilOptions) | undefined,
): Promise<End> {
  const signal = options?.signal
  if (signal?.aborted) throw new CancelledError('aborted before it began', { cause: signal.reason })
  const endWait = runtime.callGate?.awaitWorker()
  try {
    if (stopping.aborted || (runtime.callGate && !endWait))
      throw new ClosedError(`the node is stopping, so ${label} cannot run`)
    const { id } = await (signal ? beginUntilAborted() : transaction.begin(input, options, true))
    return await transaction.wait(id, options).catch((cause: unknown) => {
      if (outcomeOf(cause) === 'invalid') throw withUnknownOutcome(cause)
      const message = `${label} with id "${id}" has started and continues in the background; call wait(id) for its result`
      throw new OutcomeUnknownError(message, { cause, details: { name, id } })
    })
  } finally {
    endWait?.()
  }

  /** The id is chosen first, because a caller that leaves needs it. */
  function beginUntilAborted(): Promise<{ readonly id: string }> {
    const id = options?.id ?? newId()
    const begin = () =>
      transaction.begin(input, options?.id === undefined ? { ...options, id } : options, true)
    return limitCall(runtime, { subject: label, signal, outcome: 'unknown' }, begin).catch(
      (cause: unknown) => {
        if (!signal?.aborted || outcomeOf(cause) !== 'unknown') throw cause
        const message = `${label} with id "${id}" may have started; run it again with this id for its result`
        throw new OutcomeUnknownError(message, { cause, details: { name, id } })
      },
    )
  }
}
