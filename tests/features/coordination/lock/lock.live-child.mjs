// A process for the tests to kill and stop. It runs the built package, as a user's would.
import { existsSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { acceptFence, fenceTable, lock } from '../../../../dist/api/coordination.js'
import { sqlite, sqliteDatabase } from '../../../../dist/api/drivers/sqlite.js'
import { holdfast } from '../../../../dist/index.js'

const [role, folder, ttl = '1000'] = process.argv.slice(2)
const ttlMs = Number(ttl)
const say = (text) => writeSync(1, `${text}\n`)
const pass = (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs))

const node = holdfast({
  namespace: 'live',
  otherwise: sqlite(join(folder, 'leases.db')),
  observe: [],
})
const table = 'CREATE TABLE effect (who TEXT NOT NULL, token INTEGER NOT NULL)'
const data = await sqliteDatabase(node, {
  path: join(folder, 'data.db'),
  migrations: [fenceTable, table],
})
const requestedMs = performance.now()
const held = await lock(node, 'job', { ttlMs }).acquire('nightly')
say(`held ${held.token} after ${Math.round(performance.now() - requestedMs)} ms`)

async function write() {
  const { refusedAt } = await data.run({
    statements: [
      acceptFence('live', 'job', held.token),
      { sql: 'INSERT INTO effect VALUES (?1, ?2)', parameters: [role, held.token] },
    ],
  })
  say(refusedAt === undefined ? 'write accepted' : 'write refused')
}

/** Until the test says so: the next process may take any time to start. */
function blockEventLoop() {
  const cell = new Int32Array(new SharedArrayBuffer(4))
  while (!existsSync(join(folder, 'go on'))) Atomics.wait(cell, 0, 0, 10)
}

await write()
if (role === 'blocked') {
  blockEventLoop()
  // No timer has had a chance to fire; the check reads the clock.
  say(`aborted ${held.signal.aborted}, held ${held.isHeld()}`)
}
if (role !== 'next') {
  while (held.isHeld()) await pass(5)
  await pass(5)
  say(`lost ${held.signal.aborted} ${held.signal.reason?.code}`)
  await write()
  say(`released ${await held.release()}`)
} else {
  process.stdin.resume()
  await new Promise((resolve) => process.stdin.once('end', resolve))
  say(`still held ${held.isHeld()}`)
  say(`released ${await held.release()}`)
}
await node.stop()
process.exit(0)
