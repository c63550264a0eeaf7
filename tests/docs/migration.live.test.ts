/**
 * The migration guides: the program before and the program after run on a real server and print what the page says. The
 * programs whose library is not installed here have `hasPeer: false`, and `tests/docs/migration-guides` runs them.
 */
import { spawnSync } from 'node:child_process'
import { Queue } from 'bullmq'
import { Redis } from 'ioredis'
import { describe, expect, test } from 'vitest'
import { redis as redisDriver } from '../../src/api/drivers/redis.ts'
import { job } from '../../src/api/jobs.ts'
import { engineSuiteWith, postgresServer, redisServer } from '../../src/api/testing/engines.ts'
import { holdfast } from '../../src/index.ts'
import { blocksOf, guide } from './migration-guides/guide.ts'
import { root } from './samples.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const redis = { engine: 'redis', start: redisServer, variable: 'REDIS_URL' } as const
const postgres = { engine: 'postgres', start: postgresServer, variable: 'DATABASE_URL' } as const
const pages = [
  { page: 'from-bullmq.md', ...redis, hasPeer: true },
  { page: 'from-pg-boss.md', ...postgres, hasPeer: true },
  { page: 'from-bull.md', ...redis, hasPeer: false },
  { page: 'from-graphile-worker.md', ...postgres, hasPeer: false },
  { page: 'from-dbos.md', ...postgres, hasPeer: false },
  { page: 'from-temporal.md', ...postgres, hasPeer: false },
]

function expectOutput(input: string, env: NodeJS.ProcessEnv, printed: string): void {
  const options = { cwd: root, env, input, encoding: 'utf8', timeout: 60_000 } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--input-type=module'], options)
  expect({ status, stdout }, stderr).toEqual({ status: 0, stdout: printed })
}

for (const { page, engine, start, variable, hasPeer } of pages) {
  engineSuite(engine, page, () => {
    test('the programs print what the page says', async () => {
      const { before, after, printed } = guide(page)
      await using server = await start()
      const env = { ...process.env, [variable]: server.url }
      for (const input of hasPeer ? [...before, after] : [after]) {
        expectOutput(input, env, printed)
      }
    })
  })
}

engineSuite('redis', 'side-by-side.md', () => {
  test('the script moves each far job once, also after it has stopped part of the way', async () => {
    const script = blocksOf('side-by-side.md', 'Carry over delayed jobs').join('')
    await using server = await redisServer()
    const env = { ...process.env, REDIS_URL: server.url }
    const connection = new Redis(server.url)
    const node = holdfast({ namespace: 'shop', otherwise: redisDriver(connection) })
    const source = new Queue('reminders', { connection })
    const dayMs = 86_400_000
    try {
      await source.add('remind', { to: 'ann' }, { jobId: 'near', delay: 600_000 })
      const far = await source.add('remind', { to: 'bob' }, { jobId: 'far', delay: 30 * dayMs })
      await source.upsertJobScheduler('leap', { pattern: '0 0 29 2 *' })

      expectOutput(script.replace('await old.remove()', 'process.exit()'), env, '')
      expectOutput(script, env, 'moved far\n')
      expectOutput(script, env, '')

      const moved = []
      for await (const one of job(node, 'reminders').list()) moved.push(one)
      expect(moved).toMatchObject([{ id: 'old-far', status: 'delayed', input: { to: 'bob' } }])
      expect(moved[0]?.dueAtMs).toBeCloseTo(far.timestamp + 30 * dayMs, -4)
      expect(await source.getDelayedCount()).toBe(2)
    } finally {
      await source.close()
      await node.stop()
      connection.disconnect()
    }
  })
})
