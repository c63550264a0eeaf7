// Sagas of five empty steps on one SQLite file, fully synced. The floor writes one row a step, and sagas of one turn
// share a commit. Instance: run() => Promise.
import path from 'node:path'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { saga } from 'holdfast/transactions'
import Database from 'libsql'
import { bench, load, root } from './lib.mjs'

const steps = [0, 1, 2, 3, 4]
const withSteps = (empty) =>
  steps.reduce((made, step) => made.step(`s${step}`, { run: async () => step }), empty)

function floor() {
  const db = new Database(path.join(root, 'floor.db'))
  db.exec('pragma journal_mode = wal; pragma synchronous = full')
  db.exec('create table saga (id integer primary key, step int, state text) strict')
  const put = db.prepare('replace into saga values (?, ?, ?)')
  let waiting = []
  let ids = 0
  function commit() {
    const rows = waiting
    waiting = []
    db.exec('begin immediate')
    for (const { id, step } of rows) put.run(id, step, 'x'.repeat(200))
    db.exec('commit')
    for (const { done } of rows) done()
  }
  const write = (id, step) =>
    new Promise((done) => waiting.push({ id, step, done }) === 1 && setImmediate(commit))
  async function run() {
    const id = ids++
    for (let step = 0; step <= steps.length; step++) await write(id, step)
  }
  return { run, close: () => db.close() }
}

async function today() {
  const node = holdfast({ namespace: 'bench', otherwise: sqlite(path.join(root, 'today.db')) })
  const five = withSteps(saga(node, 'five', { version: 1, concurrency: 64 }))
  await node.start()
  return { run: () => five.run({ a: 1 }), close: () => node.stop() }
}

await bench({
  subject: 'saga',
  rounds: 5,
  contestants: [
    { name: 'raw SQLite', floor: true, open: floor },
    { name: 'holdfast', open: today },
  ],
  measures: [1, 64].map((width) => ({
    metric: `sagas-${width}`,
    unit: 'sagas/s',
    better: 'higher',
    run: ({ run }, ms) => load(ms, width, run),
  })),
})
