/**
 * A mover that dies or hangs at the nth statement that matches a pattern, or after its transaction. With `input` it runs a
 * resharding itself, and prints its end and, under `--expose-gc`, the largest live heap at any of its INSERTs.
 */
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { connect } from './connect.mjs'

const { urls, moverUrls, records, buckets, tables, accept, trap, input, release } = JSON.parse(
  process.argv[2],
)
const load = (name) =>
  import(release ? createRequire(`${release}/package.json`).resolve(name) : name)
const { holdfast } = await load('holdfast')
const { byHash, shards } = await load('holdfast/data')
const { sqlite } = await load('holdfast/drivers/sqlite')
let isArmed = false
let [heapBytes, inserts] = [0, 0]

function trapped(database) {
  function seen(text, values) {
    if (globalThis.gc && /^INSERT.* INTO ["`]/.test(text) && inserts++ % 7 === 0) {
      globalThis.gc()
      heapBytes = Math.max(heapBytes, process.memoryUsage().heapUsed)
    }
    if (!trap || !new RegExp(trap.pattern, 's').test(`${text} ${values}`) || --trap.nth !== 0)
      return
    if (trap.after) isArmed = true
    else strike()
  }
  function strike() {
    isArmed = false
    process.stdout.write('struck\n')
    if (!trap.hangs) process.kill(process.pid, 'SIGKILL')
    // SIGSTOP could catch the thread of the records while it has their file locked.
    while (existsSync(trap.hangs)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
  }
  const watched = (tx) => ({
    query(first, values) {
      seen(first.sql ?? first, first.values ?? values)
      return tx.query(first, values)
    },
    prepare(text) {
      const call =
        (method) =>
        (...values) => {
          seen(text, values)
          return tx.prepare(text)[method](...values)
        }
      return { all: call('all'), run: call('run') }
    },
  })
  return {
    dialect: database.dialect,
    transaction: (work) => database.transaction((tx) => work(watched(tx))),
    async session() {
      if (isArmed) strike()
      const session = await database.session()
      return { ...session, tx: watched(session.tx) }
    },
  }
}

async function connectAll(all) {
  const databases = {}
  for (const [name, url] of Object.entries(all)) databases[name] = trapped(await connect(url))
  return databases
}

const node = holdfast({ namespace: 'test', records: sqlite(records), observe: [] })
const { resharding } = shards(node, 'orders', {
  databases: await connectAll(urls),
  ...(moverUrls && { moverDatabases: await connectAll(moverUrls) }),
  tables,
  ...(accept && { accept }),
  placement: byHash({ buckets }),
})
await node.start()
process.stdin.on('end', () => process.exit()).resume()
if (input) {
  const end = await resharding.run(input, { id: 'grow' })
  process.stdout.write(JSON.stringify({ ...end, heapBytes }), () => process.exit())
}
