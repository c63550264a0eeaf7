/**
 * Runs a participant's work in a savepoint of the user's transaction, so that a refusal leaves none of its writes.
 */

import { isTransactionGone } from '../../../core/errors/client-error.ts'
import { endedByWorkError } from '../../../core/errors/ended-transaction.ts'
import { isOwnRefusal, isRefusal } from '../../../core/errors/errors.ts'
import { markAsParticipants } from '../../../core/errors/inner-outcome.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { Savepoint, StatementRunner } from '../../../core/sql/join/runner.ts'
import { openSavepoint } from '../../../core/sql/join/savepoint.ts'

/** Yields values that may be promises, so that the same code serves synchronous and asynchronous clients. */
export type Steps = Generator<unknown, unknown, unknown>

/** MySQL replaces a savepoint of the same name, and clients cache each text: so names are unique while in use, and few. */
const numbers = processWide('participant.savepoints', () => ({ free: [] as number[], count: 0 }))
/** By transaction: the end of the queue that a new call joins. */
const queues = processWide(
  'participant.queues',
  () => new WeakMap<object, { last: Promise<unknown> }>(),
)

export function* inSavepoint(runner: StatementRunner, work: () => unknown): Steps {
  const number = numbers.free.pop() ?? numbers.count++
  try {
    const savepoint = (yield openSavepoint(runner, `holdfast_effect_${number}`)) as Savepoint
    let result: unknown
    try {
      result = yield work()
    } catch (error) {
      if (isRefusal(error)) yield* close(savepoint, error)
      else yield savepoint.abandon?.()
      throw isRefusal(error) && isOwnRefusal(error) ? markAsParticipants(error) : error
    }
    yield* close(savepoint, result)
    return isRefusal(result) ? markAsParticipants(result) : result
  } finally {
    numbers.free.push(number)
  }
}

function* close(savepoint: Savepoint, result: unknown): Steps {
  try {
    return yield isRefusal(result) ? savepoint.rollBack() : savepoint.release()
  } catch (error) {
    throw isTransactionGone(error) ? endedByWorkError(error) : error
  }
}

/** Serializes concurrent calls on one transaction, because a rollback to one savepoint would undo the other's writes. */
export function runSerially<Result>(tx: object, call: () => Promise<Result>): Promise<Result> {
  const queue = queues.get(tx) ?? { last: Promise.resolve() }
  const result = queue.last.then(call)
  queue.last = result.catch(() => {}) // its caller gets the failure
  queues.set(tx, queue)
  return result
}

/** Calls that begin during the work are nested in it, and get a queue of their own. */
export async function withNestedCalls(tx: object, work: () => unknown): Promise<unknown> {
  const outer = queues.get(tx)
  const inner = { last: Promise.resolve() as Promise<unknown> }
  queues.set(tx, inner)
  try {
    return await work()
  } finally {
    await inner.last
    if (outer !== undefined) queues.set(tx, outer)
  }
}

export function runSync(steps: Steps): unknown {
  let step = steps.next()
  while (!step.done) step = steps.next(step.value)
  return step.value
}

export async function runAsync(steps: Steps): Promise<unknown> {
  let step = steps.next()
  while (!step.done) {
    step = await Promise.resolve(step.value).then(
      (value) => steps.next(value),
      (error: unknown) => steps.throw(error),
    )
  }
  return step.value
}
