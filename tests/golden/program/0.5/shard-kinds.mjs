/** Shards in several databases of a server. See `../store-kinds.mjs` for the form. */
import { byHash, byRange, shards } from 'holdfast/data'
import { until } from '../waiting.mjs'
import {
  interrupt,
  leavePrepared,
  onSqlServer,
  openDatabases,
  prepareAgain,
  runAlone,
} from './shared.mjs'

const createTable = 'CREATE TABLE account (id INT PRIMARY KEY)'
const tables = { account: 'id' }
const idsIn = async (context, name, table = 'account') =>
  (await runAlone(context, `SELECT id FROM ${name}.${table} ORDER BY id`)).map(({ id }) => id)

/** Defines shards on a new node. One that is defined inside `write` is not started. */
const open = ({ newNode }, namespace, databases, placement = byHash({ buckets: 4 })) =>
  shards(newNode({ namespace }), 'accounts', { databases, placement, tables })

export const kinds = {
  // The new database gets its table from the log of migrations.
  'guarded shards with migrations and a resharding in flight': {
    ...onSqlServer,
    expected: { status: 'committed', moved: [1, 2], left: [], otherKey: 'invalid' },
    async define(context) {
      const { app_old, app_new } = await openDatabases(context, ['app_old', 'app_new'])
      const isWriter = context.mode === 'write'
      const accounts = open(context, 'growing', isWriter ? { app_old } : { app_old, app_new })
      const migrate = () => accounts.migrate(createTable, { id: '001' })
      const insert = (key, id = key) =>
        accounts.shard(key).transaction((tx) => tx.query(`INSERT INTO account VALUES (${id})`))
      if (isWriter) await migrate()
      return {
        async write() {
          await insert(1)
          const { resharding } = open(context, 'growing', { app_old, app_new })
          await resharding.begin(
            { databases: ['app_new'], ignoreUnknownStandbys: true },
            { id: 'move' },
          )
        },
        async read() {
          const { status } = await accounts.resharding.wait('move')
          await migrate()
          await insert(2)
          return {
            status,
            otherKey: await insert(3, 4).catch(({ outcome }) => outcome),
            moved: await idsIn(context, 'app_new'),
            left: await idsIn(context, 'app_old'),
          }
        },
      }
    },
  },
  'interrupted migrations of shards': {
    ...onSqlServer,
    expected: { before: 1, after: 2 },
    async define(context) {
      const databases = await openDatabases(context, ['app_first', 'app_second'])
      const accounts = open(context, 'migrating', databases)
      const migrate = () =>
        accounts.migrate('ALTER TABLE account ADD COLUMN nickname INT', { id: '002' })
      const count = async () =>
        (
          await runAlone(
            context,
            `SELECT 1 FROM information_schema.columns WHERE column_name = 'nickname'`,
          )
        ).length
      const before = await count()
      if (context.mode === 'write') await accounts.migrate(createTable, { id: '001' })
      return {
        // Only the first database commits the change.
        async write() {
          const altering = new Set()
          let commits = 0
          interrupt(context, (text, client) => {
            // Since 0.6, MySQL first tries it on a scratch table.
            if (/^ALTER TABLE(?!.*holdfast_scratch).*nickname/is.test(text)) altering.add(client)
            const isCommit = context.engine !== 'postgres' || /^COMMIT/i.test(text)
            return isCommit && altering.delete(client) && ++commits > 1
          })
          await Promise.race([migrate(), until(async () => commits > 1 && (await count()) === 1)])
        },
        read: () => migrate().then(async () => ({ before, after: await count() })),
      }
    },
  },
  'interrupted migrations of broadcast tables': {
    ...onSqlServer,
    expected: { before: 'not-applied', copied: [1, 2, 3], rates: [7] },
    async define(context) {
      const accounts = shards(context.newNode({ namespace: 'seeding' }), 'accounts', {
        databases: await openDatabases(context, ['app_east', 'app_west']),
        placement: byHash({ buckets: 4 }),
        tables,
        broadcast: ['tariff'],
      })
      const [setting, rate] =
        context.engine === 'postgres'
          ? ['app.rate', "current_setting('app.rate')::int"]
          : ['@rate', '@rate']
      const text = `SET ${setting} = 7; INSERT INTO tariff VALUES (2); UPDATE account SET rate = ${rate}`
      const migrate = () => accounts.migrate(text, { id: '002' })
      const insert = (id) =>
        accounts.broadcast((tx) => tx.query(`INSERT INTO tariff VALUES (${id})`))
      if (context.mode === 'write')
        await accounts.migrate(
          `CREATE TABLE account (id INT PRIMARY KEY, rate INT); CREATE TABLE tariff (id INT PRIMARY KEY);
          INSERT INTO account (id) VALUES (1), (2), (3), (4), (5), (6), (7), (8)`,
          {
            id: '001',
          },
        )
      return {
        // Only the source commits the change.
        async write() {
          await insert(1)
          const writers = new Set()
          let commits = 0
          interrupt(context, (text, client) => {
            if (/^\s*INSERT INTO .?tariff/i.test(text)) writers.add(client)
            return /^COMMIT/i.test(text) && writers.delete(client) && ++commits > 1
          })
          await Promise.race([migrate(), until(() => commits > 1)])
        },
        async read() {
          const before = await insert(3).catch(({ outcome }) => outcome)
          await migrate()
          await insert(3)
          const rows = await runAlone(context, 'SELECT DISTINCT rate FROM app_west.account')
          return {
            before,
            rates: rows.map(({ rate }) => rate),
            copied: await idsIn(context, 'app_west', 'tariff'),
          }
        },
      }
    },
  },
  // A process that lacks the new table must not write it in the default database.
  'a table that is being added to shards': {
    ...onSqlServer,
    expected: { withoutTable: 'invalid', rows: [[1], [200]] },
    async define(context) {
      const names = ['app_default', 'app_other']
      const databases = await openDatabases(context, names)
      const openWith = (added) =>
        shards(context.newNode({ namespace: 'adding' }), 'accounts', {
          databases,
          defaultDatabase: 'app_default',
          placement: byRange({ app_default: ['', '100'], app_other: ['100', ''] }),
          tables: { ...tables, ...added },
        })
      const insert = (added, id) =>
        openWith(added).pool().query(`INSERT INTO invoice (id) VALUES (${id})`)
      if (context.mode === 'write') {
        await openWith({}).migrate(createTable, { id: '001' })
        for (const name of names)
          await runAlone(context, `CREATE TABLE ${name}.invoice (id INT PRIMARY KEY)`)
      }
      return {
        async write() {
          let isWaiting = false
          interrupt(context, (text) => {
            const isLock = /invoice.*IN SHARE MODE/s.test(text)
            isWaiting ||= isLock
            return isLock
          })
          await Promise.race([insert({ invoice: 'id' }, 2), until(() => isWaiting)])
        },
        async read() {
          const withoutTable = await insert({}, 201).catch(({ outcome }) => outcome)
          for (const id of [1, 200]) await insert({ invoice: 'id' }, id)
          const rows = await Promise.all(names.map((name) => idsIn(context, name, 'invoice')))
          return { withoutTable, rows }
        },
      }
    },
  },
  'atomic commits in doubt': {
    ...onSqlServer,
    expected: [[1], [200]],
    async define(context, facts) {
      const names = ['app_low', 'app_high']
      const databases = await openDatabases(context, names)
      const placement = byRange({ app_low: ['', '100'], app_high: ['100', ''] })
      const accounts = open(context, 'atomic', databases, placement)
      const pool = accounts.pool({ acrossShards: 'atomic' })
      if (facts)
        await prepareAgain(
          context,
          facts,
          'INSERT INTO app_high.account VALUES (200)',
          'app_high.holdfast_branch',
        )
      else await accounts.migrate(createTable, { id: '001' })
      async function transfer() {
        const client = await (context.engine === 'postgres' ? pool.connect() : pool.getConnection())
        await client.query('BEGIN')
        for (const id of [1, 200]) await client.query(`INSERT INTO account VALUES (${id})`)
        await client.query('COMMIT')
      }
      return {
        write: () => leavePrepared(context, transfer),
        async read() {
          await until(async () => (await idsIn(context, 'app_high')).length > 0)
          return Promise.all(names.map((name) => idsIn(context, name)))
        },
      }
    },
  },
}
