/** A mover that dies or hangs at the nth statement that matches a pattern, or after its transaction. */
import { existsSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { connect } from './connect.mjs'

const { urls, records, buckets, tables, trap } = JSON.parse(process.argv[2])
let isArmed = false

function trapped(database) {
  function seen(text, values) {
    if (!new RegExp(trap.pattern, 's').test(`${text} ${values}`) || --trap.nth !== 0) return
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

const databases = {}
for (const [name, url] of Object.entries(urls)) databases[name] = trapped(await connect(url))
const node = holdfast({ namespace: 'test', records: sqlite(records), observe: [] })
shards(node, 'orders', { databases, tables, placement: byHash({ buckets }) })
await node.start()
process.stdin.on('end', () => process.exit()).resume()
