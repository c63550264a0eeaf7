/** The trace context goes through every feature that hands work on. */
import { expect, it } from 'vitest'
import { schedule } from '../../../../src/api/compute.ts'
import { lock } from '../../../../src/api/coordination.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  outbox,
  queue,
  topic,
  transactionalMessage,
  webhook,
} from '../../../../src/api/messaging.ts'
import { span, type TraceRecorder, traceRecorder } from '../../../../src/api/observability.ts'
import { bulkhead, policy, retry } from '../../../../src/api/resilience.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { client, procedure, serve, service } from '../../../../src/api/services.ts'
import { saga } from '../../../../src/api/transactions.ts'
import { refuse, UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { type UserDatabase, userDatabase } from '../../../scenarios/user-database.sim.ts'
import { outline, traceId, traceparent, tracestate } from './fixture.ts'

interface Fixture extends NodeFixture {
  readonly traces: TraceRecorder
  readonly database: UserDatabase
}

const traced = (body: (fixture: Fixture) => Promise<void>) =>
  withNode(async (fixture) => {
    const [traces, database] = [traceRecorder(), userDatabase()]
    const node = fixture.another({ observe: [traces], database: sqlite(database as never) })
    await body({ ...fixture, node, traces, database }).finally(() => node.stop())
  })
const request = (node: HoldfastNode, work: () => unknown) =>
  node.observer.span('request', { kind: 'server', parent: traceparent, tracestate }, async () =>
    work(),
  )
const passMs = (node: HoldfastNode, ms: number) => sleep(node.runtime.timers, ms)
/** A span that fails unless the browser's `tracestate` has come so far. */
const leaf = (node: HoldfastNode) =>
  span(node, 'leaf', async (own) => void expect(own.tracestate).toBe(tracestate))
const one = { concurrency: 1 }

it(
  'TR-2: through a call; its attempts are siblings, and a refusal is no failure',
  traced(async ({ node, traces }) => {
    const stock = service('stock', { procedures: { take: procedure({ idempotent: true }) } })
    serve(node, stock, {
      async take(count, { attempt }) {
        if (count === 2) return refuse('sold out')
        if (attempt === 1) throw new UnavailableError('busy')
        return leaf(node)
      },
    })
    await node.start()
    const { take } = client(node, stock, { timeoutMs: 5_000, attemptsMax: 2 })
    await expect(request(node, () => take(1).then(() => take(2)))).rejects.toThrow('sold out')
    expect(outline(traces)).toEqual([
      'request',
      '.stock/take',
      '..stock/take!',
      '..stock/take',
      '...leaf',
      '.stock/take',
      '..stock/take',
    ])
  }),
)

it(
  'TR-2: through an outbox, a topic, its dead letters and their redrive',
  traced(async ({ node, traces, database }) => {
    const [mail, news] = [outbox(node, 'mail'), topic(node, 'news')]
    const billing = news.group('billing')
    let isBroken = true
    billing.consume(() => (isBroken ? refuse('no') : leaf(node)), one)
    await node.start()
    await request(node, () => database.transact((tx) => mail.send(tx, news, 1, { id: 'm' })))
    await passMs(node, 2_000)
    isBroken = false
    await billing.redrive('all')
    await passMs(node, 2_000)
    const lines = outline(traces)
    expect(lines.slice(0, 5)).toEqual([
      'request',
      '.create news',
      '..relay news',
      '...send news',
      '....process news!',
    ])
    expect(lines.at(-1)).toBe('......leaf')
    expect(traces.read(traceId)?.spans[4]?.attributes).toMatchObject({
      'messaging.operation.type': 'process',
      'messaging.destination.name': 'news',
      'messaging.consumer.group.name': 'billing',
      'messaging.message.id': 'm',
      'error.type': 'refused',
    })
  }),
)

it(
  'TR-2: through a transactional message and a queue',
  traced(async ({ node, traces, database }) => {
    const to = queue(node, 'jobs')
    const paid = transactionalMessage(node, 'paid', { to })
    to.consume(() => leaf(node), one)
    await node.start()
    await request(node, () =>
      paid.send(1, (half) => database.transact((tx) => half.commit(tx)), { id: 'm' }),
    )
    await passMs(node, 1_000)
    expect(outline(traces)).toEqual([
      'request',
      '.create jobs',
      '..relay jobs',
      '...send jobs',
      '....process jobs',
      '.....leaf',
    ])
  }),
)

it(
  'TR-1: a message at its limits is sent, without what does not fit',
  traced(async ({ node, database }) => {
    const [mail, jobs] = [outbox(node, 'mail'), queue(node, 'jobs')]
    const states: unknown[] = []
    jobs.consume((_, { headers }) => void states.push(headers.tracestate), one)
    await node.start()
    await request(node, async () => {
      await jobs.send(1, { headers: { a: 'a'.repeat(7_999) } })
      database.transact((tx) => mail.send(tx, jobs, 'a'.repeat(262_100)))
    })
    await passMs(node, 1_000)
    expect(states).toEqual([undefined, undefined])
  }),
)

it(
  'TR-2: a batch links to its messages, and a schedule joins no request that started it',
  traced(async ({ node, traces }) => {
    const jobs = queue(node, 'jobs')
    await request(node, async () => {
      await jobs.send(1)
      jobs.consumeAll(() => {}, { batchMax: 10 })
      schedule(node, 'report', {
        cron: '* * * * * *',
        timeZone: 'UTC',
        missed: 'all',
        run: () => span(node, 'sum', async () => {}),
      })
      await node.start()
      await passMs(node, 2_500)
    })
    const spansOf = (text: string) =>
      traces.find({ text }).map((found) => traces.read(found.traceId)?.spans)
    expect(outline(traces)).toEqual(['request', '.send jobs'])
    expect(spansOf('process jobs')).toMatchObject([[{ links: [traceId] }]])
    const run = [{ name: 'run report' }, { name: 'sum' }]
    expect(spansOf('report').slice(0, 2)).toMatchObject([run, run])
  }),
)

it(
  'TR-5: each attempt of a webhook carries the traceparent, and no tracestate',
  traced(async ({ node, world, traces }) => {
    const got: unknown[] = []
    world.resolves('partner.example', 'A', { records: ['93.184.215.14'], ttlMs: 1_000 })
    world.receives('93.184.215.14:443', ({ headers }) => {
      got.push([headers?.traceparent, headers?.tracestate])
      return { status: got.length === 1 ? 500 : 204 }
    })
    const shipped = webhook(node, 'shipped', { secrets: [`whsec_${'A'.repeat(32)}`] })
    await node.start()
    await request(node, () => shipped.send(1, { to: 'https://partner.example/hidden', id: 'a' }))
    await passMs(node, 10_000)
    expect(outline(traces)).toEqual([
      'request',
      '.create shipped',
      '..webhook shipped!',
      '..webhook shipped',
    ])
    const attempts = traces.read(traceId)?.spans.slice(2)
    expect(got).toEqual(attempts?.map(({ id }) => [`00-${traceId}-${id}-01`, undefined]))
    expect(traces.find({ text: 'hidden' })).toEqual([])
  }),
)

it(
  'TR-2: a saga stays in its trace when another node takes it over',
  traced(async ({ node, another, traces }) => {
    const before = traceRecorder()
    const first = another({ observe: [before] })
    const hanging = saga(first, 'order', { version: 1, ttlMs: 1_000 }).step('pay', {
      run: () => new Promise(() => {}),
    })
    await first.start()
    await request(first, () => hanging.begin(1, { id: 'a' }))
    await passMs(node, 100)
    await first.stop({ drainMs: 0 })
    const order = saga(node, 'order', { version: 1, ttlMs: 1_000 }).step('pay', {
      run: () => leaf(node),
    })
    await node.start()
    await order.wait('a')
    expect(outline(traces)).toEqual(['run order', '.run order.pay', '..leaf'])
    expect(outline(before, traces).at(-1)).toBe('....leaf')
  }),
)

it(
  'TR-2: work that waits behind other requests keeps its own trace',
  traced(async ({ node, traces }) => {
    const door = lock(node, 'door', { ttlMs: 5_000 })
    const careful = policy(node, 'bank', [
      retry({ attemptsMax: 2, idempotent: true }),
      bulkhead({ concurrency: 2, waitMs: 5_000 }),
    ])
    const seen: boolean[] = []
    async function customer(): Promise<void> {
      const { trace_id: own } = traces.logFields()
      let calls = 0
      const inspect = () => {
        seen.push(traces.logFields().trace_id === own)
        return passMs(node, 10)
      }
      await careful.run(async () => {
        const call = ++calls
        await inspect()
        if (call === 1) throw new UnavailableError('busy')
      })
      await door.run('key', inspect)
    }
    await Promise.all([1, 2, 3, 4].map(() => span(node, 'customer', customer)))
    expect(seen).toEqual(Array(12).fill(true))
  }),
)
