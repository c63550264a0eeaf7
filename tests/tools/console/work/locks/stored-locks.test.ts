import { expect, it } from 'vitest'
import { election, lock, readWriteLock, semaphore } from '../../../../../src/api/coordination.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { backgroundLock } from '../../../../../src/features/coordination/lock/lock.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { createMergedLocks } from '../../../../../src/tools/console/server/work/merged-work.ts'
import { handleWorkRequest } from '../../../../../src/tools/console/server/work/work-routes.ts'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'

const test = (name, body) => it(name, withNode(body, { observe: [] }))
const limit = 50
const workOn = (node, store) =>
  createStoredWork({ ...node, hasEngine: () => true, port: async () => store })

test('lists every kind, and hides the leases of Holdfast', async ({ node }) => {
  const { timers } = node.runtime
  election(node, 'billing').lead(({ signal }) => sleep(timers, 3_600_000, { signal }))
  await node.start()
  await lock(node, 'a/b%2F').acquire('c/d')
  await lock(node, 'backup-db').acquire('nightly')
  await backgroundLock(node, 'backup-shop', 30_000).acquire('archiver')
  await readWriteLock(node, 'prices').read.acquire('eu')
  const bank = semaphore(node, 'bank', { permits: 2 })
  await Promise.all([bank.acquire('acme'), bank.acquire('acme')])
  await (await node.port('leases')).acquire({ name: 'outbox/a', ttlMs: 60_000, attemptId: 'a' })
  await sleep(timers, 1_000)

  const { locks } = createStoredWork(node)
  const list = await locks.list({ limit })
  expect(
    list.locks.map(({ kind, name, key, holders }) => [kind, name, key, holders.length]),
  ).toEqual([
    ['election', 'billing', undefined, 1],
    ['lock', 'a/b%2F', 'c/d', 1],
    ['lock', 'backup-db', 'nightly', 1],
    ['read-write', 'prices', 'eu', 1],
    ['semaphore', 'bank', 'acme', 2],
  ])
  expect(list).toMatchObject({ more: 0, hidden: 2 })
  expect((await locks.list({ limit, withInternal: true })).locks).toHaveLength(7)
  expect((await locks.list({ limit, text: 'bank/acme' })).locks).toHaveLength(1)
})

test('only an operator evicts, only the holder of the token, and the log has it', async ({
  node,
}) => {
  const orders = lock(node, 'order')
  const { token } = await orders.acquire('42')
  const work = createStoredWork(node)
  const evict = (access, body) =>
    handleWorkRequest(
      work,
      { what: 'POST work/evict', body: async () => body },
      { access, user: 'ann' },
    )
  const eviction = { lease: 'lock/order/42', token: String(token) }
  expect((await evict('view', eviction)).status).toBe(403)
  for (const body of [undefined, {}, { ...eviction, token: 7 }])
    expect((await evict('act', body)).status).toBe(400)
  expect((await evict('act', { ...eviction, token: '1' })).body).toEqual({ output: false })
  expect((await orders.inspect('42')).holders).toMatchObject([{ token }])
  await sleep(node.runtime.timers, 10)
  expect((await evict('act', eviction)).body).toEqual({ output: true })
  expect((await orders.inspect('42')).holders).toEqual([])
  expect((await work.log.list({ limit })).actions).toMatchObject([
    { user: 'ann', action: 'leases/evict', name: eviction.lease, outcome: 'applied' },
    { outcome: 'not-applied' },
  ])
})

test('reads 100,000 keys in bounded steps, and says when it has seen them all', async ({
  node,
}) => {
  let requests = 0
  const { locks } = workOn(node, {
    async read() {
      requests += 1
      return [{ holder: 'web-1' }]
    },
    inspection: {
      async list(_, { after = '0' }) {
        requests += 1
        const next = Number(after) + 1_000
        const names = Array.from({ length: 1_000 }, (_, at) => `lock/order/${next - at}`)
        return next < 100_000 ? { names, next: String(next) } : { names }
      },
    },
  })
  expect((await locks.list({ limit })).lagMs).toBeUndefined()
  for (let isComplete = false; !isComplete;) {
    requests = 0
    const { lagMs, more } = await locks.list({ limit })
    isComplete = lagMs !== undefined
    expect(requests).toBeLessThan(100)
    expect(more + limit === 100_000).toBe(isComplete)
  }
  expect((await locks.list({ limit, text: '99999' })).locks).toMatchObject([{ key: '99999' }])
})

test('a store that is silent or cannot list is a failure, not an empty list', async ({ node }) => {
  const silent = { inspection: { list: () => new Promise(() => {}) } }
  for (const [store, code] of [
    [silent, 'deadline-exceeded'],
    [{}, 'capability-missing'],
  ]) {
    const { failure, lagMs } = await workOn(node, store).locks.list({ limit })
    expect([failure.code, lagMs]).toEqual([code, undefined])
  }
})

test('services that share a store list a lock once, beside one that fails', async ({ node }) => {
  await lock(node, 'order').acquire('42')
  const works = [workOn(node, {}), createStoredWork(node), createStoredWork(node)]
  const locks = createMergedLocks(() => works.map((work) => ({ work, isReady: () => true })))
  expect(await locks.list({ limit })).toMatchObject({
    locks: [{ key: '42' }],
    failure: { code: 'capability-missing' },
  })
  expect(await locks.evict({ lease: 'lock/order/42' })).toBe(true)
})
