/** An application that is backed up, loses its latest commits in a restore, and goes on beside resources that remember them. */
import { expect } from 'vitest'
import { election, lock, sequence, snowflake } from '../../../../src/api/coordination.ts'
import { afterRestore, aggregate } from '../../../../src/api/data.ts'
import { job } from '../../../../src/api/jobs.ts'
import { outbox, queue, topic } from '../../../../src/api/messaging.ts'
import { saga } from '../../../../src/api/transactions.ts'
import type { Transaction } from '../../../../src/core/ports/transaction.ts'
import { type Driver, type HoldfastNode, holdfast } from '../../../../src/index.ts'
import { eventually } from './fixture.ts'

export interface Engines {
  readonly otherwise: Driver<never>
  transact(work: (tx: Transaction) => unknown): Promise<unknown>
}

const apply = (all: readonly string[], phase: string) => [...all, phase]
const nodeOn = ({ otherwise }: Engines) => holdfast({ namespace: 'shop', otherwise, observe: [] })

function featuresOf(node: HoldfastNode) {
  return {
    orders: queue<string>(node, 'orders'),
    mails: queue<string>(node, 'mails'),
    news: topic<string>(node, 'news', { partitions: 1 }),
    exporting: job<string, string>(node, 'export'),
    history: aggregate(node, 'history', { initial: [] as readonly string[], apply }),
  }
}

const paying = (node: HoldfastNode, run: (phase: string) => unknown) =>
  saga<string>(node, 'pay', { version: 1, ttlMs: 2_000 }).step('charge', { run })

export function application() {
  /** What systems outside the database have seen. */
  const highest = new Map<string, bigint>()
  const heard: string[] = []
  /** Each restore loses the jump of the one before, too. */
  let restores = 0

  async function takeNumbers(node: HoldfastNode, phase: string): Promise<void> {
    const { news, history } = featuresOf(node)
    const led = resolvers<bigint>()
    election(node, 'leader', { ttlMs: 2_000 }).lead(async ({ token, signal }) => {
      led.resolve(token)
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
    })
    await node.start()
    await news.send(phase)
    const logs = await node.port('logs')
    await logs.declare('raw', { partitions: 1 })
    const numbers = {
      lock: await lock(node, 'till', { ttlMs: 2_000 }).run('1', ({ token }) => token),
      election: await led.promise,
      sequence: await sequence(node, 'customer').next(),
      // The earliest backup has never seen this one.
      ...(phase !== 'early' && { lateSequence: await sequence(node, 'late').next() }),
      snowflake: await snowflake(node, 'order').next(),
      event: (await history.run('all', () => [phase])).position,
      topic: String(await logs.append('raw', { id: phase, body: '1' })).replaceAll(/\D/g, ''),
      record: await (await node.port('records')).put({
        space: 'test',
        key: phase,
        value: '{}',
        expected: 'absent',
      }),
    }
    for (const [name, number] of Object.entries(numbers)) {
      const value = BigInt(number ?? 0)
      expect(value, `${name} in the phase ${phase}`).toBeGreaterThan(highest.get(name) ?? 0n)
      highest.set(name, value)
    }
  }

  return {
    /** Takes numbers, and leaves work of every kind in flight. The first phase also moves a consumer group on. */
    async work(engines: Engines, phase: string): Promise<void> {
      await using node = nodeOn(engines)
      const { orders, news, exporting } = featuresOf(node)
      const charging = resolvers<void>()
      const pay = paying(node, (of) => {
        if (of === phase) charging.resolve()
        return new Promise(() => {})
      })
      if (phase === 'early')
        news.group('all').consume((text) => void heard.push(text), { concurrency: 1 })
      await takeNumbers(node, phase)
      await Promise.all([
        orders.send(phase),
        exporting.begin(phase, { id: phase }),
        pay.begin(phase, { id: phase }),
      ])
      await charging.promise
      if (phase === 'early')
        await eventually(
          'the group is done',
          async () => (await news.group('all').stats()).waiting === 0 && heard.length === 1,
        )
      await node.stop({ drainMs: 0 })
      // Never started, so its row stays.
      await using idle = nodeOn(engines)
      await engines.transact((tx) => outbox(idle, 'mail').send(tx, featuresOf(idle).mails, phase))
    },

    /** @param kept the phases that the restore has. */
    async expectRestored(engines: Engines, kept: readonly string[]): Promise<void> {
      await using operator = nodeOn(engines)
      await afterRestore(operator, { skip: 1_000 * ++restores })
      await operator.stop()

      await using node = nodeOn(engines)
      const { orders, mails, news, exporting, history } = featuresOf(node)
      const done = { orders: [], mails: [], news: [], jobs: [], sagas: [] } as Record<
        string,
        string[]
      >
      const note = (kind: string) => (phase: string) => {
        done[kind]?.push(phase)
        return phase
      }
      outbox(node, 'mail')
      orders.consume((phase) => void note('orders')(phase), { concurrency: 1 })
      mails.consume((phase) => void note('mails')(phase), { concurrency: 1 })
      news.group('all').consume((phase) => void note('news')(phase), { concurrency: 1 })
      exporting.consume(note('jobs'), { concurrency: 1 })
      const pay = paying(node, note('sagas'))
      await takeNumbers(node, 'after')
      await Promise.all([
        orders.send('after'),
        exporting.begin('after'),
        pay.begin('after', { id: 'after' }),
      ])
      await engines.transact((tx) => outbox(node, 'mail').send(tx, mails, 'after'))
      const all = [...kept, 'after']
      const expected = { orders: all, mails: all, news: all.slice(1), jobs: all, sagas: all }
      const sorted = (lists: Record<string, readonly string[]>) =>
        Object.entries(lists).map(([kind, list]) => [kind, [...list].sort()])
      await expect.poll(() => sorted(done), { timeout: 120_000 }).toEqual(sorted(expected))
      expect(await history.get('all')).toEqual(all)
    },
  }
}

function resolvers<Value>() {
  let resolve: (value: Value) => void = () => {}
  const promise = new Promise<Value>((given) => {
    resolve = given
  })
  return { promise, resolve }
}
