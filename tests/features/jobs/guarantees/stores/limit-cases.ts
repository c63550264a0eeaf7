/** Which jobs start when several can: their order, permits and rate limits. */
import { setTimeout } from 'node:timers/promises'
import { job } from 'holdfast/jobs'
import { tokenBucket } from 'holdfast/resilience'
import { dayMs, range } from '../helpers.ts'
import { type Cases, quietMs, type Store } from './fixture.ts'

/** Two workers whose handlers run until the test ends them. */
async function blockedWorkers({ node, another }: Store, options: object) {
  const started = []
  const ends = new Map()
  const nodes = [node, await another()]
  const [mail] = nodes.map((one) => {
    const made = job(one, 'mail', options)
    made.consume(
      (_, { id }) => new Promise((resolve) => started.push(id) && ends.set(id, resolve)),
      { concurrency: 20 },
    )
    return made
  })
  const items = [...'ab'].flatMap((group) => range(6).map((n) => ({ id: group + n, group })))
  await mail.beginAll(items)
  await Promise.all(nodes.map((one) => one.start()))
  return { mail, started, end: (id) => ends.get(id)() }
}

async function settlesAt({ expect }: Store, read: () => unknown, value: unknown): Promise<void> {
  await expect.poll(read).toEqual(value)
  await setTimeout(quietMs)
  expect(await read()).toEqual(value)
}

const slowRate = (burst) => tokenBucket({ count: 1, everyMs: dayMs, burst })

function startsHighestFirst(options: object) {
  return async (store: Store): Promise<void> => {
    const [mail, started] = [job(store.node, 'mail', options), []]
    const priorities = [2, 1, 8, 0, 9]
    await mail.beginAll(
      [...'ab'].flatMap((group) =>
        priorities.map((priority) => ({ group, priority, input: priority })),
      ),
    )
    mail.consume((priority) => new Promise(() => started.push(priority)), { concurrency: 5 })
    await store.node.start()
    await settlesAt(store, () => started, [9, 9, 8, 8, 2])
  }
}

/** A loaded machine only delays starts, so this asserts the least time that they take. */
function refillsToItsBurst(scoped: (rate: unknown) => object) {
  return async ({ node, expect }: Store): Promise<void> => {
    const mail = job(node, 'mail', scoped(tokenBucket({ count: 1, everyMs: 200, burst: 2 })))
    mail.consume(() => Date.now(), { concurrency: 10 })
    await node.start()
    await mail.run(0)
    await setTimeout(1_000)
    const beforeMs = Date.now()
    const ends = await Promise.all(range(6).map((n) => mail.run(n)))
    const startsMs = ends.map(({ result }) => result - beforeMs).sort((a, b) => a - b)
    for (const [at, ms] of startsMs.entries()) expect(ms).toBeGreaterThanOrEqual((at - 1) * 200 - 5)
  }
}

export const limitCases: Cases = {
  'a worker fills its slots with the first jobs of each group': startsHighestFirst({}),
  'it does the same under a limit': startsHighestFirst({ permits: 100 }),

  async 'a large beginAll starts in its order'({ node, expect }) {
    const [mail, order] = [job(node, 'mail'), []]
    await mail.beginAll(range(1_200).map((input) => ({ input })))
    // More than one page of a take on MySQL. A much larger take can time out on a busy server, and then loses its order.
    mail.consume((n) => void order.push(n), { concurrency: 60 })
    await node.start()
    await expect.poll(() => order.length).toBe(1_200)
    expect(order).toEqual(range(1_200))
  },

  'a rate limit refills while idle, up to its burst': refillsToItsBurst((rate) => ({ rate })),
  'so does that of a group': refillsToItsBurst((rate) => ({ groups: { rate } })),

  async 'permits hold across processes, and an end frees one'(store) {
    const { started, end } = await blockedWorkers(store, { permits: 3 })
    await settlesAt(store, () => started.length, 3)
    end(started[0])
    await settlesAt(store, () => started.length, 4)
  },

  async 'the permits of a group hold across processes, and an end frees one of that group'(store) {
    const { started, end } = await blockedWorkers(store, { groups: { permits: 2 } })
    await settlesAt(store, () => started.toSorted(), ['a0', 'a1', 'b0', 'b1'])
    end('b0')
    await settlesAt(store, () => started.toSorted(), ['a0', 'a1', 'b0', 'b1', 'b2'])
  },

  async 'a rate limit counts the starts of all processes'(store) {
    const { started, end } = await blockedWorkers(store, { rate: slowRate(5) })
    await store.expect.poll(() => started.length).toBe(5)
    for (const id of started) end(id)
    await settlesAt(store, () => started.length, 5)
  },

  async "a group's rate limit is remembered while the group is empty"(store) {
    const { mail, started, end } = await blockedWorkers(store, { groups: { rate: slowRate(7) } })
    await store.expect.poll(() => started.length).toBe(12)
    for (const id of started) end(id)
    await store.expect.poll(() => mail.stats()).toMatchObject({ completed: 12 })
    await mail.beginAll(['a6', 'a7', 'c0', 'c1'].map((id) => ({ id, group: id[0] })))
    await settlesAt(store, () => started.slice(12).sort(), ['a6', 'c0', 'c1'])
  },

  async 'a free group is found behind hundreds that are at their limit'({ node, expect }) {
    const mail = job(node, 'mail', { groups: { rate: slowRate(1) } })
    await mail.beginAll(range(500).map((n) => ({ group: `g${n >> 1}` })))
    mail.consume(() => {}, { concurrency: 100 })
    await node.start()
    await expect.poll(() => mail.stats()).toMatchObject({ completed: 250, waiting: 250 })
    for (const group of ['a', 'g2x', 'z']) await mail.run(0, { group })
    expect(await mail.stats()).toMatchObject({ completed: 253, waiting: 250 })
  },

  async 'two workers run each job once'({ node, another, expect }) {
    const runs = []
    const nodes = [node, await another()]
    for (const one of nodes) job(one, 'mail').consume((n) => runs.push(n), { concurrency: 8 })
    await Promise.all(nodes.map((one) => one.start()))
    await job(node, 'mail').beginAll(range(300).map((input) => ({ input, group: `g${input % 3}` })))
    await expect.poll(() => job(node, 'mail').stats()).toMatchObject({ completed: 300 })
    expect(runs.sort((a, b) => a - b)).toEqual(range(300))
  },
}
