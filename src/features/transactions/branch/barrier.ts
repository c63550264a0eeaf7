/**
 * Serves TCC, sagas and messages: each request is one database transaction with a participant's marker in it.
 *
 * `execute` runs the transaction, `steps` picks the participant's operation, and `runFirstHandler` calls the user's `try` or
 * `run`. The steps are generators, so that synchronous and asynchronous transactions share them.
 *
 * One request can take several transactions: after a conflict, after a `JoinPending`, and to store a refusal whose own
 * transaction failed. `Progress` carries the joins and the refusal from one to the next.
 */

import { InvalidArgumentError, isOwnRefusal, isRefusal } from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import { throwIfRefusal, withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { notSynchronousError } from '../../../core/runtime/sqlite/synchronous-work.ts'
import { toBlanks } from '../../../core/values/json/text.ts'
import { retryConflicts } from '../isolation/conflict-retry.ts'
import { isSqlConflict } from '../isolation/transaction.ts'
import { type MarkerHook, markerHook } from '../participant/node-participant.ts'
import { runAsync, runSync, type Steps } from '../participant/savepoints.ts'
import type { MarkerState, Operation } from '../participant/transitions.ts'
import type { Participant, SyncTransaction, UndoOptions } from '../participant/types.ts'
import { toWireValue } from '../remote/wire.ts'
import { fromSuffix } from './accepted-input.ts'
import { createJoins, type Joins } from './joins.ts'
import { isSynchronous, markerDatabases } from './marker-databases.ts'
import { isFirstPhase } from './requests.ts'
import { refusedResponse, requireMarker, stateResponse } from './responses.ts'
import type { AnyOptions, BranchExecutor, ReceivedCall } from './types.ts'

/** A synchronous transaction cannot wait for a join. It rolls back, and runs again when the join has succeeded. */
class JoinPending extends Error {}

/** Rolls back the transaction that has read a marker for `asksState`. */
class StateRead extends Error {
  readonly state: MarkerState
  constructor(state: MarkerState) {
    super()
    this.state = state
  }
}

/** A participant, with the options that only a branch uses. */
type Hooked = Record<
  Operation,
  (
    tx: SyncTransaction,
    id: string,
    work: (result: unknown) => unknown,
    options: UndoOptions & { readonly [markerHook]: MarkerHook },
  ) => unknown
>

/** The result is the body of the response, so the caller would take these for a branch that changed nothing. */
function requireSuccess(result: unknown): void {
  const verdict: unknown = Object(throwIfRefusal(result)).dtm_result
  if (verdict !== 'FAILURE' && verdict !== 'ONGOING') return
  throw new InvalidArgumentError(
    `the handler returned the dtm_result ${verdict}; throw refuse(reason) to refuse, or an error for a retry`,
  )
}

/** What the transactions of one request share. */
interface Progress {
  readonly joins: Joins
  /** Once the handler has refused, later transactions store this and do not call it again. */
  refusal?: Error
}

export function barrierExecutor(
  node: HoldfastNode,
  name: string,
  options: AnyOptions,
  retainMs: number,
): BranchExecutor {
  const { isolation = 'read committed', ifNotApplied } = options
  const isSync = isSynchronous(options)
  const run = isSync ? runSync : runAsync
  const databases = markerDatabases(node, name, options, retainMs)

  /** Runs the handler of `try` or `action`. */
  function* runFirstHandler(
    { call, context, input }: ReceivedCall,
    tx: unknown,
    progress: Progress,
  ): Steps {
    const { joins, refusal } = progress
    if (refusal !== undefined) return refusal
    try {
      const result = yield (options.try ?? options.run)?.(input.read(), {
        ...context,
        tx,
        join: joins.begin(),
      })
      // Only a synchronous run passes a promise back without awaiting it.
      const isPromise = catchRejection(result, () => {})
      if (isPromise) throw notSynchronousError()
      requireSuccess(result)
      joins.end()
      if (joins.isPending()) {
        if (isSync) throw new JoinPending()
        yield joins.done()
      }
      // Nothing reads the result of a message, so it need not be JSON.
      const checked = checkResponse(result)
      return call.protocol === 'msg' ? undefined : toWireValue('the result of the branch', checked)
    } catch (error) {
      // A returned refusal is remembered. That of a message is not, so that it can be redriven.
      if (!isRefusal(error) || call.protocol === 'msg') throw error
      progress.refusal = isOwnRefusal(error) ? error : withUnknownOutcome(error)
      return progress.refusal
    }
  }

  /** `tx` may be asynchronous, too. */
  function* steps(
    received: ReceivedCall,
    tx: SyncTransaction,
    once: Hooked,
    progress: Progress,
  ): Steps {
    const { call, context, input } = received
    const { id } = context
    if (isFirstPhase(call)) {
      const result = yield once.apply(tx, id, () => run(runFirstHandler(received, tx, progress)), {
        [markerHook]: { suffix: input.stored && toBlanks(input.stored) },
      })
      // Nothing undoes a message, so its marker may expire.
      if (call.protocol === 'msg' && !isRefusal(result))
        yield once.confirm(tx, id, () => {}, { [markerHook]: {} })
      // Wrapped, so that the marker of a refusal commits.
      return [result]
    }
    const handler = options[call.operation as 'confirm' | 'cancel' | 'compensate']
    const work = (result: unknown) => handler?.(input.read(), { ...context, tx, result })
    const release =
      ifNotApplied && input.isValid
        ? () => ifNotApplied(input.read(), { ...context, tx })
        : undefined
    const inspect: MarkerHook['inspect'] = ({ state, result }) => {
      if (call.asksState) throw new StateRead(state)
      requireMarker(id, call.isApplied, state)
      if (state === 'applied') input.restore(fromSuffix(result))
    }
    if (call.operation === 'confirm')
      yield once.confirm(tx, id, work, { [markerHook]: { inspect } })
    else yield once.undo(tx, id, work, { ifNotApplied: release, [markerHook]: { inspect } })
    return []
  }

  return {
    start: databases.start,
    async execute(received) {
      const { signal } = received.context
      const progress: Progress = { joins: createJoins(node, received) }
      const retry = { name, attemptsMax: 20, signal, isConflict: isSqlConflict }
      const work = (tx: unknown, once: Participant) =>
        run(steps(received, tx as SyncTransaction, once as unknown as Hooked, progress))
      for (;;) {
        const earlierRefusal = progress.refusal
        try {
          const [result] = (await retryConflicts(node, retry, () =>
            databases.transaction(received, work, { isolation, signal }),
          )) as unknown[]
          if (isRefusal(result)) return refusedResponse(result, true)
          return { status: 'done', result: result ?? undefined }
        } catch (error) {
          if (error instanceof StateRead) return stateResponse(error.state)
          if (error instanceof JoinPending) {
            await progress.joins.done()
            continue
          }
          // postgres.js commits nothing after a failed statement, even one that was caught. The next turn stores the refusal alone.
          const hasUnstoredRefusal = !isRefusal(error) && progress.refusal !== earlierRefusal
          if (!hasUnstoredRefusal) throw error
        }
      }
    },
  }
}
