import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../src/api/codecs.ts'
import {
  aggregation,
  count,
  csv,
  distinct,
  jsonLines,
  mapReduce,
  schedule,
  tumbling,
  workload,
} from '../../src/api/compute.ts'
import {
  aggregate,
  auditLog,
  cache,
  dht,
  keyspace,
  lru,
  searchIndex,
  sessions,
} from '../../src/api/data.ts'
import { topic } from '../../src/api/messaging.ts'
import { alert } from '../../src/api/observability.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { withNode } from '../../src/testing/with-node.ts'

const nothing = () => {}
const windows = (node, more) => ({
  from: topic(node, 't'),
  at: Number,
  value: Number,
  summary: count(),
  window: tumbling({ sizeMs: 1 }),
  lateMaxMs: 0,
  ...more,
})

/** Each writes a value and gives what a reader gets. */
const stores = {
  async sessions(node, value, options) {
    const visits = sessions(node, 's', { idleMs: 60_000, ...options })
    return (await visits.get((await visits.renew((await visits.create(value)).id)).id)).data
  },
  async aggregate(node, value, options) {
    const latest = aggregate(node, 'a', { initial: null, apply: (_, event) => event, ...options })
    await latest.run('k', () => [value])
    return latest.get('k')
  },
  async keyspace(node, value, options) {
    const members = [node.runtime.identity.process]
    const carts = keyspace(node, 'k', {
      members,
      copies: 1,
      folder: '/k',
      consistency: 'causal',
      ...options,
    })
    await carts.set('k', value)
    return carts.get('k')
  },
  async dht(node, value, options) {
    const table = dht(node, 'd', { copies: 1, ...options })
    await table.set('k', value)
    return table.get('k')
  },
  async search(node, value, options) {
    const index = searchIndex(node, 'i', { fields: { title: 'text' }, ...options })
    await index.set('k', value)
    return (await index.find('')).hits[0].document
  },
}

describe.each(Object.entries(stores))('%s', (_, roundTrip) => {
  const value = { title: 'soap', tags: new Set(['new']), at: new Date(0) }
  it(
    'keeps a Set and a Date',
    withNode(async ({ node }) => expect(await roundTrip(node, value)).toEqual(value)),
  )
  it(
    'keeps them with the lossless codec',
    withNode(async ({ node }) =>
      expect(await roundTrip(node, value, { codec: lossless })).toEqual(value),
    ),
  )
  it(
    'applies a transform once',
    withNode(async ({ node }) => {
      const schema = z.object({ title: z.string().transform((title) => `${title}!`) })
      expect(await roundTrip(node, { title: 'soap' }, { schema })).toEqual({ title: 'soap!' })
    }),
  )
})

it(
  'distinct() rejects what JSON empties',
  withNode(async ({ another }) => {
    await using node = another()
    const reasons = []
    const { rejected } = aggregation(
      node,
      'w',
      windows(node, { value: (n) => new Set([n]), summary: distinct() }),
    )
    rejected.consume(({ reason }) => void reasons.push(reason), { concurrency: 1 })
    await topic(node, 't').send(1)
    await node.start()
    await sleep(node.runtime.timers, 2_000)
    expect(reasons).toEqual([expect.stringContaining('is a Set')])
  }),
)

it(
  'combine may change a value that map has emitted under two keys',
  withNode(async ({ node }) => {
    const file = await node.runtime.disk.open('/rows.jsonl', 'create')
    await file.writeAt(0, new TextEncoder().encode('{"n":1}\n{"n":2}\n'))
    await file.close()
    const add = (_, values) =>
      [...values].reduce((sum, { n }) => Object.assign(sum, { n: sum.n + n }))
    const jobs = mapReduce(node, 'sum', {
      map: (row) => [
        ['a', row],
        ['b', row],
      ],
      combine: add,
      reduce: add,
    })
    await node.start()
    const sums = []
    for await (const [, { n }] of await jobs.run(jsonLines('/rows.jsonl'))) sums.push(n)
    expect(sums).toEqual([3, 3])
  }),
)

it.each([
  [
    'timeZone',
    (node) => schedule(node, 's', { cron: '* * * * *', timeZone: 'UTC', tz: 'CET', run: nothing }),
  ],
  ['staleMs', (node) => cache(node, 'c', { freshMs: 1, stale: 5 })],
  ['entriesMax', (node) => cache(node, 'c', { freshMs: 1, near: lru({ entriesMax: 5, max: 5 }) })],
  ['signal', (node) => cache(node, 'c', { freshMs: 1 }).get('k', { abortSignal: 1 })],
  [
    'id',
    (node) =>
      aggregate(node, 'a', { initial: 0, apply: Number }).run('k', () => [], { commandId: '1' }),
  ],
  ['ageMaxMs', (node) => sessions(node, 's', { idleMs: 1_000, maxAge: 1 })],
  [
    'where',
    (node) => searchIndex(node, 'i', { fields: { title: 'text' } }).find('', { filter: {} }),
  ],
  ['atLeast', (node) => auditLog(node, 'a').verify({ checkpoint: '1' })],
  [
    'offsetMs',
    (node) => aggregation(node, 'w', windows(node, { window: tumbling({ sizeMs: 5, offset: 1 }) })),
  ],
  [
    'delimiter',
    (node) =>
      mapReduce(node, 'm', { map: nothing, reduce: nothing }).begin(csv('/a', { separator: ';' })),
  ],
  [
    'memoryMb',
    (node) => workload(node, 'w', { command: ['true'], copies: 0, needs: { memory: 1 } }),
  ],
  ['clearAt', (node) => alert(node, 'a', { when: Number, above: 1, forMs: 0, clearat: 0 })],
])('an unknown option is refused, suggesting %s', (suggestion, misuse) =>
  withNode(({ node }) =>
    expect((async () => misuse(node))()).rejects.toThrow(`did you mean "${suggestion}"`),
  )(),
)
