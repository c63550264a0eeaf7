/**
 * One attempt of a transaction on the store: the user's work against the scheduler, then the commit into the log.
 */

import { ClosedError, InvalidArgumentError, isRefusal, LimitExceededError } from '../../errors.ts'
import { requireInteger, requireText } from '../../ports/arguments.ts'
import type { AsJson, IfConcrete } from '../../ports/values/codec.ts'
import { canonicalJson } from '../../primitives/canonical-json.ts'
import { type RedoLog, storedLength, writesLengthMax } from './redo-log.ts'
import { Conflict, type Scheduled, type Scheduler, type Table } from './scheduler.ts'

/** Keys have 1 to 200 characters. Values go through JSON, at most 65_536 characters each. */
export interface StoreTransaction<Value> {
  get(key: string & IfConcrete<Value>): Promise<AsJson<Value> | undefined>
  /** In generic code, where the stored form of `Value` is not known. */
  get(key: string): Promise<Value | undefined>
  set(key: string, value: Value): Promise<void>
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

interface AttemptTerms {
  /** Rejects when the work must end. A commit that has begun is not interrupted. */
  readonly interrupted: Promise<never>
  /** Reports what JSON loses of a value. */
  check(value: unknown, text: string): void
}

export async function storeAttempt<Value, Result>(
  { table, scheduler, log }: OpenStore,
  birth: number,
  work: (tx: StoreTransaction<Value>) => Result | Promise<Result>,
  { interrupted, check }: AttemptTerms,
): Promise<Result> {
  const scheduled = scheduler.begin(birth)
  const { tx, writes, finished, end } = workspace<Value>(scheduled, table, check)
  const worked = (async () => work(tx))()
  let durable: Promise<void>
  try {
    const [answer] = await Promise.race([interrupted, Promise.allSettled([worked])])
    await Promise.race([interrupted, finished()])
    if (answer.status === 'rejected' || isRefusal(answer.value)) {
      // An error or a refusal is also a result, and counts only if what the work read is current and durable.
      durable = log.append(new Map())
    } else {
      requireInteger('length of the writes as JSON', storedLength(writes), 0, writesLengthMax)
      scheduled.commit(writes)
      durable = log.append(writes)
    }
  } finally {
    // Others may read the writes before they are durable: their commits come later in the same log.
    end()
  }
  await durable
  const result = await worked
  if (isRefusal(result)) throw result
  return result
}

function workspace<Value>(scheduled: Scheduled, table: Table, check: AttemptTerms['check']) {
  const writes = new Map<string, string | undefined>()
  let last: Promise<unknown> = Promise.resolve()
  /** The first call that failed fails the attempt, even if the work catches its error. */
  let failure: unknown
  let isOver = false

  function inTurn<Answer>(key: string, call: () => Promise<Answer>): Promise<Answer> {
    const answer = last.then(() => {
      if (failure !== undefined) throw failure
      if (isOver) throw new ClosedError('the transaction has ended')
      requireText('key', key, 200)
      // A key that an engine refuses would stop every later checkpoint.
      if (key.includes('\0')) throw new InvalidArgumentError('key has U+0000; expected none')
      return call()
    })
    last = answer.catch((error: unknown) => {
      failure ??= error
      if (error instanceof Conflict) scheduled.end()
    })
    return answer
  }

  async function write(key: string, text: string | undefined): Promise<void> {
    if (text !== undefined && table.size >= keysMax && !table.has(key)) {
      throw new LimitExceededError(`the store has ${keysMax} keys already`)
    }
    await scheduled.write?.(key, text)
    if (!isOver) writes.set(key, text)
  }

  const tx: StoreTransaction<Value> = {
    get: (key: string) =>
      inTurn(key, async () => {
        const text = writes.has(key) ? writes.get(key) : await scheduled.read(key)
        return text === undefined ? undefined : JSON.parse(text)
      }),
    set(key, value) {
      // Serialize now, because the work may change the value before the queued call runs.
      let text: string
      try {
        text = canonicalJson(`value of "${key}"`, value, valueLengthMax)
        check(value, text)
      } catch (error) {
        return inTurn(key, () => Promise.reject(error))
      }
      return inTurn(key, () => write(key, text))
    },
    delete: (key) => inTurn(key, () => write(key, undefined)),
  }
  return {
    tx,
    writes,
    /** Waits for the calls made so far, and takes no more. */
    finished(): Promise<void> {
      const all = last.then(() => {
        isOver = true
        if (failure !== undefined) throw failure
      })
      last = all.catch(() => {})
      return all
    },
    end(): void {
      isOver = true
      scheduled.end()
    },
  }
}
