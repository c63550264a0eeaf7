// What a shared limit costs on Redis. Instance: take() => Promise, one request counted. The floor is one round trip that does
// nothing; the peer is the fixed window that people write by hand. `roundTrips` is what the server has read from sockets for
// each take. Limits are so high that all is granted.
import { holdfast } from 'holdfast'
import { redis } from 'holdfast/drivers/redis'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { Redis } from 'ioredis'
import { bench, check, load, redisServer, version } from './lib.mjs'

const server = await redisServer()
const client = new Redis(server.port, '127.0.0.1')
const node = holdfast({ namespace: 'bench', rates: redis(client) })
const rate = tokenBucket({ count: 1_000_000, everyMs: 1_000 })
const limit = limiter(node, 'calls', { rate, outage: 'refuse' })
const reads = async () => Number(/total_reads_processed:(\d+)/.exec(await client.info('stats'))[1])
const contestant = (name, from, take, floor) => ({
  name,
  version: version(from),
  floor,
  open: async () => ({ take }),
})

const measure = (width) => ({
  metric: `${width}-in-flight`,
  unit: 'takes/s',
  better: 'higher',
  async run({ take }, ms) {
    const before = await reads()
    let takes = 0
    const sample = await load(ms, width, () => take(`user-${takes++ % 1_000}`))
    return { ...sample, roundTrips: ((await reads()) - before - 1) / takes }
  },
})

await bench({
  subject: 'limiter',
  rounds: 5,
  contestants: [
    contestant('PING', 'ioredis', () => client.ping(), true),
    contestant('ioredis MULTI INCR PEXPIRE', 'ioredis', (key) =>
      client.multi().incr(key).pexpire(key, 1_000).exec(),
    ),
    contestant('holdfast token bucket', 'holdfast', async (key) =>
      check((await limit.take(key)).allowed, 'it is granted'),
    ),
  ],
  measures: [measure(1), measure(64)],
})
await node.stop()
client.disconnect()
await server.stop()
