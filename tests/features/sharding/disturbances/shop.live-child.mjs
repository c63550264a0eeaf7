// One process of a sharded shop. On the previous release it uses `shard(key)` and `query()`, and after the upgrade Kysely on `pool()`.
import { Kysely, MysqlDialect, PostgresDialect } from 'kysely'
import { load, messagesOf, node, serve, settings } from '../../jobs/disturbances/process-kit.mjs'

const { engine, urls, hasPool } = settings
const { byHash, shards } = await load('./data')
const driver = (await load(`./drivers/${engine}`))[engine]

const shop = shards(node, 'shop', {
  databases: Object.fromEntries(Object.entries(urls).map(([name, url]) => [name, driver(url)])),
  placement: byHash({ buckets: 128 }),
  tables: { accounts: 'user_id', orders: 'user_id', meters: 'user_id' },
})
const pool = hasPool ? shop.pool({ acrossShards: 'atomic' }) : undefined
const db = new Kysely({
  dialect:
    engine === 'postgres' ? new PostgresDialect({ pool }) : new MysqlDialect({ pool: pool?.pool }),
})

/** `work` gets a function that runs a query and returns the number of changed rows. */
function transaction(userId, work) {
  if (hasPool) {
    return db
      .transaction()
      .execute((tx) =>
        work(async (query) => Number((await tx.executeQuery(query)).numAffectedRows)),
      )
  }
  return shop.shard(userId).transaction((tx) =>
    work(async (query) => {
      const { sql, parameters } = query.compile()
      const result = await tx.query(sql, parameters)
      return result.rowCount ?? result[0].affectedRows
    }),
  )
}

/** @returns whether the account had the expected revision, so that a repeated change does nothing. */
async function apply(run, { userId, revision, kind, id, meter, cents }) {
  const account = db.updateTable('accounts').set({ revision: revision + 1 })
  if ((await run(account.where('user_id', '=', userId).where('revision', '=', revision))) === 0)
    return false
  if (meter !== undefined) {
    const meters = db.updateTable('meters').set({ revision: revision + 1 })
    await run(meters.where('user_id', '=', userId).where('id', '=', meter))
  }
  // The pool finds the shard key by itself.
  const row = (eb) => eb.and({ id, ...(!hasPool && { user_id: userId }) })
  const queries = {
    insert: db.insertInto('orders').values({ id, user_id: userId, cents }),
    update: db.updateTable('orders').set({ cents }).where(row),
    delete: db.deleteFrom('orders').where(row),
  }
  const count = await run(queries[kind])
  if (count !== 1)
    throw Object.assign(new Error(`${kind} changed ${count} rows`), { outcome: 'invalid' })
  return true
}

/** Deadlocks and serialization failures have the engine's codes. */
const isRolledBack = ({ code }) => ['40001', '40P01', 'ER_LOCK_DEADLOCK'].includes(code)

const withOutcome = (command) => (argument) =>
  command(argument).then(
    (value) => ({ value }),
    (error) => ({
      outcome: error.outcome ?? (isRolledBack(error) ? 'not-applied' : 'unknown'),
      error: messagesOf(error),
    }),
  )

await serve({
  write: withOutcome((changes) =>
    transaction(changes[0].userId, async (run) => {
      const applied = []
      for (const change of changes) applied.push(await apply(run, change))
      return applied
    }),
  ),
  read: withOutcome((condition) => {
    const select = (tables) =>
      tables
        .selectFrom('accounts')
        .leftJoin('orders', 'orders.user_id', 'accounts.user_id')
        .select(['accounts.user_id', 'revision', 'id', 'cents'])
        .where(...condition)
        .limit(5_000)
    return hasPool ? select(db).execute() : shop.query(select)
  }),
  open: ({ meters, ...account }) =>
    transaction(account.user_id, async (run) => {
      await run(db.insertInto('accounts').values(account))
      const rows = Array.from({ length: meters }, (_, id) => ({
        user_id: account.user_id,
        id,
        revision: 0,
      }))
      while (rows.length > 0) await run(db.insertInto('meters').values(rows.splice(0, 5_000)))
    }),
  reshard: withOutcome(({ id, databases }) =>
    shop.resharding.begin({ databases, pauseMaxMs: 3_000 }, { id }),
  ),
  find: withOutcome((id) => shop.resharding.find(id)),
  cancel: withOutcome((id) => shop.resharding.cancel(id, 'cancelled by the test')),
})
