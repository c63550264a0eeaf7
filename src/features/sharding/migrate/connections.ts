/** A migration holds one connection and one lock in each database. */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, isHoldfastError } from '../../../core/errors/errors.ts'
import { abortedWaitError, untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Row } from '../database/dialects.ts'
import { createShard, runSteps, type Shard, shardError } from '../database/shard.ts'
import { digestOf } from '../guard/settings.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { connect } from '../pool/context.ts'
import { abortable } from '../reads/abortable.ts'
import { sqlClients } from '../sql/pool/clients.ts'
import type { Send } from '../sql/pool/types.ts'
import { quotingModeRefusal } from '../sql/refusal.ts'
import type { SqlDialect } from '../sql/syntax/tokens.ts'

/** All its statements use one connection. They have no time limit, and throw the client's errors. */
export interface ConnectedShard extends Shard {
  readonly send: Send
}

type Use = <Result>(work: (tx: unknown) => Result | Promise<Result>) => Promise<Result>

const lockPollMs = 100
/**
 * Errors that are the statement's fault, and that the pool's general rules do not know: a statement that cannot run in a
 * transaction, dependent objects, an unknown schema, and a new value of an enum. MySQL has no class for most such errors.
 */
const refusedStates = /^(25|2B|3F|55P04|HY000)/
/** The members of those classes that are the server's fault. */
const transientCodes: readonly unknown[] = [
  1020, // a row has changed
  1021, // the disk is full
  1114, // a table is full
  1205, // lock timeout
  1290, // read-only server
  1792, // read-only transaction
  1836, // read-only InnoDB
  4031, // idle timeout
  '25006', // read-only Postgres, as after a failover
  '25P03', // idle in a transaction
  '25P04', // transaction timeout
]
/** The database that each error came from. The pool must pass a client's error on unchanged, so the name is kept beside it. */
const failedDatabases = new WeakMap<object, string>()

export const engineOf = ({ shards }: ShardSet): SqlDialect =>
  ([...shards.values()][0] as Shard).dialect.name as SqlDialect

export const ask = async (shard: Shard, text: string): Promise<readonly Row[]> =>
  (await shard.run({ text, values: [] })).rows

/** The server must divide a migration into the same tokens as the parser. */
export async function requireDefaultQuoting(shards: readonly Shard[]): Promise<void> {
  for (const shard of shards.filter(({ dialect }) => dialect.name === 'mysql')) {
    const [row] = await ask(shard, 'SELECT @@sql_mode AS modes')
    const [mode] = /ANSI_QUOTES|NO_BACKSLASH_ESCAPES/.exec(String(row?.modes)) ?? []
    if (mode) throw quotingModeRefusal(mode)
  }
}

export function connectedShard(shard: Shard, lend: Use): ConnectedShard {
  const use: Use = (work) =>
    lend(work).catch((error: unknown) => {
      failedDatabases.set(Object(error), shard.name)
      throw error
    })
  const steps: Shard['read'] = (work) => use((tx) => runSteps(shard.dialect, tx, work))
  return {
    ...shard,
    replicas: undefined,
    use,
    read: steps,
    write: steps,
    run: (statement) => use((tx) => shard.dialect.run(tx, statement)),
    send: (request) => use((tx) => sqlClients[shard.dialect.name as SqlDialect].send(tx, request)),
  }
}

/** Gives a client's error an outcome, and the name of its database. */
export function typedError(error: unknown): Error {
  if (isHoldfastError(error)) return error
  const name = failedDatabases.get(Object(error)) ?? ''
  const { code, sqlState = code, errno } = Object(error)
  const isTransient = transientCodes.includes(errno) || transientCodes.includes(sqlState)
  if (isTransient || !refusedStates.test(sqlState)) return shardError(name, error)
  return new InvalidArgumentError(`shard "${name}" refused the statement: ${errorMessage(error)}`, {
    cause: error,
    details: { shard: name },
  })
}

/** For a caller that may hold the last connection of a pool. */
export function withSpareConnections(set: ShardSet): ShardSet {
  const spare = (shard: Shard) => {
    const database = Object.create(shard.database, {
      session: { value: () => connect(set, shard, true) },
    })
    return [
      shard.name,
      createShard({ ...shard, database }, set.node.runtime.timers, set.timeoutMs),
    ] as const
  }
  return { ...set, shards: new Map([...set.shards.values()].map(spare)) }
}

/** All processes connect and lock in this order, so two migrations cannot deadlock. */
export const sortedShards = ({ shards }: ShardSet): Shard[] =>
  [...shards.keys()].sort().map((name) => shards.get(name) as Shard)

/** Closes the connections afterwards, which ends whatever transactions, locks and settings the work has left. */
export async function withConnections<Result>(
  set: ShardSet,
  signal: AbortSignal | undefined,
  work: (shards: readonly ConnectedShard[]) => Promise<Result>,
): Promise<Result> {
  const releases: ((isClean: boolean) => void)[] = []
  try {
    const shards: ConnectedShard[] = []
    for (const shard of sortedShards(set)) {
      const { tx, release } = await abortable(
        set,
        signal,
        () => connect(set, shard, true),
        (late) => late.release(true),
      )
      releases.push(release)
      shards.push(
        connectedShard(shard, async (use) => {
          if (signal?.aborted) throw abortedWaitError(signal)
          return untilAborted(Promise.resolve(use(tx)), signal)
        }),
      )
    }
    return await work(shards)
  } finally {
    for (const release of releases) release(false)
    for (const { replicas } of set.shards.values()) replicas?.noteWrite()
  }
}

/** MySQL's names are global to the server. On Postgres, two shards can be schemas of one database. */
function lockName({ dialect, scope, name }: Shard): string {
  const text = `'holdfast_shards_${digestOf(`${scope} ${name}`)}'`
  return dialect.name === 'mysql'
    ? `CONCAT(${text}, CRC32(DATABASE()))`
    : `hashtextextended(${text}, 0)`
}

const holds = async (shard: Shard, call: string) =>
  Number((await ask(shard, `SELECT ${call} AS yes`))[0]?.yes) === 1

export function isUnlocked(shard: Shard): Promise<boolean> {
  const probe = shard.dialect.name === 'mysql' ? 'IS_FREE_LOCK' : 'pg_try_advisory_xact_lock_shared'
  return holds(shard, `${probe}(${lockName(shard)})`)
}

/** The SQL calls that try the lock and release it. A lock that ends with its transaction has no release. */
function lockCalls(shard: Shard, isInTransaction: boolean): { lock: string; unlock?: string } {
  const key = lockName(shard)
  if (shard.dialect.name === 'mysql')
    return { lock: `GET_LOCK(${key}, 0)`, unlock: `RELEASE_LOCK(${key})` }
  if (isInTransaction) return { lock: `pg_try_advisory_xact_lock(${key})` }
  return { lock: `pg_try_advisory_lock(${key})`, unlock: `pg_advisory_unlock(${key})` }
}

/**
 * Polls, because CREATE INDEX CONCURRENTLY would wait for a statement that waits for its lock.
 * @param isInTransaction on Postgres the lock then ends with the transaction, so it also works through PgBouncer.
 * @returns a function that unlocks, after the transaction.
 */
export async function lockAll(
  { node, name, timeoutMs }: ShardSet,
  shards: readonly Shard[],
  isInTransaction: boolean,
): Promise<() => Promise<unknown>> {
  const unlocks: (() => Promise<unknown>)[] = []
  for (const shard of shards) {
    const { lock, unlock } = lockCalls(shard, isInTransaction)
    for (let polls = 1; !(await holds(shard, lock)); polls++) {
      if (polls % 100 === 0)
        node.observer.event('shardMigrationBlocked', { name, database: shard.name })
      await sleep(node.runtime.timers, lockPollMs)
    }
    if (unlock) unlocks.push(() => holds(shard, unlock))
    // No database detects a deadlock with a transaction that spans several.
    else
      await ask(
        shard,
        `SELECT set_config('lock_timeout', '${timeoutMs}', true) WHERE current_setting('lock_timeout') = '0'`,
      )
  }
  // A connection that fails here is closed, which unlocks too.
  return () => Promise.allSettled(unlocks.map((unlock) => unlock()))
}
