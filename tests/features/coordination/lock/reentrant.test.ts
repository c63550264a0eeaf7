import { describe, expect, it } from 'vitest'
import { lock, readWriteLock, semaphore } from '../../../../src/api/coordination.ts'
import { cache } from '../../../../src/api/data.ts'
import { job } from '../../../../src/api/jobs.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { saga, tcc } from '../../../../src/api/transactions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const reentrant = { reentrant: true }
const pass = (node, ms) => sleep(node.runtime.timers, ms)
const codeOf = ({ code }) => code
const done = () => 'done'

/** How many of four concurrent calls are inside at once. */
async function overlapOf(node, run) {
  let [inside, most] = [0, 0]
  async function work() {
    inside += 1
    most = Math.max(most, inside)
    await pass(node, 100)
    inside -= 1
  }
  await Promise.all([0, 1, 2, 3].map((index) => run(work, index)))
  return most
}

describe('a nested call', () => {
  it(
    'enters with the same token, through every method',
    withNode(async ({ node, another }) => {
      const orders = lock(node, 'order', reentrant)
      const elsewhere = lock(another(), 'order', reentrant)
      await orders.run(7, async ({ token }) => {
        expect(
          await lock(node, 'order', reentrant).run('7', () => orders.run(7n, (held) => held.token)),
        ).toBe(token)
        for (const take of [orders.acquire, orders.tryAcquire]) {
          await using held = await take(7)
          expect(held.token).toBe(token)
        }
        const all = await orders.acquireAll([7, 8])
        expect([all.held.get('7').token, await all.release()]).toEqual([token, true])
        expect(await elsewhere.tryAcquire(7)).toBeUndefined()
      })
      expect(await elsewhere.run(7, done, { waitMs: 0 })).toBe('done')
    }),
  )

  it(
    'excludes its siblings as the store would',
    withNode(async ({ node }) => {
      const { read, write } = readWriteLock(node, 'prices', reentrant)
      const slots = semaphore(node, 'slots', { permits: 5, ...reentrant })
      const inside = (outer, inners, options?) =>
        outer.run(
          'a',
          () => overlapOf(node, (work, index) => inners[index % inners.length].run('a', work)),
          options,
        )
      expect(await inside(write, [write])).toBe(1)
      expect(await inside(write, [read])).toBe(4)
      expect(await inside(write, [read, write])).toBe(1)
      expect(await inside(slots, [slots], { count: 2 })).toBe(2)
    }),
  )

  it(
    'keeps its limits while it waits for a sibling',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order', reentrant)
      await orders.run('a', async () => {
        const sibling = await orders.acquire('a')
        const caller = new AbortController()
        const cancelled = orders.run('a', done, { signal: caller.signal }).catch(codeOf)
        const patient = orders.run('a', done)
        expect(await orders.tryAcquire('a')).toBeUndefined()
        expect(await orders.acquire('a', { waitMs: 50 }).catch(codeOf)).toBe('busy')
        caller.abort()
        await sibling.release()
        expect([await cancelled, await patient]).toEqual(['cancelled', 'done'])
      })
    }),
  )

  it(
    'keeps the key if it is not awaited, while the ended run holds nothing',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order', reentrant)
      const slow = (held) => pass(node, 500).then(held.isHeld)
      const calls = await orders.run('a', () => [
        orders.run('a', slow),
        orders.run('a', slow),
        pass(node, 700).then(() => orders.tryAcquire('a')),
      ])
      expect(await Promise.all(calls)).toEqual([true, true, undefined])
      expect(await orders.run('a', done, { waitMs: 0 })).toBe('done')
    }),
  )

  it(
    'is refused if it needs more than the outer run has',
    withNode(async ({ node }) => {
      const { read, write } = readWriteLock(node, 'prices', reentrant)
      const slots = semaphore(node, 'slots', { permits: 5, ...reentrant })
      expect(await read.run('a', () => write.run('a', done).catch(codeOf))).toBe('invalid-argument')
      expect(await slots.run('a', () => slots.run('a', done, { count: 2 }).catch(codeOf))).toBe(
        'invalid-argument',
      )
    }),
  )

  it(
    'fails once the key is lost',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order', { ...reentrant, holdMaxMs: 500, throwIfLost: false })
      await orders.run('a', async () => {
        await orders.acquire('a')
        expect(await orders.run('a', done).catch(codeOf)).toBe('lease-lost')
        expect(await orders.run('a', done).catch(codeOf)).toBe('lease-lost')
      })
    }),
  )

  it(
    'enters while the node stops',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order', reentrant)
      const running = orders.run('a', () => pass(node, 2_000).then(() => orders.run('a', done)))
      await pass(node, 1_000)
      await node.stop()
      expect(await running).toBe('done')
    }),
  )

  it(
    'does not include the handler of a job that the run adds',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order', reentrant)
      const seen = []
      const mail = job(node, 'mail')
      mail.consume(
        async () => void seen.push(await orders.run('a', done, { waitMs: 0 }).catch(codeOf)),
      )
      await node.start()
      await orders.run('a', async () => {
        await mail.begin('hello')
        await pass(node, 3_000)
      })
      expect(seen).toEqual(['busy'])
    }),
  )

  it(
    'does not include the steps of a saga or TCC, whether they start at once or wait for a slot',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order', reentrant)
      const seen = []
      async function enter(key) {
        seen.push(await orders.run(key, done, { waitMs: 0 }).catch(codeOf))
        await pass(node, 100)
      }
      const kinds = [
        saga(node, 'saga', { concurrency: 1 }).step('enter', { run: enter }),
        tcc(node, 'tcc', { concurrency: 1 }).step('enter', {
          try: enter,
          confirm: done,
          cancel: done,
        }),
      ]
      await node.start()
      for (const kind of kinds)
        await Promise.all(['a', 'b'].map((key) => orders.run(key, () => kind.run(key))))
      expect(seen).toEqual(Array(4).fill('busy'))
    }),
  )

  it(
    'includes the load of a cache that it awaits, but neither a refresh nor a delayed save',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order', reentrant)
      const seen = []
      const enter = (name) => async () =>
        seen.push(`${name} ${await orders.run('a', done, { waitMs: 0 }).catch(codeOf)}`)
      const views = cache(node, 'views', {
        freshMs: 1_000,
        staleMs: 60_000,
        load: enter('load'),
        save: enter('save'),
        saveEveryMs: 100,
      })
      await node.start()
      await orders.run('a', async () => {
        await views.get('k')
        await pass(node, 2_000)
        await views.get('k')
        await pass(node, 500)
        await views.set('other', 1)
        await pass(node, 2_000)
      })
      expect(seen).toEqual(['load done', 'load busy', 'save busy'])
    }),
  )
})

describe('deadlock detection', () => {
  const cross = (node, outer, inner, afterMs, options?) =>
    outer.run('a', () =>
      pass(node, afterMs).then(() => inner.run('a', done, options).catch(codeOf)),
    )
  const locksOf = (node, options?) => ['x', 'y', 'z'].map((name) => lock(node, name, options))

  it(
    'fails only the youngest wait of the cycle, and leaves no record',
    withNode(async ({ node, another }) => {
      const [[x, y], [otherX, otherY, z]] = [locksOf(node), locksOf(another())]
      const key = '🔒 '.repeat(500)
      const [older, error, bystander] = await Promise.all([
        x.run('a', () => pass(node, 500).then(() => y.run(key, done))),
        otherY.run(key, () =>
          pass(node, 600).then(() => otherX.run('a', done).catch((error) => error)),
        ),
        cross(node, z, otherX, 700),
      ])
      expect([older, bystander]).toEqual(['done', 'done'])
      expect(error).toMatchObject({ code: 'deadlock', outcome: 'not-applied' })
      expect(error.message).toMatch(/waits for "lock\/x\/a", .* waits for "lock\/y\/🔒/)
      await pass(node, 2_000)
      expect((await (await node.port('leases')).inspection.list('')).names).toEqual([])
    }),
  )

  it(
    'finds a cycle among siblings',
    withNode(async ({ node }) => {
      const [x, y] = locksOf(node, reentrant)
      const both = () => Promise.all([cross(node, x, y, 500), cross(node, y, x, 600)])
      expect(await x.run('a', both)).toEqual(['done', 'deadlock'])
      expect(await x.run('a', () => y.run('a', both))).toEqual(['done', 'deadlock'])
    }),
  )

  it(
    'finds a cycle through a queued writer',
    withNode(async ({ node }) => {
      const [x] = locksOf(node)
      const { read, write } = readWriteLock(node, 'prices', { ttlMs: 3_000 })
      const writer = pass(node, 500).then(() => write.run('a', done))
      const calls = [writer, cross(node, read, x, 600), cross(node, x, read, 700)]
      expect(await Promise.all(calls)).toEqual(['done', 'done', 'deadlock'])
    }),
  )

  for (const [count, result] of [
    [1, 'done'],
    [2, 'deadlock'],
  ]) {
    it(
      `gives "${result}" to a wait for ${count} of 2 permits, of which one will be freed`,
      withNode(async ({ node }) => {
        const [x] = locksOf(node)
        const slots = semaphore(node, 'slots', { permits: 2 })
        void slots.run('a', () => pass(node, 10_000))
        const calls = [cross(node, slots, x, 500), cross(node, x, slots, 600, { count })]
        expect(await Promise.all(calls)).toEqual(['done', result])
      }),
    )
  }

  it(
    'ignores a wait whose run has ended',
    withNode(async ({ node }) => {
      const [x, y] = locksOf(node, reentrant)
      const crossing = cross(node, y, x, 3_000)
      const [detached, slow] = await x.run('a', async () => {
        await pass(node, 500)
        return [y.run('a', done), x.run('a', () => pass(node, 12_000).then(done))]
      })
      expect(await Promise.all([crossing, detached, slow])).toEqual(['done', 'done', 'done'])
    }),
  )
})
