import { expect, it } from 'vitest'
import { httpFence, lock, readWriteLock, semaphore } from '../../../../src/api/coordination.ts'
import { policy, retry } from '../../../../src/api/resilience.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { refuse } from '../../../../src/index.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const lost = { code: 'lease-lost', outcome: 'unknown' }
const kindsOf = (node, options) => [
  lock(node, 'fenced', options),
  lock(node, 'unfenced', { ...options, fence: false }),
  lock(node, 'reentrant', { ...options, reentrant: true }),
  semaphore(node, 'slots', { ...options, permits: 2 }),
  ...Object.values(readWriteLock(node, 'prices', options)).filter((side) => side?.run),
]

it(
  'throws after its key was lost, also if only the release finds out',
  withNode(async ({ node, another }) => {
    const pass = () => sleep(node.runtime.timers, 600)
    const operator = kindsOf(another(), {})
    for (const [at, kind] of kindsOf(node, { holdMaxMs: 500 }).entries()) {
      await expect(kind.run('a', pass)).rejects.toMatchObject(lost)
      await expect(kind.run('a', () => operator[at].evict('a'))).rejects.toMatchObject(lost)
      await kind.run('a', (held) => held.release().then(pass))
    }
    const seats = lock(node, 'seat')
    await expect(seats.runAll([1, 2], () => seats.evict(2))).rejects.toMatchObject(lost)
    const tolerant = lock(node, 'report', { throwIfLost: false })
    expect(await tolerant.run('a', () => tolerant.evict('a'))).toBe(true)
  }),
)

it(
  'throws at the end of await using, unless the holder has called release',
  withNode(async ({ node }) => {
    async function use(acquiring, work) {
      await using held = await acquiring
      await work(held)
    }
    for (const kind of kindsOf(node, {})) {
      const evict = () => kind.evict('a')
      await expect(use(kind.acquire('a'), evict)).rejects.toMatchObject(lost)
      await expect(use(kind.tryAcquire('a'), evict)).rejects.toMatchObject(lost)
      await use(kind.acquire('a'), (held) => evict().then(held.release))
      await use(kind.acquire('a'), () => {})
    }
    const seats = lock(node, 'seat')
    await expect(use(seats.acquireAll([1, 2]), () => seats.evict(2))).rejects.toMatchObject(lost)
    const tolerant = lock(node, 'report', { throwIfLost: false })
    await use(tolerant.acquire('a'), () => tolerant.evict('a'))
  }),
)

it(
  'throws from an HTTP fence whose lock was lost',
  withNode(async ({ node }) => {
    const { inspection } = await node.port('leases')
    const request = { headers: { 'fencing-token': '7' } }
    const handled = httpFence(node, 'report').handle('a', request, () =>
      inspection.evict('fence/report/a'),
    )
    await expect(handled).rejects.toMatchObject(lost)
  }),
)

it(
  'throws a refusal that the work returns, as a policy does',
  withNode(async ({ node }) => {
    const work = async () => refuse('sold out')
    const refused = { code: 'refused', outcome: 'not-applied' }
    for (const kind of kindsOf(node, {}))
      await expect(kind.run('a', work)).rejects.toMatchObject(refused)
    const bank = policy(node, 'bank', [retry({ attemptsMax: 3 })])
    for (const singleCall of [false, true])
      await expect(bank.run(work, { singleCall })).rejects.toMatchObject(refused)
  }),
)
