/** A move that crashes before and after each of its writes, and is run again each time. */
import { job } from 'holdfast/jobs'
import { queue, topic } from 'holdfast/messaging'
import type { ExpectStatic } from 'vitest'
import { addressIn, move, type TestStore, withNode } from './stores.ts'

const secrets = ['0123456789abcdef'.repeat(4)]
const numbers = (count: number) => Array.from({ length: count }, (_, at) => at)

/** More than a page of each kind, encrypted. */
export function fill(store: TestStore, count = 1_100): Promise<void> {
  async function work(node) {
    const [mail, orders, news] = [job(node, 'mail'), queue(node, 'orders'), topic(node, 'news')]
    const records = await node.port('records')
    for (let at = 0; at < count; at += 100) {
      const all = numbers(Math.min(100, count - at)).flatMap((one) => [
        mail.begin({ to: at + one }, { id: `mail-${at + one}` }),
        orders.send(at + one),
        news.send(at + one),
        records.put({
          space: 'own',
          key: `key-${at + one}`,
          expected: 'absent',
          value: `"${at + one}"`,
        }),
      ])
      await Promise.all(all)
    }
    await records.add('sums', 'total', { by: 5, id: 'once' })
  }
  return withNode(store, work, { secrets })
}

export function expectFilled(expect: ExpectStatic, store: TestStore, count = 1_100): Promise<void> {
  async function work(node) {
    const [mail, orders] = [job(node, 'mail'), queue(node, 'orders')]
    const records = await node.port('records')
    expect(await mail.stats()).toMatchObject({ waiting: count })
    expect(await mail.find(`mail-${count - 1}`)).toMatchObject({ input: { to: count - 1 } })
    expect(await records.get('own', `key-${count - 1}`)).toMatchObject({ value: `"${count - 1}"` })
    expect(await records.add('sums', 'total', { by: 5, id: 'once' })).toBe(5n)
    const [sent, published] = [[], []]
    orders.consume((number) => void sent.push(number), { concurrency: 50 })
    topic(node, 'news')
      .group('reader')
      .consume((number) => void published.push(number), { concurrency: 8 })
    await node.start()
    await expect
      .poll(() => Math.min(sent.length, published.length), { timeout: 90_000 })
      .toBeGreaterThanOrEqual(count)
    for (const got of [sent, published])
      expect(got.sort((one, other) => one - other)).toEqual(numbers(count))
  }
  return withNode(store, work, { secrets })
}

/** Each attempt dies at the first point at which none has died yet. After that, none of its writes arrives. */
export async function crashEverywhere(
  from: TestStore,
  to: TestStore,
  options = {},
): Promise<number> {
  const visited = new Set<string>()
  let isDead = false
  function pass(point: string): void {
    isDead ||= !visited.has(point)
    visited.add(point)
  }
  const guarded =
    (label: (...values) => string, write) =>
    async (...values) => {
      if (!isDead) pass(`before ${label(...values)}`)
      const result = isDead || (await write(...values))
      if (!isDead) pass(`after ${label(...values)}`)
      if (isDead) throw new Error('crashed')
      return result
    }
  const stable = (mark: string) =>
    JSON.stringify(JSON.parse(mark), (key, value) =>
      ['id', 'heartbeat', 'highest', 'state'].includes(key) && !/^(leaving|left|arriv)/.test(value)
        ? undefined
        : value,
    )

  async function crashing(store: TestStore, side: string) {
    const { driver, place } = await addressIn(store)
    async function transfer(context) {
      const real = await driver.transfer(context)
      const collections = Object.entries(real.collections).map(([kind, collection]) => {
        const label = (name, items) =>
          `${kind} ${name} ${items.length} ${JSON.stringify(items[0]?.key ?? items[0]?.id)}`
        return [kind, { ...collection, write: guarded(label, collection.write) }]
      })
      return {
        ...real,
        collections: Object.fromEntries(collections),
        prepare: guarded(() => `prepare ${side}`, real.prepare),
        clear: guarded((kind) => `clear ${kind}`, real.clear),
        swapMark: guarded((_, next) => `mark ${side} ${stable(next)}`, real.swapMark),
      }
    }
    return { driver: { ...driver, transfer }, place }
  }

  for (let crashes = 0; crashes < 1_000; crashes += 1) {
    isDead = false
    const sides = { from: await crashing(from, 'source'), to: await crashing(to, 'target') }
    await move(from, to, { ...sides, silenceMs: 0, ...options }).catch((error) => {
      if (!isDead) throw error
    })
    if (!isDead) return crashes
  }
  throw new Error('the move makes no progress')
}
