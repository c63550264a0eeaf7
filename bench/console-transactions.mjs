// How long the console takes to list and find sagas in a large store, against reading all of them as
// `holdfast transactions list` does. Usage: node bench/console-transactions.mjs [sqlite|redis|postgres] [count]
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { holdfast, refuse } from 'holdfast'
import { dashboard } from 'holdfast/console'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import { saga } from 'holdfast/transactions'

const [engine = 'sqlite', count = 1_000_000] = process.argv.slice(2)

function sqliteFile() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  return { url: join(folder, 'shop.db'), stop: () => rmSync(folder, { recursive: true }) }
}
const [start, driver] = {
  sqlite: [sqliteFile, sqlite],
  redis: [redisServer, redis],
  postgres: [postgresServer, postgres],
}[engine]
const server = await start()
const nodeOn = (name) =>
  holdfast({ namespace: 'shop', process: name, otherwise: driver(server.url), observe: [] })

async function timed(label, work) {
  const beganMs = performance.now()
  const result = await work()
  console.log(`${label}: ${Math.round(performance.now() - beganMs)} ms (${result})`)
}

const app = nodeOn('app')
const order = saga(app, 'order', { version: 1, concurrency: 1_000 }).step('pay', {
  run: (number) => number % 10_000 === 42 && refuse('card declined'),
})
await timed('run the sagas', async () => {
  let next = 0
  async function client() {
    for (let number = next++; number < count; number = next++)
      await order.run(number, { id: `o-${number}` })
  }
  await Promise.all(Array.from({ length: 500 }, client))
  return count
})
await app.stop()

const node = nodeOn('console')
const handle = dashboard(node, { allow: () => true })
await node.start()
const get = async (query) =>
  (await (await handle(new Request(`http://localhost/?api=work/${query}`))).json()).output
const list = (filter) => async () =>
  `${(await get(`list&kind=saga&name=order&${filter}`)).entries.length} entries`
await timed('names, the first request', async () => (await get('names&kind=saga')).names.length)
await timed('a page of rolled back', list('status=rolled-back'))
await timed('a page of committed', list('status=committed'))
await timed('a page of running', list('status=running'))
await timed('find one id', async () => (await get('find&id=o-42')).entries[0].status)
await timed('read all records', async () => {
  const records = await node.port('records')
  let read = 0
  for (let after = 'saga/'; after !== undefined;) {
    const page = await records.list('decision', { after, limit: 1_000 })
    read += page.filter(({ value }) => JSON.parse(value).state).length
    after = page.at(-1)?.key
  }
  return read
})
await node.stop()
await server.stop()
