// Does cost stay flat? Each engine runs beside itself: a queue with 10,000 and with 1,000,000 waiting messages, a
// lock with 32 and with 10,000 waiters. The small one is the floor, so 1.00 is flat.
import path from 'node:path'
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import { queue } from 'holdfast/messaging'
import { Redis } from 'ioredis'
import pg from 'pg'
import { bench, now, postgresServer, redisServer, root, sleep } from './lib.mjs'

const payload = 'x'.repeat(100)
const engines = {
  sqlite: (size) => sqlite(path.join(root, `${size}.db`)),
  redis: async () => redis(new Redis((await redisServer()).port)),
  postgres: async () => postgres(new pg.Pool({ connectionString: (await postgresServer()).url })),
}
const sizes = {
  small: { messages: 10_000, waiters: 32 },
  large: { messages: 1_000_000, waiters: 10_000 },
}

async function open(engine, size) {
  const { messages, waiters } = sizes[size]
  const node = holdfast({ namespace: 'bench', otherwise: await engines[engine](size), observe: [] })
  const jobs = queue(node, 'jobs', { lengthMax: 2_000_000 })
  console.error(`${engine}: sending ${messages} messages`)
  const thousand = Array.from({ length: 1_000 }, () => ({ payload }))
  for (let sent = 0; sent < messages; sent += 1_000) await jobs.sendAll(thousand)
  await node.start()
  return { jobs, waiters, line: lock(node, 'line', { ttlMs: 30_000 }), close: () => node.stop() }
}

/** How fast `count()` grows, once the work is under way. */
async function rate(count, ms) {
  await sleep(200)
  const [first, start] = [count(), now()]
  await sleep(ms)
  return { value: ((count() - first) * 1000) / (now() - start) }
}

/** Each handler sends the next message, so the queue keeps its length. */
async function handled({ jobs }, ms) {
  let count = 0
  const handler = async () => {
    await jobs.send(payload)
    count++
  }
  const consumer = jobs.consume(handler, { concurrency: 64 })
  return rate(() => count, ms).finally(() => consumer.stop())
}

async function handedOver({ line, waiters }, ms) {
  let count = 0
  const stops = Array.from({ length: waiters }, () => new AbortController())
  const loops = Promise.allSettled(
    stops.map(async ({ signal }) => {
      for (; ; count++) await (await line.acquire('one', { signal })).release()
    }),
  )
  const sample = await rate(() => count, ms)
  for (const stop of stops) stop.abort()
  await loops
  return sample
}

await bench({
  subject: 'growth',
  contestants: Object.keys(engines).flatMap((group) =>
    Object.keys(sizes).map((size) => ({
      name: `${group} ${size}`,
      group,
      floor: size === 'small',
      open: () => open(group, size),
    })),
  ),
  measures: [
    { metric: 'jobs', unit: 'jobs/s', better: 'higher', run: handled },
    { metric: 'handovers', unit: 'handovers/s', better: 'higher', run: handedOver },
  ],
})
process.exit()
