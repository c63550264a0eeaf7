/** What has expired leaves Redis with the next writes. */
import { Redis } from 'ioredis'
import { describe, expect, it } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, redisServer } from '../../../src/api/testing/engines.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { createRedisConnection } from '../../../src/drivers/redis/client.ts'
import { redisRecords } from '../../../src/drivers/redis/records.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('redis', 'the end of records in Redis', () => {
  it('G-11: 120 expired records are gone after three writes', async () => {
    const { timers } = nodeRuntime()
    await using server = await redisServer()
    const connection = createRedisConnection(new Redis(server.url, { lazyConnect: true }), {
      timers,
    })
    const records = redisRecords(connection, { namespace: 'test', timers })
    const creation = { space: 's', value: '1', expected: 'absent', expiresInMs: 1_000 } as const
    const keys = Array.from({ length: 120 }, (_, index) => `k${index}`)
    await Promise.all(keys.map((key) => records.put({ ...creation, key, dueInMs: 60_000 })))
    await records.add('s', 'n', { by: 1, id: 'once', retainMs: 1_000 })
    await sleep(timers, 1_100)
    for (let write = 0; write < 3; write += 1) await records.add('s', 'n', { by: 1 })

    const sizes: Record<string, unknown> = {}
    for (const key of (await connection.command('KEYS', '*')) as string[]) {
      const isHash = (await connection.command('TYPE', key)) === 'hash'
      const size = await connection.command(isHash ? 'HLEN' : 'ZCARD', key)
      sizes[key.slice(key.lastIndexOf(':') + 1)] = size
    }
    // Beside the number itself only the last version of the space is left.
    expect(sizes).toEqual({ versions: 2, values: 1, names: 1 })
    connection.close()
  })
})
