// Aggregates and projections on one Postgres, beside Emmett.
// An instance has: run(key), which reads the key and appends one event; rebuild() → commands applied.
//
// A command is two round trips and a commit; a rebuild is one round trip for each event. In a profile of
// the whole run the process mostly waits for Postgres, and socket writes take a quarter of the rest.
//
//   node bench/peers/event-sourcing.mjs
//
// Emmett's packages name no licence, so they are not among the dependencies. It takes part after, in bench/peers:
//   npm i --no-save @event-driven-io/{emmett@0.42.0,emmett-postgresql@0.42.0,pongo@0.16.11,dumbo@0.12.7} async-retry uuid@10 ansis@3
import { holdfast } from 'holdfast'
import { aggregate, projection } from 'holdfast/data'
import { postgres } from 'holdfast/drivers/postgres'
import pg from 'pg'
import { bench, check, load, now, postgresServer, version } from './lib.mjs'

const peer = await import('@event-driven-io/emmett-postgresql').catch(({ message }) =>
  console.error(`without Emmett: ${message}`),
)
const server = await postgresServer()
const pool = new pg.Pool({ connectionString: server.url })
const apply = (cents, { data }) => cents + data.cents
const decide = () => [{ type: 'booked', data: { cents: 1 } }]
const balance = (name) => `CREATE TABLE ${name} (key TEXT PRIMARY KEY, cents INT)`
const add = (tx, table, key) =>
  tx.query(
    `INSERT INTO ${table} AS b VALUES ($1, 1) ON CONFLICT (key) DO UPDATE SET cents = b.cents + 1`,
    [key],
  )
const history = Array.from({ length: 3_000 }, (_, index) => `key-${index % 500}`)

async function ours() {
  const into = postgres(pool)
  const node = holdfast({ namespace: 'bench', otherwise: into, observe: [] })
  const accounts = aggregate(node, 'account', { initial: 0, apply, snapshotVersion: 1 })
  const from = aggregate(node, 'history', { initial: 0, apply })
  for (let at = 0; at < history.length; at += 50) {
    await Promise.all(history.slice(at, at + 50).map((key) => from.run(key, decide)))
  }
  const { rebuild } = projection(node, 'balances', {
    from,
    into,
    tables: { balance },
    apply: (tx, _event, key, tables) => add(tx, tables.balance, key),
  })
  await rebuild()
  return { run: (key) => accounts.run(key, decide), rebuild, close: () => node.stop() }
}

async function emmett() {
  const { CommandHandler } = await import('@event-driven-io/emmett')
  const store = peer.getPostgreSQLEventStore(server.url)
  await store.schema.migrate()
  const handle = CommandHandler({ evolve: apply, initialState: () => 0 })
  return { run: (key) => handle(store, key, decide), close: () => store.close() }
}

/** Reads only the last revision, keeps no ids and no order across keys, and rebuilds from memory. */
async function floor() {
  await pool.query(
    'CREATE TABLE event (key TEXT, revision INT, body TEXT, PRIMARY KEY (key, revision))',
  )
  const last = { name: 'last', text: 'SELECT max(revision) FROM event WHERE key = $1' }
  const append = { name: 'append', text: 'INSERT INTO event VALUES ($1, $2, $3)' }
  return {
    async run(key) {
      const { rows } = await pool.query({ ...last, values: [key] })
      await pool.query({ ...append, values: [key, rows[0].max + 1, JSON.stringify(decide())] })
    },
    async rebuild() {
      const tx = await pool.connect()
      await tx.query(`BEGIN; DROP TABLE IF EXISTS balance; ${balance('balance')}`)
      for (const key of history) await add(tx, 'balance', key)
      await tx.query('COMMIT')
      tx.release()
    },
  }
}

/** Adds the processor time of this process for each command. */
async function commands(ms, width, run) {
  const before = process.cpuUsage()
  let count = 0
  const sample = await load(ms, width, (lane, index) => run(lane, index, count++))
  const { user, system } = process.cpuUsage(before)
  return { ...sample, cpuMicros: (user + system) / count }
}

let round = 0
await bench({
  subject: 'event sourcing',
  contestants: [
    { name: 'plain SQL', floor: true, open: floor },
    peer && {
      name: 'emmett',
      version: version('@event-driven-io/emmett'),
      skip: ['rebuild'],
      open: emmett,
    },
    { name: 'holdfast', version: version('holdfast'), open: ours },
  ].filter(Boolean),
  measures: [
    {
      metric: 'commands on short streams, 16 at a time',
      unit: 'per second',
      run({ run }, ms) {
        round += 1
        return commands(ms, 16, (lane, index) => run(`key-${round}-${lane}-${index >> 3}`))
      },
    },
    {
      // Holdfast has snapshots here; Emmett's command handler reads the whole stream.
      metric: 'commands on a stream of over 500',
      unit: 'per second',
      async run(instance, ms) {
        for (instance.filled ??= 0; instance.filled < 500; instance.filled++)
          await instance.run('long')
        return commands(ms, 1, () => instance.run('long'))
      },
    },
    {
      metric: 'rebuild',
      unit: 'events per second',
      async run({ rebuild }) {
        const startMs = now()
        await rebuild()
        const value = (history.length / (now() - startMs)) * 1_000
        const { rows } = await pool.query('SELECT sum(cents)::int FROM balance')
        check(rows[0].sum === history.length, 'each event was applied once')
        return { value }
      },
    },
  ],
})
await pool.end()
await server.stop()
