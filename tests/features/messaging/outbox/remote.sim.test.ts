import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { InvalidArgumentError, refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type {
  BranchRequest,
  RemoteBranch,
} from '../../../../src/core/primitives/remote-branch/types.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { transactionalMessage } from '../../../../src/features/messaging/transactional-message/transactional-message.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { openHalfMessageSource } from '../../../../src/tools/console/work/half-messages/source.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

type Behavior = 'done' | 'refused' | 'ongoing' | 'fails' | 'hangs'
type Kind = 'outbox' | 'commit marker' | 'checkBack'

function createService() {
  const database = userDatabase()
  const service = {
    requests: [] as BranchRequest<string>[],
    accepted: [] as string[],
    behave: (_input: string): Behavior => 'done',
  }
  const to: RemoteBranch<string> = {
    addressOf: () => 'points',
    async send({ runtime }, request) {
      service.requests.push(request)
      const status = service.behave(request.input)
      await sleep(runtime.timers, status === 'hangs' ? request.timeoutMs : 5, request)
      if (status === 'hangs' || status === 'fails') throw new InvalidArgumentError('no token')
      if (status === 'done') service.accepted.push(request.input)
      return { status, result: undefined, reason: 'no such user' }
    },
  }
  function define(node: HoldfastNode, kind: Kind, name = 'rewards') {
    type Options = { id: string; key?: string; delayMs?: number }
    if (kind === 'outbox') {
      const sender = outbox(node, name, { to })
      return {
        ...sender,
        send: async (input: string, options: Options) =>
          database.transact((tx) => sender.send(tx, to, input, options)),
      }
    }
    if (kind === 'checkBack') {
      const sender = transactionalMessage(node, name, { to, checkBack: () => 'commit' })
      return {
        ...sender,
        send: (input: string, options: Options) => sender.send(input, () => {}, options),
      }
    }
    const sender = transactionalMessage(node, name, { to })
    return {
      ...sender,
      send: (input: string, options: Options) =>
        sender.send(input, (message) => database.transact((tx) => message.commit(tx)), options),
    }
  }
  return { service, to, define, database, events: [] as string[] }
}

type Fixture = NodeFixture & ReturnType<typeof createService> & { pass(ms: number): Promise<void> }

const withService = (body: (fixture: Fixture) => Promise<void>) => () => {
  const own = createService()
  return withNode(
    (fixture) => body({ ...fixture, ...own, pass: (ms) => sleep(fixture.node.runtime.timers, ms) }),
    {
      database: sqlite(own.database as never),
      observe: [{ event: (name) => void own.events.push(name) }],
    },
  )()
}

describe.each<Kind>(['outbox', 'commit marker', 'checkBack'])(
  'a message to a service, by %s',
  (kind) => {
    it(
      'shares its gid only with a repeat',
      withService(async ({ node, another, define, service, pass }) => {
        const other = another({ namespace: 'other' })
        const first = define(node, kind)
        const senders = [first, first, define(node, kind, 'mail'), define(other, kind)]
        await node.start()
        await other.start()
        for (const sender of senders) await sender.send('a', { id: 'x' })
        await first.send('a', { id: 'X' })
        await first.send('b', { id: 'x' })
        await pass(1_000)
        await other.stop()
        expect(service.requests).toHaveLength(6)
        expect(new Set(service.requests.map(({ gid }) => gid)).size).toBe(
          kind === 'checkBack' ? 4 : 5,
        )
        expect(service.requests[0]).toMatchObject({
          protocol: 'msg',
          operation: 'action',
          gid: expect.stringMatching(/^[\da-f]{32}$/),
        })
      }),
    )

    it.each<Behavior>(['fails', 'hangs', 'ongoing'])(
      'outlasts an outage (%s) and its sender',
      (behavior) =>
        withService(async ({ node, another, define, service, events, pass }) => {
          const sender = define(node, kind)
          await node.start()
          service.behave = () => behavior
          await sender.send('a', { id: 'x' })
          await pass(behavior === 'ongoing' ? 60_000 : 1_200_000)
          expect(events).toContain(
            kind === 'outbox' ? 'outboxDeliveryFailed' : 'halfMessageDelayed',
          )
          await node.stop()
          service.behave = () => 'done'
          const next = another()
          define(next, kind)
          await next.start()
          await sleep(next.runtime.timers, behavior === 'ongoing' ? 10_000 : 620_000)
          await next.stop()
          expect(service.accepted).toEqual(['a'])
          expect(new Set(service.requests.map(({ gid }) => gid)).size).toBe(1)
        })(),
    )

    it(
      'is kept after a refusal until it is redriven',
      withService(async ({ node, define, service, pass }) => {
        const sender = define(node, kind)
        await node.start()
        service.behave = () => 'refused'
        await sender.send('a', { id: 'x' })
        await pass(20_000)
        const letters: unknown[] = []
        for await (const letter of sender.deadLetters()) letters.push(letter)
        expect(letters).toMatchObject([
          { id: 'x', reason: expect.stringContaining('no such user') },
        ])
        service.behave = () => 'done'
        expect(await sender.redrive('all')).toBe(1)
        await pass(20_000)
        expect(service.accepted).toEqual(['a'])
      }),
    )

    it(
      'is not held up by messages that hang, and neither is its sender',
      withService(async ({ node, define, service, pass }) => {
        const sender = define(node, kind)
        await node.start()
        service.behave = (input) => (input === 'bad' ? 'hangs' : 'done')
        const startMs = node.runtime.clock.monotonicMs()
        for (const id of '12345') await sender.send('bad', { id })
        await sender.send('good', { id: 'x' })
        await pass(1_000)
        expect(service.accepted).toEqual(['good'])
        expect(node.runtime.clock.monotonicMs() - startMs).toBeLessThan(10_000)
      }),
    )

    it(
      'rejects an option that needs a queue',
      withService(async ({ node, define }) => {
        await expect(define(node, kind).send('a', { id: 'x', delayMs: 5 })).rejects.toThrow(
          /needs a queue/,
        )
      }),
    )
  },
)

it(
  'an outbox is not held up by hundreds of messages that hang',
  withService(async ({ node, define, service, pass }) => {
    const sender = define(node, 'outbox')
    await node.start()
    service.behave = (input) => (input === 'bad' ? 'hangs' : 'done')
    for (let id = 0; id < 300; id += 1) await sender.send('bad', { id: String(id) })
    await sender.send('good', { id: 'x' })
    await pass(5_000)
    expect(service.accepted).toEqual(['good'])
  }),
)

describe.each(['service', 'queue'])(
  'work that outlasts the check-back after its commit, to a %s',
  (kind) => {
    it(
      'is not told that its message was dropped',
      withService(async ({ node, to, database, pass }) => {
        const sender = transactionalMessage(node, 'paid', {
          to: kind === 'queue' ? queue<string>(node, 'orders') : to,
          timeoutMs: 1_000,
        })
        await node.start()
        const send = (id: string, result: unknown) =>
          sender.send(
            'a',
            async (message) => {
              database.transact((tx) => message.commit(tx))
              await pass(90_000)
              return result
            },
            { id },
          )
        await send('x', undefined)
        await expect(send('y', refuse('too late'))).rejects.toMatchObject({ outcome: 'unknown' })
        expect(database.prepare('SELECT * FROM holdfast_half_message').all()).toEqual([])
      }),
    )
  },
)

it.each<Kind>(['commit marker', 'checkBack'])(
  'an operator discards or retries a refused message, by %s',
  (kind) =>
    withService(async ({ node, define, service, pass }) => {
      const sender = define(node, kind)
      await node.start()
      service.behave = (input) => (input === 'c' ? 'fails' : 'refused')
      for (const id of ['a', 'a/b', 'c']) await sender.send(id, { id })
      await pass(70_000)
      const source = await openHalfMessageSource(node)
      expect(await source.names()).toMatchObject([{ name: 'rewards', counts: { rejected: 2 } }])
      expect(await source.find('a')).toMatchObject([{ id: 'a', status: 'rejected' }])
      expect(await source.act('rewards', 'discard', { ids: ['a', 'c'] })).toMatchObject({
        applied: 1,
        skipped: 1,
      })
      expect(await sender.redrive(['a'])).toBe(0)
      service.behave = () => 'done'
      await source.act('rewards', 'retry', { filter: { status: 'rejected' } })
      await pass(300_000)
      expect(service.accepted.sort()).toEqual(['a/b', 'c'])
    })(),
)

describe('after a deploy', () => {
  it(
    'a message keeps its gid although checkBack was removed',
    withService(async ({ node, another, define, service, pass }) => {
      const old = another()
      service.behave = () => 'fails'
      await define(old, 'checkBack').send('a', { id: 'x' })
      await old.stop()
      service.behave = () => 'done'
      define(node, 'commit marker')
      await node.start()
      await pass(70_000)
      expect(service.accepted).toEqual(['a'])
      expect(new Set(service.requests.map(({ gid }) => gid)).size).toBe(1)
    }),
  )

  it(
    'a message whose send resolved before its service responded needs no check',
    withService(async ({ node, another, to, service, pass }) => {
      const options = { to, checkBack: () => 'rollback' as const }
      const old = another()
      service.behave = () => 'hangs'
      await transactionalMessage(old, 'paid', options).send('a', () => {}, { id: 'x' })
      const next = transactionalMessage(node, 'paid', options)
      expect(await next.resolve('x', 'rollback')).toBe(false)
      await old.stop({ drainMs: 0 })
      service.behave = () => 'done'
      await node.start()
      await pass(70_000)
      expect(service.accepted).toEqual(['a'])
    }),
  )
})

describe('an outbox with a service', () => {
  it(
    'counts a dead letter once if two calls redrive it',
    withService(async ({ node, define, service, pass }) => {
      const sender = define(node, 'outbox')
      await node.start()
      service.behave = () => 'refused'
      await sender.send('a', { id: 'x' })
      await pass(1_000)
      expect(await Promise.all([sender.redrive('all'), sender.redrive('all')])).toEqual([1, 0])
    }),
  )

  it(
    'passes the long backlog of a failing key, and warns of it',
    withService(async ({ node, to, database, service, events, pass }) => {
      const sender = outbox(node, 'rewards', { to })
      await node.start()
      service.behave = (input) => (input === 'a' ? 'fails' : 'done')
      database.transact((tx) => {
        for (let count = 0; count < 10_000; count += 1) sender.send(tx, to, 'a', { key: 'a' })
        for (const key of 'ab') sender.send(tx, to, `last of ${key}`, { key })
      })
      await pass(3_000)
      expect(service.accepted).toEqual(['last of b'])
      expect(events).toContain('outboxBlocked')
    }),
  )

  it(
    'recovers as fast from the tenth database failure as from the first',
    withService(async ({ node, define, database, service, pass }) => {
      const sender = define(node, 'outbox')
      await node.start()
      for (let count = 1; count <= 10; count += 1) {
        await pass(60_000)
        database.exec(
          "CREATE TRIGGER broken BEFORE DELETE ON holdfast_outbox BEGIN SELECT RAISE(ABORT, 'no'); END",
        )
        await sender.send('a', { id: String(count) })
        await pass(100)
        database.exec('DROP TRIGGER broken')
        await pass(8_000)
        expect(database.prepare('SELECT * FROM holdfast_outbox').all()).toEqual([])
      }
      expect(service.accepted.length).toBeGreaterThan(10)
    }),
  )

  it(
    'keeps the order of a blocked key, while other keys and queues pass its backlog',
    withService(async ({ node, to, database, service, pass }) => {
      const sender = outbox(node, 'rewards', { to })
      const orders = queue<string>(node, 'orders')
      await node.start()
      service.behave = (input) => (input === '0' ? 'fails' : 'done')
      const backlog = Array.from({ length: 300 }, (_, index) => String(index))
      database.transact((tx) => {
        for (const input of backlog) sender.send(tx, to, input, { key: 'a' })
        sender.send(tx, to, 'other', { key: 'b' })
        sender.send(tx, orders, 'queued')
      })
      await pass(2_000)
      expect(service.accepted).toEqual(['other'])
      expect(await orders.stats()).toMatchObject({ waiting: 1 })
      service.behave = () => 'done'
      await pass(30_000)
      expect(service.accepted).toEqual(['other', ...backlog])
      expect(database.prepare('SELECT * FROM holdfast_outbox').all()).toEqual([])
    }),
  )

  it(
    'takes over from a relay that lacks the service',
    withService(async ({ node, another, define, to, database, service, pass }) => {
      const old = another()
      const plain = outbox(old, 'rewards')
      await old.start()
      await pass(1_000)
      expect(() => database.transact((tx) => plain.send(tx, to, 'a'))).toThrow(/option `to`/)
      const sender = define(node, 'outbox')
      await node.start()
      await sender.send('a', { id: 'x' })
      await pass(30_000)
      await old.stop()
      expect(service.accepted).toEqual(['a'])
    }),
  )
})
