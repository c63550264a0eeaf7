/**
 * Each attempt of the mover increments a fencing token in every database, and each of its transactions checks the token first.
 * Neither a paused mover nor a commit with an unknown outcome can then change anything later.
 */
import { LeaseLostError, LimitExceededError } from '../../../core/errors/errors.ts'
import { advisoryKey, preparedScope } from '../database/fenced-transaction.ts'
import { type Bucket, bucketsByKey, selectHead } from '../database/ownership.ts'
import { isContention, type Shard, type Steps } from '../database/shard.ts'

/** The attempt was abandoned because writes would have waited longer than `pauseMaxMs`. */
export class PauseExceededError extends LimitExceededError {}

/**
 * Marks the databases as moving. @returns them, with a fenced `write`.
 * @param proveOwnership fails unless the caller is the mover now, which is after the old tokens were read.
 */
export async function fenceShards(
  shards: readonly Shard[],
  proveOwnership: () => Promise<void>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Shard>> {
  const heads = await Promise.all(shards.map((shard) => shard.run(selectHead(shard), signal)))
  await proveOwnership()
  const fenced = new Map<string, Shard>()
  for (const [at, shard] of shards.entries()) {
    const old = Number(heads[at]?.rows[0]?.token)
    await shard.write(withFence(shard, old, setMoving(shard, true)), signal)
    fenced.set(shard.name, {
      ...shard,
      run: (statement) => shard.run(statement, signal),
      read: (steps) => shard.read(steps, signal),
      write: (steps) => shard.write(withFence(shard, old + 1, steps), signal),
    })
  }
  return fenced
}

/** Raises the token, too. */
export function* setMoving({ sql, scope }: Shard, isMoving: boolean): Steps<void> {
  yield sql(
    `UPDATE holdfast_shard SET moving = ${Number(isMoving)}, token = token + 1, version = version + 1 WHERE scope = ?`,
    scope,
  )
}

function* withFence<Result>(shard: Shard, token: number, steps: Steps<Result>): Steps<Result> {
  const { text, values } = selectHead(shard)
  const { rows } = yield {
    text: shard.dialect.name === 'sqlite' ? text : `${text} FOR UPDATE`,
    values,
  }
  if (Number(rows[0]?.token) !== token)
    throw new LeaseLostError(`"${shard.name}" has a newer mover`)
  return yield* steps
}

export interface Transition extends Bucket {
  readonly from: Bucket['state']
  readonly buckets: readonly number[]
  readonly pauseMaxMs: number
}

/** Changes the state of all these buckets or none, once the transactions that are open on them have ended. */
export async function transition(
  shard: Shard,
  change: Transition,
  ...then: Steps<void>[]
): Promise<void> {
  const { sql, scope, dialect } = shard
  const { from, state, peer, moveId, buckets, pauseMaxMs } = change
  const exceededError = (what: string): Error =>
    new PauseExceededError(`${what} for more than pauseMaxMs (${pauseMaxMs}) in "${shard.name}"`)

  function* steps(): Steps<void> {
    // New transactions wait behind this one, so its own wait is limited.
    if (dialect.name === 'postgres') {
      const locks = buckets.map((bucket) => `pg_advisory_xact_lock(${advisoryKey}, ${bucket})`)
      yield sql(
        `SET LOCAL statement_timeout = ${pauseMaxMs}; SELECT ${locks}; SET LOCAL statement_timeout = DEFAULT`,
      )
    }
    if (dialect.name === 'mysql') {
      // MariaDB runs the first comment. MySQL reads the second, and can limit only a SELECT.
      const select = `/*M! SET STATEMENT max_statement_time = ${pauseMaxMs / 1_000} FOR */
        SELECT /*+ MAX_EXECUTION_TIME(${pauseMaxMs}) */`
      yield sql(
        `${select} state FROM ${bucketsByKey(shard)} WHERE scope = ? AND bucket IN (${buckets}) FOR UPDATE`,
        scope,
      )
      if (from !== 'frozen')
        yield sql(
          `${select} bucket FROM holdfast_shard_copied WHERE scope = ? FOR UPDATE`,
          preparedScope(shard),
        )
    }
    const update = `UPDATE ${bucketsByKey(shard)} SET state = ?, peer = ?, move_id = ?, pause_ms = ${pauseMaxMs}
      WHERE scope = ? AND bucket IN (${buckets}) AND state = ?`
    const { changed } = yield sql(update, state, peer, moveId, scope, from)
    if (changed !== buckets.length) throw exceededError('the final copy blocked a write')
    for (const more of then) yield* more
  }

  await shard.write(steps()).catch((error: Error) => {
    throw isContention(error.cause) ? exceededError('a transaction stayed open') : error
  })
}
