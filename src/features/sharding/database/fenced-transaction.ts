/**
 * A fenced transaction on the shard of one key. Its first statement locks the bucket's row for sharing, so the bucket
 * cannot move before the commit, and a database that has given the bucket away refuses. No clock is involved.
 */

import { DeadlineExceededError, isHoldfastError } from '../../../core/errors/errors.ts'
import type { DatabaseTransactionOptions } from '../../../core/ports/transaction.ts'
import { exponentialMs } from '../../../core/runtime/backoff.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { guardError } from '../guard/errors.ts'
import { guardSettings } from '../guard/settings.ts'
import { runGuarded } from '../guard/transaction.ts'
import type { Router } from '../map/router.ts'
import { type CanonicalKey, keyText } from '../map/shard-key.ts'
import { getShard } from '../map/shard-map.ts'
import { abortable } from '../reads/abortable.ts'
import { startRowLogging } from '../row-log/moving-rows.ts'
import { type Bucket, logWrite, unfreeze } from './ownership.ts'
import { andThen, isContention, runSteps, type Shard, type Steps, shardError } from './shard.ts'

const bucketRow = 'holdfast_shard_bucket b WHERE scope = ? AND bucket = ?'
const polling = { baseMs: 2, capMs: 20 }

/** Postgres lets new shared locks on a row overtake a waiting mover indefinitely. Advisory locks have a fair queue. */
export const advisoryKey = "'holdfast_shard_bucket'::regclass::int"
const fences = {
  postgres: (columns: string, bucket: number) =>
    `SELECT ${columns} FROM pg_advisory_xact_lock_shared(${advisoryKey}, ${bucket}), ${bucketRow} FOR SHARE OF b`,
  mysql: (columns: string) => `SELECT ${columns} FROM ${bucketRow} LOCK IN SHARE MODE`,
  sqlite: () => `SELECT state, move_id FROM ${bucketRow}`,
}

/**
 * InnoDB can drop the shared locks of a prepared transaction, at the latest in a restart. So such a transaction inserts and
 * deletes a row of `holdfast_shard_copied` under this scope, and the mover waits for the exclusive lock on it.
 */
export const preparedScope = ({ scope }: Shard): string => `${scope} prepared`

/** Rolls back a transaction that the fence has rejected. */
class Refused extends Error {}

/**
 * A read-only transaction may neither lock a row on Postgres nor log a change. The mover takes the advisory lock too, and the
 * state is read after it, in the snapshot that the work will have.
 */
function* readFence(shard: Shard, bucket: number): Steps<undefined> {
  const isPostgres = shard.dialect.name === 'postgres'
  if (isPostgres) yield shard.sql(`SELECT pg_advisory_xact_lock_shared(${advisoryKey}, ${bucket})`)
  const text = isPostgres ? `SELECT state FROM ${bucketRow}` : fences.mysql('state')
  const { rows } = yield shard.sql(text, shard.scope, bucket)
  if (!['owned', 'leaving'].includes(String(rows[0]?.state))) throw new Refused()
}

/** @returns the id of the bucket's move, if it is leaving. */
function* fence(
  { set }: Router,
  shard: Shard,
  bucket: number,
  key: CanonicalKey,
): Steps<string | undefined> {
  const columns = ['state', 'move_id', ...guardSettings(set, shard.dialect, [key], false)].join()
  const { rows } = yield shard.sql(fences[shard.dialect.name](columns, bucket), shard.scope, bucket)
  const state = rows[0]?.state as Bucket['state'] | undefined
  if (state === 'leaving') return String(rows[0]?.move_id)
  if (state !== 'owned') throw new Refused()
  return undefined
}

/** Makes sure that the mover learns what a transaction writes to a key of a leaving bucket. */
export function* logTransaction(
  { set }: Router,
  shard: Shard,
  bucket: number,
  key: CanonicalKey,
  moveId: string,
): Steps<void> {
  const hasRowLog = yield* startRowLogging(set, shard, moveId)
  yield logWrite(
    shard,
    bucket,
    hasRowLog ? undefined : keyText(key),
    set.node.runtime.clock.wallMs(),
  )
}

/** The waits of one writer for moving buckets. */
export interface Pause {
  wait(): Promise<void>
  /** Then finds out where the bucket is. */
  whileFrozen(shard: Shard, bucket: number): Promise<void>
  isOver(): boolean
  report(): void
}

export function createPause(router: Router, signal?: AbortSignal): Pause {
  const { node, name, timeoutMs } = router.set
  const { clock, timers } = node.runtime
  const startMs = clock.monotonicMs()
  let waits = 0

  /** @param leftMs the remainder of the allowed pause. */
  async function wait(leftMs = polling.capMs): Promise<void> {
    await sleep(timers, Math.min(leftMs, exponentialMs(polling, ++waits)), { signal })
  }

  async function whileFrozen(shard: Shard, bucket: number): Promise<void> {
    const readState = shard.sql(`SELECT state, pause_ms FROM ${bucketRow}`, shard.scope, bucket)
    for (;;) {
      const [row] = (await shard.run(readState, signal)).rows
      if (row?.state !== 'frozen') return void (await router.locate([bucket], signal))
      const leftMs = startMs + Number(row.pause_ms) - clock.monotonicMs()
      if (leftMs <= 0) return shard.write(unfreeze(shard, [bucket]), signal)
      await wait(Math.ceil(leftMs))
    }
  }

  return {
    wait,
    whileFrozen,
    isOver: () => clock.monotonicMs() - startMs >= timeoutMs,
    report() {
      if (waits > 0) node.observer.measure('shardPauseMs', clock.monotonicMs() - startMs, { name })
    },
  }
}

/** The work runs at most once. @param onShard gets each shard that is tried, and the work runs in the last. */
export async function fencedTransaction<Result>(
  router: Router,
  key: CanonicalKey,
  work: (tx: unknown) => Result | Promise<Result>,
  options: DatabaseTransactionOptions | undefined,
  onShard?: (shard: Shard) => void,
): Promise<Result> {
  const { set } = router
  let bucket: number
  const signal = options?.signal
  const pause = createPause(router, signal)
  let hasBegun = false

  function begin(tx: unknown): Result | Promise<Result> {
    hasBegun = true
    pause.report()
    return work(tx)
  }

  do {
    bucket = router.bucketOf(key)
    const name = router.owners[bucket] ?? ''
    try {
      const shard = getShard(set, name)
      onShard?.(shard)
      try {
        return await shard.database.transaction((tx) => {
          // SQLite ignores the option, so the work may write there.
          const isReadOnly = options?.readOnly === true && shard.dialect.name !== 'sqlite'
          const steps = isReadOnly ? readFence(shard, bucket) : fence(router, shard, bucket, key)
          const passed = runSteps(shard.dialect, tx, steps)
          return andThen(passed, (moveId) => {
            if (isReadOnly) return begin(tx)
            if (moveId === undefined) return runGuarded(router, shard, key, tx, begin)
            const log = logTransaction(router, shard, bucket, key, moveId)
            return runGuarded(router, shard, key, tx, () =>
              andThen(runSteps(shard.dialect, tx, log), () => begin(tx)),
            )
          })
        }, options)
      } catch (error) {
        if (hasBegun || !(error instanceof Refused)) throw error
        await pause.whileFrozen(shard, bucket)
      } finally {
        shard.replicas?.noteWrite()
      }
    } catch (error) {
      if (hasBegun) throw guardError(error)
      if (isContention(isHoldfastError(error) ? error.cause : error)) await pause.wait()
      else if (signal?.aborted || !(await abortable(set, signal, () => router.reload(error))))
        throw shardError(name, error)
    }
  } while (!pause.isOver())
  throw new DeadlineExceededError(
    'not-applied',
    `bucket ${bucket} of "${set.name}" accepted no transaction within ${set.timeoutMs} ms`,
  )
}
