/** No payload, result or header of any feature reaches a log, a metric, a trace, an error or a viewer of the console. */

import { Redis } from 'ioredis'
import { afterAll, describe, expect, it, vi } from 'vitest'
import { store } from '../../src/api/data.ts'
import { job } from '../../src/api/jobs.ts'
import { queue } from '../../src/api/messaging.ts'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { probes } from './harness/plan.ts'
import { newDatabase, query, serverNames, stopServers } from './harness/servers.ts'
import { data, findLeaks } from './secrets/audit.ts'
import { dataCases } from './secrets/data.ts'
import { serviceCases } from './secrets/services.ts'
import { workCases } from './secrets/work.ts'

const cases = { ...workCases, ...serviceCases, ...dataCases }

/** They are given only names, keys, ids and numbers, which a viewer may see. */
const withoutData = [
  'alerts',
  'autoscaler',
  'barriers',
  'dynamic rules',
  'failure detection',
  'fencing',
  'ids and counters',
  'inbox',
  'leader election',
  'locks',
  'logical clocks',
  'profiling',
  'rate limits',
  'rollouts',
  'semaphores',
  'supervisor',
]
/** Every case reads the console. Replication leaves the rows to the engine, and reads only positions. */
const others = ['the console', 'replication']

vi.setConfig({ maxConcurrency: 3 })
afterAll(stopServers)

it('has a case for each feature of the contract', () => {
  const features = new Set(probes.map(({ name }) => name))
  expect(new Set([...Object.keys(cases), ...withoutData, ...others])).toEqual(features)
})

engineSuiteWith(describe)('postgres', 'a planted secret', () => {
  it.concurrent.each(Object.entries(cases))('is in no output of %s', async (_, run) => {
    expect(await findLeaks('postgres', await newDatabase('postgres'), run)).toEqual([])
  })

  it('is found where a viewer may see it', async () => {
    const leaks = await findLeaks('postgres', await newDatabase('postgres'), async ({ node }) => {
      await job(node, 'mail').begin(null, { tags: data })
    })
    expect(leaks).not.toEqual([])
  })
})

/** Makes the server refuse the writes of a process that has started. */
const refusals = {
  redis: (url) => command(url, 'CONFIG', 'SET', 'maxmemory', '1'),
  async postgres(url) {
    const tables = await query(
      url,
      "SELECT oid::regclass AS name FROM pg_class WHERE relkind = 'r' AND oid > 16383",
    )
    for (const { name } of tables)
      await query(url, `ALTER TABLE ${name} ADD CHECK (false) NOT VALID`)
  },
  async mysql(url) {
    for (const row of await query(url, 'SHOW TABLES'))
      await query(url, `ALTER TABLE ${Object.values(row)[0]} ADD required int NOT NULL`)
  },
}

async function command(url: string, name: string, ...args: string[]) {
  const redis = new Redis(url)
  await redis.call(name, ...args).finally(() => redis.disconnect())
}

for (const [engine, refuseWrites] of Object.entries(refusals)) {
  engineSuiteWith(describe)(serverNames[engine], `a write that ${engine} refuses`, () => {
    it('fails without its statement and values', async () => {
      const leaks = await findLeaks(engine, await newDatabase(engine), async (audit) => {
        const { node, scene, fails } = audit
        const [cards, mails, orders] = [
          store(node, 'cards'),
          job(node, 'mail'),
          queue(node, 'orders'),
        ]
        const writes = [
          (id) => cards.set(id, data),
          () => mails.begin(data),
          () => orders.send(data),
        ]
        for (const write of writes) await write('a')
        await refuseWrites(scene.url)
        for (const write of writes) await fails(() => write('b'))
      })
      expect(leaks).toEqual([])
    })
  })
}
