// A coordinator for the crash matrix. It runs the built package, moves money as its parent asks, and stops itself
// (SIGSTOP) at the fail point that the parent names. The log shares the pool of a database.
import { DatabaseSync } from 'node:sqlite'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { mariadb } from '../../../../dist/api/drivers/mariadb.js'
import { postgres } from '../../../../dist/api/drivers/postgres.js'
import { sqlite } from '../../../../dist/api/drivers/sqlite.js'
import {
  participant,
  saga,
  tcc,
  threePhaseCommit,
  twoPhaseCommit,
} from '../../../../dist/api/transactions.js'
import { holdfast, refuse } from '../../../../dist/index.js'

const [variant, sourceUrl, targetUrl, file] = process.argv.slice(2)
let labels = []
let stopAt

async function point(label) {
  labels.push(label)
  if (label !== stopAt) return
  stopAt = undefined
  await new Promise((sent) => process.send({ stopped: label }, sent))
  process.kill(process.pid, 'SIGSTOP')
}

const around =
  (name, work) =>
  async (...values) => {
    await point(`before ${name}`)
    const result = await work(...values)
    await point(`after ${name}`)
    return result
  }

function withPoints(name, object, methods) {
  const wrapped = methods.map((method) => [method, around(`${name} ${method}`, object[method])])
  return { ...object, ...Object.fromEntries(wrapped) }
}

function bank(name, url, cents) {
  if (url.startsWith('mysql')) {
    const pool = mysql.createPool(url)
    return { name, cents, driver: mariadb(pool), connect: () => pool.getConnection() }
  }
  const pool = new pg.Pool({ connectionString: url })
  pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {}))
  return { name, cents, driver: postgres(pool), connect: () => pool.connect() }
}

const source = bank('source', sourceUrl, -5)
const target = bank('target', targetUrl, 5)
const keeper = variant === 'saga-logged-in-target' ? target : source
const records = {
  ...keeper.driver,
  async open(context) {
    const opened = await keeper.driver.open(context)
    function put(write) {
      const { status, state } = JSON.parse(write.value ?? '{}')
      // A deletion, or an entry of the status index.
      if (state === undefined) return opened.records.put(write)
      if (state.saga) {
        const progress = state.steps.map((step) => step.status)
        return around(`${keeper.name} log ${progress}`, opened.records.put)(write)
      }
      return around(
        `log ${status === 'open' && state.arbiter ? 'arbiter' : status}`,
        opened.records.put,
      )(write)
    }
    return { ...opened, records: { ...opened.records, put } }
  },
}
const node = holdfast({ namespace: variant, records, observe: [] })
const booking = (id, cents, held) => `INSERT INTO booking VALUES ('${id}', ${cents}, ${held})`
const refusal = (name, { isRefused }) => (isRefused && name === 'target' ? refuse('closed') : null)

function branch({ name, driver, cents }) {
  function branches(runtime) {
    const store = driver.branches(runtime)
    const begin = async (id) => withPoints(name, await store.begin(id), ['prepare', 'finish'])
    return { ...withPoints(name, store, ['note', 'commit']), begin }
  }
  function run(input, { tx }) {
    const text = booking(input.id, cents, 0)
    return name === 'file' ? tx.exec(text) : tx.query(text).then(() => refusal(name, input))
  }
  return { database: { branches }, run }
}

function reserving({ name, driver, connect, cents }) {
  const holds = participant(node, name, { database: driver })
  const call = (verb, booked, held) =>
    around(`${name} ${verb}`, async (input, { id }) => {
      const tx = await connect()
      const work = async () =>
        refusal(name, input) ?? void (await tx.query(booking(input.id, booked, held)))
      try {
        await tx.query('BEGIN')
        const result = await holds[verb](tx, id, work)
        await tx.query('COMMIT')
        return result
      } finally {
        await tx.query('ROLLBACK').catch(() => {})
        tx.release()
      }
    })
  return {
    try: call('apply', 0, 1),
    confirm: call('confirm', cents, -1),
    cancel: call('undo', 0, -1),
  }
}

function compensated({ name, driver, cents }) {
  const notes = participant(node, name, { database: driver })
  const call = (verb, booked) =>
    around(`${name} ${verb}`, (input, { id }) =>
      driver.transaction((tx) =>
        notes[verb](tx, id, async () => void (await tx.query(booking(input.id, booked, 0)))),
      ),
    )
  return { run: call('apply', cents), compensate: call('undo', -cents) }
}

const kind = variant.startsWith('saga') ? 'saga' : variant
const define = { saga, tcc, 'three-phase': threePhaseCommit }[kind] ?? twoPhaseCommit
const step = { saga: compensated, tcc: reserving }[kind] ?? branch
const network = kind === 'three-phase' && { network: 'never-splits' }
const transfer = define(node, 'transfer', { version: 1, ttlMs: 400, ...network })
  .step('source', step(source))
  .step('target', step(target))
if (kind === 'saga')
  transfer.step('approve', {
    run: (input) => refusal('target', input),
    pivot: true,
    refusalIsFinal: true,
  })
if (variant === 'last-resource') {
  const driver = sqlite(new DatabaseSync(file, { timeout: 5_000 }))
  transfer.step('file', branch({ name: 'file', driver, cents: 1 }))
}
await node.start()
process.on('disconnect', () => process.exit())
process.on('message', async ({ input, at }) => {
  labels = []
  stopAt = at
  const { status } = await transfer
    .run(input, { id: input.id })
    .catch(() => ({ status: 'unknown' }))
  stopAt = undefined
  process.send({ status, labels })
})
process.send({})
