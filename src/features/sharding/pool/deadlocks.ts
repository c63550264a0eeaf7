/**
 * A transaction of the pool has several connections, so it can be part of a deadlock that no database sees.
 */
import { sleep } from '../../../core/runtime/sleep.ts'
import { lockWaitTimeout, type Shard } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import { type Settings, withSettings } from '../sql/pool/settings.ts'
import { connect } from './context.ts'
import { databaseError } from './errors.ts'
import type { LocalTransaction } from './local-transaction.ts'
import type { PoolTransaction } from './transaction.ts'

/** As Postgres's `deadlock_timeout`. */
const checkMs = 1_000

const schemaChangeError = ({ context }: PoolTransaction): Error =>
  databaseError(
    context,
    'deadlock',
    'deadlock assumed: this transaction and a schema change wait for each other; try restarting the transaction',
  )

/**
 * Reads Holdfast's tables on the transaction's own connection, if that sees the newest rows. Behind PgBouncer, open transactions
 * can hold all other connections.
 */
export function shardIn(transaction: PoolTransaction, shard: Shard): Shard {
  const { locals, context, characteristics } = transaction
  const local = locals.get(shard)
  const isolation = characteristics.isolation ?? context.defaultIsolation ?? 'read committed'
  if (!local || context.engine !== 'postgres' || isolation !== 'read committed') return shard
  return {
    ...shard,
    async run(statement) {
      const text = `SELECT * FROM (${statement.text}) newest WHERE current_setting('transaction_isolation') = 'read committed'`
      const result = await local.asOwner(() =>
        local.use((tx) => shard.dialect.run(tx, { ...statement, text })),
      )
      return result.rows.length > 0 ? result : shard.run(statement)
    },
  }
}

export function routerIn(transaction: PoolTransaction, router: Router): Router {
  const via = (shard: Shard) => shardIn(transaction, shard)
  return {
    ...router,
    confirm: (view) => router.confirm(view, via),
    locate: (buckets, signal) => router.locate(buckets, signal, via),
  }
}

/**
 * Reads outside the transaction. That queues behind any DDL which waits for the transaction, by default for a year or more. A
 * timeout costs three round trips, so only a slow read is repeated with one.
 */
export async function readBeside<Result>(
  transaction: PoolTransaction,
  shard: Shard,
  work: (tx: unknown) => Promise<Result>,
  given: Settings = transaction.progress.settings,
): Promise<Result> {
  const { context, locals, lockSessions } = transaction
  const idle = locals.has(shard) ? undefined : lockSessions.get(shard)?.lent.tx
  if (idle) return withSettings(context.engine, idle, given, () => work(idle))
  /** Returns `undefined` if it has abandoned the read, which closes the connection. */
  async function attempt(settings: Settings, mayAbandon: boolean) {
    const { tx, release } = await connect(context.set, shard, transaction.holdsConnections)
    let done: { readonly result: Result } | undefined
    try {
      done = await new Promise<typeof done>((resolve, reject) => {
        const { timers } = context.set.node.runtime
        const timer = mayAbandon ? timers.schedule(checkMs, () => resolve(undefined)) : undefined
        void withSettings(context.engine, tx, settings, () => work(tx))
          .then((result) => resolve({ result }), reject)
          .finally(() => timer?.cancel())
      })
      return done
    } finally {
      release(done !== undefined)
    }
  }
  const quick = await attempt(given, locals.has(shard))
  if (quick) return quick.result
  const limited = new Map(given)
  if (context.engine === 'mysql') limited.set('lock_wait_timeout', '1')
  else limited.set('lock_timeout', "'1s'")
  const slow = await attempt(limited, false).catch((error: unknown) => {
    const { errno, code } = Object(error)
    throw errno === lockWaitTimeout || code === '55P03' ? schemaChangeError(transaction) : error
  })
  return slow?.result as Result
}

const tableWaits = `SELECT 1 FROM pg_locks WHERE locktype = 'relation' AND NOT granted
  AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`

/** The savepoint keeps a failure from aborting the transaction. */
function blocksTableLock(local: LocalTransaction): Promise<boolean> {
  const { ask } = local.connection
  return local.use(async () => {
    await ask('SAVEPOINT holdfast_check')
    try {
      const blocked = await ask(`${tableWaits} AND pg_backend_pid() = ANY(pg_blocking_pids(pid))`)
      return blocked.length > 0
    } finally {
      await ask('ROLLBACK TO holdfast_check')
      await ask('RELEASE holdfast_check')
    }
  })
}

async function isDeadlocked({ locals }: PoolTransaction): Promise<boolean> {
  const all = [...locals.values()]
  const busy = all.filter(({ isBusy }) => isBusy)
  if (busy.length === 0) return false
  const blocking = await Promise.all(all.filter(({ isBusy }) => !isBusy).map(blocksTableLock))
  if (!blocking.includes(true)) return false
  const waits = await Promise.all(busy.map(({ shard }) => shard.run(shard.sql(tableWaits))))
  return waits.some(({ rows }) => rows.length > 0)
}

/**
 * On Postgres, a migration keeps a table's lock in one database while it waits for that in the next. A transaction that does the
 * opposite must fail, because under load a repeated migration would meet another one.
 */
export function yieldingToMigrations<Result>(
  transaction: PoolTransaction | undefined,
  statement: Promise<Result>,
): Promise<Result> {
  if (transaction?.context.engine !== 'postgres') return statement
  const { timers, tasks } = transaction.context.set.node.runtime
  let hasEnded = false
  const watch = async (): Promise<void> => {
    while (!hasEnded) {
      // If the check fails, the migration's lock timeout ends the deadlock.
      const isStuck = await isDeadlocked(transaction).catch(() => false)
      if (isStuck) break
      await sleep(timers, checkMs, { background: true })
    }
    if (hasEnded) return
    for (const local of transaction.locals.values())
      local.failure ??= schemaChangeError(transaction)
    transaction.destroy()
  }
  const timer = timers.schedule(checkMs, () => tasks.spawn('shard-deadlock-check', watch))
  return statement.finally(() => {
    hasEnded = true
    timer.cancel()
  })
}
