/** Every feature takes a value of 1,000 levels, and rejects a deeper one in the same words. */

import { DatabaseSync } from 'node:sqlite'
import { promisify } from 'node:util'
import 'express-session'
import * as msgpackr from 'msgpackr'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../src/api/codecs.ts'
import { configuration } from '../../src/api/coordination.ts'
import { aggregate, cache, dht, searchIndex, sessions, store } from '../../src/api/data.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { job, workflow } from '../../src/api/jobs.ts'
import { queue, topic, webhook } from '../../src/api/messaging.ts'
import { client, msgpack, procedure, serve, service } from '../../src/api/services.ts'
import { expressSessionStore } from '../../src/api/stores.ts'
import { idempotency, participant, saga, tcc } from '../../src/api/transactions.ts'
import { errorText } from '../../src/core/errors/describe-error.ts'
import { decodeValue, encodeAccepted } from '../../src/features/jobs/core/values.ts'
import { withNode } from '../../src/testing/with-node.ts'

const nothing = () => {}

/** Objects and arrays in turn. The brackets in its strings are no levels. */
function nested(depth: number): unknown {
  let value: unknown = 1
  for (let level = depth; level > 0; level -= 1) value = level % 2 ? { ']': value } : [value]
  return value
}

async function rpc(node, value, options = {}) {
  const echo = service('echo', {
    procedures: { say: procedure({ input: z.unknown() }) },
    ...options,
  })
  serve(node, echo, { say: nothing })
  await node.start()
  await client(node, echo).say(value)
}

async function inWorkflow(node, body) {
  const flows = workflow(node, 'w', body)
  await node.start()
  const end = await flows.run(null)
  if (end.status === 'failed')
    throw Object.assign(new Error(end.error.message), { outcome: 'invalid' })
}

const writers = {
  job: (node, value) => job(node, 'j').begin(value),
  'job with a recursive schema': (node, value) => job(node, 'j', { schema: z.json() }).begin(value),
  beginAll: (node, input) => job(node, 'j').beginAll([{ input }]),
  workflow: (node, value) => workflow(node, 'w', nothing).begin(value),
  'result of a step': (node, value) =>
    inWorkflow(
      node,
      async (_, flow) => void (await flow.step('s', () => value, { attemptsMax: 1 })),
    ),
  async signal(node, value) {
    const flows = workflow(node, 'w', nothing)
    await flows.signal((await flows.begin(null)).id, 's', value)
  },
  queue: (node, value) => queue(node, 'q').send(value),
  'queue with a recursive schema': (node, value) =>
    queue(node, 'q', { schema: z.json() }).send(value),
  'queue with a codec': (node, value) => queue(node, 'q', { codec: lossless }).send(value),
  topic: (node, payload) => topic(node, 't').sendAll([{ payload }]),
  webhook: (node, value) =>
    webhook(node, 'w', { secrets: [`whsec_${'A'.repeat(32)}`] }).send(value, {
      to: 'https://shop.example/',
      id: '1',
    }),
  store: (node, value) => store(node, 's').set('k', value),
  cache: (node, value) => cache(node, 'c', { freshMs: 1_000 }).set('k', value),
  'cache with save': (node, value) =>
    cache(node, 'c', { freshMs: 1_000, load: nothing, save: nothing }).set('k', value),
  sessions: (node, value) => sessions(node, 's', { idleMs: 60_000 }).create(value),
  'session store': (node, value) => promisify(expressSessionStore(node, 's').set)('id', value),
  configuration: (node, value) => configuration(node, 'c', { initial: {} }).update(() => value),
  aggregate: (node, value) =>
    aggregate(node, 'a', { initial: null, apply: (_, event) => event }).run('k', () => [value]),
  search: (node, value) => searchIndex(node, 'i', { fields: { title: 'text' } }).set('k', value),
  dht: (node, value) => dht(node, 'd', { copies: 1 }).set('k', value),
  saga: (node, value) => saga(node, 's', { version: 1 }).step('a', { run: nothing }).run(value),
  tcc: (node, value) =>
    tcc(node, 't', { version: 1 })
      .step('a', { try: nothing, confirm: nothing, cancel: nothing })
      .run(value),
  participant: (node, value) =>
    sqlite(new DatabaseSync(':memory:')).transaction((tx) =>
      participant(node, 'p').apply(tx, '1', () => value),
    ),
  idempotency: (node, value) => idempotency(node, 'i', { ttlMs: 10_000 }).run('k', value, () => 1),
  rpc,
  'rpc with MessagePack': (node, value) => rpc(node, value, { codec: msgpack(msgpackr) }),
}

describe.each(Object.entries(writers))('%s', (_, write) => {
  it(
    'takes 1,000 levels',
    withNode(async ({ node }) => void (await write(node, nested(1_000)))),
  )
  for (const depth of [1_001, 20_000]) {
    it(
      `rejects ${depth} levels`,
      withNode(async ({ node }) => {
        const error = await (async () => write(node, nested(depth)))().then(
          nothing,
          (error) => error,
        )
        expect(errorText(error)).toContain('nested more than 1000 levels deep')
        expect(errorText(error)).not.toContain('call stack')
        expect(error.outcome).toBe('invalid')
      }),
    )
  }
})

it(
  'a wide value, and brackets in strings, are not deep',
  withNode(async ({ node }) => {
    const wide = Array.from({ length: 3_000 }, () => ({ toJSON: () => ['"[[{\\'] }))
    await queue(node, 'q').send(wide)
  }),
)

it(
  'a deeper value that is stored already is read',
  withNode(async ({ node }) => {
    const body = JSON.stringify(nested(1_500))
    expect(JSON.stringify(decodeValue(encodeAccepted('input', nested(1_500))))).toBe(body)
    const orders = queue(node, 'q')
    await orders.send('first')
    await (await node.port('queues')).publish('q', { id: 'old', body })
    const received = new Promise((resolve) => {
      orders.consume((payload) => payload === 'first' || resolve(JSON.stringify(payload)))
    })
    await node.start()
    expect(await received).toBe(body)
  }),
)
