// Takes from a shared limit without end. For each grant it prints when it asked and when it heard, by the wall clock,
// which the stores on this machine count by.
import { writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { limiter, tokenBucket } from 'holdfast/resilience'

const { engine, url, rate } = JSON.parse(process.argv[2])
const connect = {
  redis: async () => new (await import('ioredis')).Redis(url).on('error', () => {}),
  postgres: async () =>
    new (await import('pg')).Pool({ connectionString: url }).on('error', () => {}),
  sqlite: async () => url,
}
const rates = (await import(`holdfast/drivers/${engine}`))[engine](await connect[engine]())
const node = holdfast({ namespace: 'takers', rates, observe: [] })
const limit = limiter(node, 'mails', { rate: tokenBucket(rate), outage: 'refuse' })
process.stdin.on('end', () => process.exit()).resume()
for (;;) {
  const requestedMs = Date.now()
  if ((await limit.take('smtp')).allowed) writeSync(1, `[${requestedMs},${Date.now()}]\n`)
  else await sleep(40 * Math.random())
}
