/**
 * Locks, semaphores, elections and rules. See `../store-kinds.mjs` for the form. Tokens follow the clock, so they would
 * also grow on an empty store. With `areLeasesHeld`, the reader therefore first finds the writer's leases, and evicts them:
 * on a server in the store itself, and for files in the copy of `../crash-site.mjs`.
 */
import assert from 'node:assert/strict'
import { dynamicRules } from 'holdfast'
import { election, fence, lock, readWriteLock, semaphore } from 'holdfast/coordination'
import { policy, timeout } from 'holdfast/resilience'
import { discovery, registration } from 'holdfast/services'
import { text } from '../0.3/shared.mjs'
import { evictHolders, holdersOf, tokensOf } from '../crash-site.mjs'
import { all, gate, until, yearMs } from '../waiting.mjs'

const ttlMs = 5_000
const withWaitQueues = { needs: ['leases'], not: ['s3'] }
const haveGrown = (held, tokens) => held.map(({ token }, at) => token > BigInt(tokens[at]))
/** The Raft cluster does not list its waiters. */
const hasWaiter = (locks, key) =>
  until(async () => (await locks.inspect(key)).waiters?.length !== 0)

export const kinds = {
  // The reader's token is rejected only if its key has the same stored form.
  'fences of locks with long and integer keys': {
    needs: ['leases', 'database'],
    expected: ['lease-lost', 'lease-lost'],
    define({ node, own }) {
      const pages = lock(node, 'page', { ttlMs })
      const acquire = () =>
        Promise.all([text.repeat(100), 2n ** 70n].map((key) => pages.acquire(key)))
      const within = (call) =>
        own.transact(function* (tx) {
          yield call(tx)
        })
      return {
        async write() {
          await acquire()
          for (const { key } of await all(pages.list()))
            await within((tx) =>
              fence(tx, { space: 'shop', name: `lock/page/${key}`, token: 2n ** 62n }),
            )
        },
        async read() {
          const codes = []
          for (const held of await acquire())
            codes.push(await within((tx) => held.fence(tx)).catch(({ code }) => code))
          return codes
        },
      }
    },
  },
  'waiters with priority, and the records of their waits': {
    ...withWaitQueues,
    expected: [true, true, true, true],
    define({ newNode, newStoppedNode, areLeasesHeld }, facts) {
      function define(createNode = newNode) {
        const node = createNode({ namespace: 'waiters' })
        const plain = lock(node, 'plain', { ttlMs, reentrant: true })
        const fair = lock(node, 'fair', { ttlMs, fair: true })
        return { node, plain, fair, shared: readWriteLock(node, 'shared', { ttlMs }) }
      }
      const { node, plain, fair, shared } = define()
      const acquireEach = (side) => Promise.all([plain, fair, side].map((it) => it.acquire('b')))
      return {
        async write() {
          const held = (await acquireEach(shared.read)).slice(0, 2)
          held.push(...(await holdersOf(shared.write, 'b')))
          const other = define()
          void other.fair.acquire('b')
          void other.shared.write.acquire('b')
          void other.plain.run('a', (outer) => {
            held.push(outer)
            return other.plain.run('b', () => {})
          })
          for (const locks of [plain, fair, shared.write]) await hasWaiter(locks, 'b')
          // A wait is recorded after a second, so by then each waiter has priority.
          const leases = await node.port('leases')
          await until(async () => (await leases.inspection.list('lock-wait/')).names.length > 0)
          return tokensOf(held)
        },
        async read() {
          if (areLeasesHeld) {
            const held = newStoppedNode ? define(newStoppedNode) : { plain, fair, shared }
            await evictHolders(held.plain, 'b', [facts[0]])
            await evictHolders(held.fair, 'b', [facts[1]])
            await evictHolders(held.shared.write, 'b', [facts[2]])
            await evictHolders(held.plain, 'a', [facts[3]])
          }
          return haveGrown([...(await acquireEach(shared.write)), await plain.acquire('a')], facts)
        },
      }
    },
  },
  'semaphores with several permits for one call': {
    ...withWaitQueues,
    expected: [true, true, true],
    define({ newNode, newStoppedNode, areLeasesHeld }, facts) {
      const define = (node) => semaphore(node, 'load', { permits: 3, ttlMs })
      const options = { namespace: 'lifts' }
      const node = newNode(options)
      const load = define(node)
      return {
        // The second call keeps the gate and the last permit while it waits.
        async write() {
          await load.acquire('left', { count: 2 })
          void define(newNode(options)).acquire('left', { count: 3 })
          // It gives back the permit of its first try before it takes the gate.
          const { inspection } = await node.port('leases')
          await until(async () => (await inspection.list('semaphore-gate/')).names.length > 0)
          await until(async () => (await holdersOf(load, 'left')).length === 3)
          return tokensOf(await holdersOf(load, 'left'))
        },
        async read() {
          const held = newStoppedNode ? define(newStoppedNode(options)) : load
          if (areLeasesHeld) await evictHolders(held, 'left', facts)
          await load.acquire('left', { count: 3 })
          return (await holdersOf(load, 'left')).map(({ token }) => token > BigInt(facts[0]))
        },
      }
    },
  },
  'leaders and instances that crashed': {
    needs: ['leases', 'registry'],
    expected: { hasTokenGrown: true, addresses: ['127.0.0.1:2'] },
    define({ newNode, newStoppedNode, mode, areLeasesHeld }, facts) {
      const node = newNode({ namespace: 'resizers' })
      const [address, leading] = [`127.0.0.1:${mode === 'write' ? 1 : 2}`, gate('write')]
      let token
      election(node, 'billing', { ttlMs }).lead((leadership) => {
        token = leadership.token
        return leading.pass()
      })
      registration(node, 'resizer', { address, ttlMs })
      const resizers = discovery(node, 'resizer')
      const addresses = (found = resizers) => found.current().map((instance) => instance.address)
      const isSettled = () =>
        leading.reached().then(() => until(() => `${addresses()}` === address))
      return {
        write: () => isSettled().then(() => ({ token: String(token) })),
        async read() {
          const stopped = newStoppedNode?.({ namespace: 'resizers' })
          if (stopped) {
            const crashed = discovery(stopped, 'resizer')
            await stopped.start()
            assert.deepEqual(addresses(crashed), ['127.0.0.1:1'])
          }
          if (areLeasesHeld) {
            const leases = await (stopped ?? node).port('leases')
            assert.deepEqual(tokensOf(await leases.read('election/billing')), [facts.token])
            if (!stopped) assert.equal(token, undefined)
            await leases.inspection.evict('election/billing')
          }
          await isSettled()
          return { hasTokenGrown: token > BigInt(facts.token), addresses: addresses() }
        },
      }
    },
  },
  // The writer's report of its targets is stored too. It lasts 30 seconds, so the list may or may not show it.
  'dynamic rules with their history': {
    needs: ['records'],
    expected: {
      call: 'circuit-open',
      overrides: ['circuit=open by ann until unset', 'timeoutMs=50 by bob for a time'],
      history: ['set by bob', 'set by ann', 'unset by eve', 'set by eve'],
    },
    define({ newNode }) {
      const node = newNode({ namespace: 'rules' })
      const rules = dynamicRules(node)
      const prices = policy(node, 'prices', [timeout({ timeoutMs: 2_000 })])
      const describe = ({ name, override: { value, by, expiresAtMs } }) =>
        `${name}=${value} by ${by} ${expiresAtMs === undefined ? 'until unset' : 'for a time'}`
      return {
        async write() {
          await rules.set('policy/prices', { timeoutMs: 5 }, { by: 'eve' })
          await rules.unset('policy/prices', { by: 'eve' })
          await rules.set('policy/prices', { circuit: 'open' }, { by: 'ann' })
          await rules.set('policy/prices', { timeoutMs: 50 }, { by: 'bob', forMs: yearMs })
        },
        read: async () => ({
          call: await prices.run(async () => 'ran').catch(({ code }) => code),
          overrides: (await rules.list())
            .flatMap(({ settings }) => settings.filter(({ override }) => override).map(describe))
            .sort(),
          history: (await rules.history()).map(({ action, by }) => `${action} by ${by}`),
        }),
      }
    },
  },
}
