/**
 * One attempt of a transaction on the store: the user's work against the scheduler, then the commit into the log.
 */

import {
  ClosedError,
  InvalidArgumentError,
  isRefusal,
  LimitExceededError,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import { markCrossed, throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
import { requireInteger, requireText } from '../../../core/options/arguments.ts'
import type { AsStored, IfConcrete } from '../../../core/values/codec.ts'
import { parseValue, stringifySorted } from '../../../core/values/json/text.ts'
import { type RedoLog, storedLength, writesLengthMax } from './redo-log.ts'
import { Conflict, type ScheduledAttempt, type Scheduler, type Table } from './scheduler.ts'

/** Keys have 1 to 200 characters. Values go through JSON, at most 65_536 characters each. */
export interface StoreTransaction<Value> {
  get(key: string & IfConcrete<Value>): Promise<AsStored<Value> | undefined>
  /** In generic code, where the stored form of `Value` is not known. */
  get(key: string): Promise<Value | undefined>
  /** Writes the key in this transaction. */
  set(key: string, value: Value): Promise<void>
  /** Removes the key in this transaction. */
  delete(key: string): Promise<void>
}

/** The store in memory, since the last recovery. */
export interface OpenStore {
  readonly table: Table
  readonly scheduler: Scheduler
  readonly log: RedoLog
}

const keysMax = 100_000
const valueLengthMax = 65_536

interface AttemptOptions {
  /** Rejects when the work must end. A commit that has begun goes on without its caller. */
  readonly interrupted: Promise<never>
}

export async function runStoreAttempt<Value, Result>(
  { table, scheduler, log }: OpenStore,
  startOrder: number,
  work: (tx: StoreTransaction<Value>) => Result | Promise<Result>,
  { interrupted }: AttemptOptions,
): Promise<Result> {
  const scheduled = scheduler.begin(startOrder)
  const { tx, writes, finished, end } = createWorkspace<Value>(scheduled, table)
  const working = (async () => work(tx))()
  let durable: Promise<void>
  let hasWritten = false
  try {
    const [settled] = await Promise.race([interrupted, Promise.allSettled([working])])
    await Promise.race([interrupted, finished()])
    if (settled.status === 'rejected' || isRefusal(settled.value)) {
      // An error or a refusal is also a result, and counts only if what the work read is current and durable.
      durable = log.append(new Map())
    } else {
      requireInteger('length of the writes as JSON', storedLength(writes), 0, writesLengthMax)
      scheduled.commit(writes)
      durable = log.append(writes)
      hasWritten = writes.size > 0
    }
  } finally {
    // Others may read the writes before they are durable: their commits come later in the same log.
    end()
  }
  const left = interrupted.catch((cause: unknown) => {
    if (!hasWritten) throw cause
    throw new OutcomeUnknownError('interrupted during its commit, which may have happened', {
      cause,
    })
  })
  await Promise.race([durable, left])
  try {
    return throwIfRefusal(await working)
  } catch (error) {
    throw markCrossed(error)
  }
}

function createWorkspace<Value>(scheduled: ScheduledAttempt, table: Table) {
  const writes = new Map<string, string | undefined>()
  let last: Promise<unknown> = Promise.resolve()
  /** The first call that failed fails the attempt, even if the work catches its error. */
  let failure: unknown
  let hasEnded = false

  function enqueue<Result>(key: string, call: () => Promise<Result>): Promise<Result> {
    const result = last.then(() => {
      if (failure !== undefined) throw failure
      if (hasEnded) throw new ClosedError('the transaction has ended')
      requireText('key', key, 200)
      // A key that an engine refuses would stop every later checkpoint.
      if (key.includes('\0')) throw new InvalidArgumentError('key has U+0000; expected none')
      return call()
    })
    last = result.catch((error: unknown) => {
      failure ??= error
      if (error instanceof Conflict) scheduled.end()
    })
    return result
  }

  async function write(key: string, text: string | undefined): Promise<void> {
    if (text !== undefined && table.size >= keysMax && !table.has(key)) {
      throw new LimitExceededError(`the store has ${keysMax} keys already`)
    }
    await scheduled.write?.(key, text)
    if (!hasEnded) writes.set(key, text)
  }

  const tx: StoreTransaction<Value> = {
    get: (key: string) =>
      enqueue(key, async () => {
        const text = writes.has(key) ? writes.get(key) : await scheduled.read(key)
        return text === undefined ? undefined : (parseValue(text) as never)
      }),
    set(key, value) {
      // Serialize now, because the work may change the value before the queued call runs.
      let text: string
      try {
        text = stringifySorted(`value of "${key}"`, value, valueLengthMax)
      } catch (error) {
        return enqueue(key, () => Promise.reject(error))
      }
      return enqueue(key, () => write(key, text))
    },
    delete: (key) => enqueue(key, () => write(key, undefined)),
  }
  return {
    tx,
    writes,
    /** Waits for the calls made so far, and takes no more. */
    finished(): Promise<void> {
      const all = last.then(() => {
        hasEnded = true
        if (failure !== undefined) throw failure
      })
      last = all.catch(() => {})
      return all
    },
    end(): void {
      hasEnded = true
      scheduled.end()
    },
  }
}
