/** A store with a million expired entries that nothing has swept yet. `HOLDFAST_EXPIRED` sets another number. */

import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { describe, test } from 'vitest'
import { store } from '../../../../src/api/data.ts'
import { runSql } from '../../../golden/stores.mjs'
import { nodeOnRecords } from '../../../scenarios/saga/node-on-records.sim.ts'
import { kinds, storeFactory, suiteOn, withNode } from '../../../tools/move/stores.ts'
import { listed, times } from './fixture.ts'

const total = Number(process.env.HOLDFAST_EXPIRED ?? 1_000_000)
const newStore = storeFactory()
const keyOf = (index: number) => `k${String(index).padStart(7, '0')}`

async function countInRedis(url: string, isCluster: boolean): Promise<number> {
  const address = url.replace(/\?.*/, '')
  const client = isCluster ? new Redis.Cluster([address]) : new Redis(address)
  await client.ping()
  let count = 0
  for (const server of isCluster ? client.nodes('master') : [client])
    for (const key of await server.keys('*store-entries*:values')) count += await server.hlen(key)
  client.disconnect()
  return count
}

async function countStored(kind, engine): Promise<number> {
  if (engine.engine === 'redis') return countInRedis(engine.store, kind === 'redis-cluster')
  const text = (table) => `select count(*) as n from ${table} where space like '%store-entries%'`
  if (kind !== 'sqlite') return Number((await runSql(engine, text('holdfast_record')))[0].n)
  const file = new DatabaseSync(engine.store)
  const { n } = file.prepare(text('holdfast_document')).get()
  file.close()
  return n
}

/** SQL engines generate the rows themselves, which is several times faster. They expired a minute ago. */
async function fill(engine, { entries }): Promise<void> {
  const [space, value, expiredMs] = ['store-entries:codes', '[1,0,1]', Date.now() - 60_000]
  if (engine.engine === 'redis') {
    for (let start = 0; start < total; start += 1_000)
      await times(1_000, (index) =>
        entries.put(space, {
          key: `:${keyOf(start + index)}`,
          expected: 'any',
          value,
          expiresInMs: 1,
        }),
      )
    return
  }
  const [table, expires] = {
    sqlite: ['holdfast_document (space, version, value, key, expires_ms)', expiredMs],
    postgres: [
      'holdfast_record (space, version, value, key, expires)',
      `to_timestamp((${expiredMs} + a.i) / 1000.0)`,
    ],
  }[engine.engine] ?? [
    'holdfast_record (space, version, value, name, expires)',
    `(${expiredMs} + a.i) * 1000`,
  ]
  const text = `insert into ${table} with recursive n (i) as (select 0 union all select i + 1 from n where i < 999)
    select '4:shop:${space}', 1, '${value}', concat(':k', substr(concat(10000000 + a.i * 1000 + b.i), 2)), ${expires}
    from n a, n b where a.i < ${total / 1_000} order by a.i, b.i`
  if (engine.engine !== 'sqlite') return runSql(engine, text)
  const file = new DatabaseSync(engine.store)
  file.exec(text)
  file.close()
}

/** The fastest of several calls, which a busy machine affects least. */
async function measure(calls): Promise<Record<string, number>> {
  const fastest = {}
  for (const [name, call] of Object.entries(calls)) {
    for (let round = 0; round < 12; round += 1) {
      const startMs = performance.now()
      await call()
      fastest[name] = Math.min(fastest[name] ?? 1e9, +(performance.now() - startMs).toFixed(1))
    }
  }
  return fastest
}

for (const kind of kinds) {
  // Filling a SQLite file blocks the event loop, so that suite runs alone.
  const suite = kind === 'sqlite' ? describe : suiteOn.bind(undefined, [kind])
  suite(`expired entries on ${kind}`, () => {
    test('KV-3: do not slow reads, and are deleted', { timeout: 1_800_000 }, async ({ expect }) => {
      const engine = await newStore(kind)
      await withNode(engine, async (node) => {
        const records = await node.port('records')
        await using unswept = nodeOnRecords(node.runtime, {
          ...records,
          entries: { ...records.entries, sweep: undefined },
        })
        const codes = store(unswept, 'codes')
        await times(100, (index) => codes.set(`${keyOf((index * total) / 100)}-live`, index))
        await records.put({ space: 'other', key: 'a', expected: 'absent', value: '1' })
        const calls = {
          get: () => codes.get(keyOf(7)),
          list: async () => expect(await listed(codes)).toHaveLength(100),
          prefix: async () => expect(await listed(codes, { prefix: 'k00000' })).toHaveLength(1),
          other: () => records.list('other', { limit: 10 }),
        }
        const before = await measure(calls)
        await fill(engine, records)
        // The other engines are being filled meanwhile. A call that scans stays slow when they are done.
        const isFast = (ms, name) => ms < 5 * before[name] + 25
        let after = await measure(calls)
        for (let round = 0; round < 60; round += 1) {
          if (Object.keys(calls).every((name) => isFast(after[name], name))) break
          after = await sleep(2_000).then(() => measure(calls))
        }
        process.stdout.write(`${kind}: ${JSON.stringify({ before, after })}\n`)
        expect(Object.keys(calls).filter((name) => !isFast(after[name], name))).toEqual([])
      })
      expect(await countStored(kind, engine)).toBe(total + 100)
      await withNode(engine, (node) => store(node, 'codes').set('short-lived process', 1))
      expect(await countStored(kind, engine)).toBeLessThan(total - 800)
      await withNode(engine, async (node) => {
        const startMs = performance.now()
        store(node, 'codes')
        await node.start()
        while ((await countStored(kind, engine)) > 101) await sleep(20_000)
        process.stdout.write(
          `${kind}: swept within ${Math.round(performance.now() - startMs)} ms\n`,
        )
        expect(await listed(store(node, 'codes'))).toHaveLength(101)
      })
    })
  })
}
