/**
 * A dead letter holds its key, in every feature that orders by key.
 */
import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { type Refusal, refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { RemoteBranch } from '../../../../src/core/primitives/remote-branch/types.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { changedQueues } from '../../../../src/testing/changed-queues.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { type UserDatabase, userDatabase } from '../../../scenarios/user-database.sim.ts'

type Handle = (text: string) => Refusal | undefined
type Options = { readonly followers?: 'continue' }

interface Subject {
  send(text: string, options: { id: string; key: string }): unknown
  deadLetters(): AsyncIterable<{ readonly id: string }>
  redrive(ids: readonly string[] | 'all'): Promise<number>
  discard(ids: readonly string[]): Promise<number>
}

type Define = (node: HoldfastNode, handle: Handle, options: Options, db: UserDatabase) => Subject

const defineGroup: Define = (node, handle, options) => {
  const changes = topic<string>(node, 'changes', { partitions: 1 })
  const group = changes.group('g', options)
  group.consume(handle)
  return { ...group, send: changes.send }
}

const subjects = {
  queue(node, handle, options) {
    const changes = queue<string>(node, 'changes', options)
    changes.consume(handle)
    return changes
  },
  topic: defineGroup,
  'topic with a broker’s queues': defineGroup,
  outbox(node, handle, options, database) {
    const to = queue<string>(node, 'changes')
    to.send = async (text) => {
      const refusal = handle(text)
      if (refusal) throw refusal
      return { id: text }
    }
    const box = outbox(node, 'changes', options)
    return { ...box, send: (text, as) => database.transact((tx) => box.send(tx, to, text, as)) }
  },
  'outbox to a service'(node, handle, options, database) {
    const to: RemoteBranch<string> = {
      addressOf: () => 'service',
      async send(_, { input }) {
        return { status: handle(input) ? 'refused' : 'done', result: undefined, reason: 'no' }
      },
    }
    const box = outbox(node, 'changes', { ...options, to })
    return { ...box, send: (text, as) => database.transact((tx) => box.send(tx, to, text, as)) }
  },
} satisfies Record<string, Define>

interface Fixture {
  /** The first character is the key. Each call lets ten seconds pass. */
  send(...texts: string[]): Promise<void>
  pass(ms?: number): Promise<void>
  /** Replaces the process. */
  restart(options?: Options): Promise<void>
  subject(): Subject
  readonly refused: Set<string>
  readonly failing: Set<string>
  readonly applied: string[]
  readonly warnings: unknown[]
}

function withSubject(kind: keyof typeof subjects, body: (fixture: Fixture) => Promise<void>) {
  return withNode(async ({ node: first, another }) => {
    const database = userDatabase()
    const refused = new Set<string>()
    const failing = new Set<string>()
    const applied: string[] = []
    const warnings: unknown[] = []
    const handle: Handle = (text) => {
      if (failing.has(text)) throw new Error('the database is down')
      return refused.has(text) ? refuse('no') : void applied.push(text)
    }
    const withoutKeys = changedQueues('/queues.db', ({ capabilities }) => ({
      capabilities: { ...capabilities, orderByKey: 'refused' },
    }))
    let node = first
    let subject: Subject
    async function restart(options: Options = {}): Promise<void> {
      await node.stop()
      node = another({
        database: sqlite(database as never),
        ...(kind.includes('broker') && { queues: withoutKeys }),
        observe: [{ event: (_, fields) => void (fields.followers && warnings.push(fields.id)) }],
      })
      subject = subjects[kind](node, handle, options, database)
      await node.start()
    }
    const pass = (ms = 10_000): Promise<void> => sleep(node.runtime.timers, ms)
    async function send(...texts: string[]): Promise<void> {
      for (const id of texts) await subject.send(id, { id, key: id.charAt(0) })
      await pass()
    }
    await restart()
    try {
      const state = { refused, failing, applied, warnings }
      await body({ ...state, send, pass, restart, subject: () => subject })
    } finally {
      await node.stop()
    }
  })
}

async function idsOf(letters: AsyncIterable<{ readonly id: string }>): Promise<string[]> {
  const ids: string[] = []
  for await (const { id } of letters) ids.push(id)
  return ids
}

describe.each(Object.keys(subjects) as (keyof typeof subjects)[])('DL-4, KO-1: %s', (kind) => {
  it.each([
    ['redrive', ['a2', 'a3', 'a4', 'a5']],
    ['discard', ['a3', 'a4', 'a5']],
  ] as const)('holds a key across a restart, and continues after a %s', (action, expected) =>
    withSubject(kind, async ({ send, restart, subject, refused, applied, warnings }) => {
      refused.add('a2')
      await send('a1', 'a2', 'a3', 'b1')
      expect(warnings).toEqual(['a2'])
      await restart()
      await send('a4', 'b2')
      expect(applied.splice(0).sort()).toEqual(['a1', 'b1', 'b2'])
      refused.clear()
      await subject()[action](['a2'])
      await send('a5')
      expect(applied.splice(0)).toEqual(expected)
      await send('a6')
      expect(applied).toEqual(['a6'])
      expect(await idsOf(subject().deadLetters())).toEqual([])
    })(),
  )

  it(
    'lets later messages pass with `continue`, and such a letter holds nothing back afterwards',
    withSubject(kind, async ({ send, pass, restart, subject, refused, applied }) => {
      await restart({ followers: 'continue' })
      refused.add('a1').add('a4').add('a6')
      await send('a1', 'a2')
      await restart()
      await send('a3', 'a4', 'a5', 'a6', 'a7')
      refused.delete('a4')
      await subject().redrive(['a4'])
      await pass()
      await subject().discard(['a6'])
      await send('a8')
      expect(applied).toEqual(['a2', 'a3', 'a4', 'a5', 'a7', 'a8'])
      expect(await idsOf(subject().deadLetters())).toEqual(['a1'])
    }),
  )

  // An outbox retries without limit.
  it.skipIf(kind.startsWith('outbox'))(
    'outlasts a long outage, while other keys go on',
    withSubject(kind, async ({ send, pass, subject, failing, applied }) => {
      failing.add('a1')
      await send('a1', 'a2', 'b1')
      expect(applied).toEqual(['b1'])
      // A group has the retries of a queue, and costs more in virtual time.
      await pass(kind === 'queue' ? 10_800_000 : 900_000)
      expect(await idsOf(subject().deadLetters())).toEqual([])
      failing.clear()
      await send('a3')
      await pass(600_000)
      expect(applied).toEqual(['b1', 'a1', 'a2', 'a3'])
    }),
  )
})

describe('a consumer group', () => {
  it.each([{}, { followers: 'continue' } as const])(
    'keeps two dead letters with one id: %o',
    (options) =>
      withNode(async ({ node }) => {
        const invoices = topic<string>(node, 'invoices')
        const group = invoices.group('billing', options)
        const booked: string[] = []
        let isFixed = false
        group.consume((_, { id, key }) =>
          isFixed ? void booked.push(`${key} ${id}`) : refuse('no tax rate'),
        )
        await node.start()
        for (const key of ['acme', 'zest']) await invoices.send('due', { key, id: '1' })
        await sleep(node.runtime.timers, 5_000)
        expect(await idsOf(group.deadLetters())).toEqual(['1', '1'])
        isFixed = true
        expect(await group.redrive(['1'])).toBe(2)
        await sleep(node.runtime.timers, 5_000)
        expect(booked.sort()).toEqual(['acme 1', 'zest 1'])
      })(),
  )

  it(
    'keeps to its concurrency with retries, and counts them as waiting',
    withNode(async ({ node }) => {
      const { timers } = node.runtime
      const steps = topic<number>(node, 'steps')
      const group = steps.group('g')
      const calls = { running: 0, most: 0, done: 0 }
      group.consume(async (_, { attempt }) => {
        calls.most = Math.max(calls.most, ++calls.running)
        await sleep(timers, 500)
        calls.running -= 1
        if (attempt === 1) throw new Error('not yet')
        calls.done += 1
      })
      await node.start()
      await steps.sendAll([1, 2, 3, 4, 5, 6].map((payload) => ({ payload, key: `k${payload}` })))
      while ((await group.stats()).waiting > 0) await sleep(timers, 100)
      expect(calls).toEqual({ running: 0, most: 1, done: 6 })
    }),
  )
})
