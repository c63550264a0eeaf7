import { describe, expect, it } from 'vitest'
import {
  mvcc,
  optimistic,
  type StoreTransaction,
  timestampOrdering,
  transactionalStore,
  twoPhaseLocking,
} from '../../../../src/api/transactions.ts'
import { OutcomeUnknownError, refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { createLockTable } from '../../../../src/features/transactions/transactional-store/lock-table.ts'
import { recover } from '../../../../src/features/transactions/transactional-store/redo-log.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const pass = (node: HoldfastNode, ms: number) => sleep(node.runtime.timers, ms)
const add = async (tx: StoreTransaction<number>, key: string) =>
  tx.set(key, ((await tx.get(key)) ?? 0) + 1)

describe.each([twoPhaseLocking(), timestampOrdering(), optimistic(), mvcc()])(
  '$control',
  (control) => {
    it(
      'CC-1, CC-3: a long transaction ends while short ones keep coming, and no update is lost',
      withNode(async ({ node }) => {
        const store = transactionalStore<number>(node, 'counts', { control })
        let count = 1
        let isOver = false
        const short = Array.from({ length: 3 }, async () => {
          for (; !isOver; count += 1)
            await store.run((tx) => add(tx, 'n')).then(() => pass(node, 20))
        })
        await store.run(async (tx) => {
          await tx.get('n')
          await pass(node, 100)
          await add(tx, 'n')
        })
        isOver = true
        await Promise.all(short)
        expect(await store.run((tx) => tx.get('n'))).toBe(count)
      }),
    )

    it(
      'CC-2: a refusal, a timeout and a bad value that the work ignores leave nothing behind',
      withNode(async ({ node }) => {
        const store = transactionalStore(node, 'seats', { control, timeoutMs: 1_000 })
        await store.run((tx) => tx.set('a', 1))
        const endings: Record<string, (tx: StoreTransaction<unknown>) => unknown> = {
          refused: () => refuse('no'),
          'deadline-exceeded': () => new Promise(() => {}),
          'invalid-argument': (tx) => tx.set('c', Symbol()).catch(() => {}),
        }
        for (const [code, ending] of Object.entries(endings)) {
          const ended = store.run((tx) =>
            Promise.all([tx.delete('a'), tx.set('b', 2)]).then(() => ending(tx)),
          )
          await expect(ended).rejects.toMatchObject({ code })
          expect(await store.run((tx) => Promise.all([tx.get('a'), tx.get('b')]))).toEqual([
            1,
            undefined,
          ])
        }
        const leaked = await store.run((tx) => tx)
        await expect(leaked.set('a', 3)).rejects.toMatchObject({ code: 'closed' })
      }),
    )
  },
)

it('CC-2: of two upgrades the younger is the victim, and a late reader does not overtake', async () => {
  const locks = createLockTable()
  const locker = (birth: number) => ({ birth, held: new Set<never>() })
  const [older, younger, late] = [locker(1), locker(2), locker(3)]
  await locks.acquire(older, 'k', 'shared')
  await locks.acquire(younger, 'k', 'shared')
  const victim = locks.acquire(younger, 'k', 'exclusive')
  const reader = locks.acquire(late, 'k', 'shared')
  const upgrade = locks.acquire(older, 'k', 'exclusive')
  await expect(victim).rejects.toThrow('deadlock')
  locks.releaseAll(younger)
  await upgrade
  expect(late.held.size).toBe(0)
  locks.releaseAll(older)
  await reader
})

it('CC-4, IS-5: a snapshot stays whole while others commit, until it is too old', () => {
  const scheduler = mvcc().scheduler(new Map([['k', 'first']]))
  const reader = scheduler.begin(0)
  for (let count = 0; count <= 10_000; count += 1) {
    if (count === 10_000) expect(reader.read('k')).toBe('first')
    const writer = scheduler.begin(1)
    writer.commit(new Map([['k', String(count)]]))
    writer.end()
  }
  expect(() => reader.read('k')).toThrow('10000 commits old')
})

it(
  'another process finds values and deletions after checkpoints; a refusal never rests on old memory',
  withNode(async ({ node, another }) => {
    const store = transactionalStore<string>(node, 's', { control: mvcc() })
    const long = 'x'.repeat(20_000)
    await store.run((tx) => tx.set('gone', long))
    await store.run((tx) => Promise.all([tx.delete('gone'), tx.set('kept', long)]))
    await store.run((tx) => tx.set('last', 'in the log'))
    await using second = another()
    const other = transactionalStore<string>(second, 's', { control: optimistic() })
    const found = await other.run((tx) => Promise.all(['gone', 'kept', 'last'].map(tx.get)))
    expect(found).toEqual([undefined, long, 'in the log'])
    await other.run((tx) => tx.set('new', 'here'))
    expect(await store.run(async (tx) => (await tx.get('new')) ?? refuse('absent'))).toBe('here')
  }),
)

it(
  'IS-3: a commit without an answer is read back; if it is not there, it stays unknown',
  withNode(async ({ node }) => {
    const sound = await node.port('records')
    const records: RecordStore = {
      ...sound,
      async put(write) {
        if (!write.value?.includes('late')) await sound.put(write)
        throw new OutcomeUnknownError('no answer')
      },
    }
    const { log } = await recover({ runtime: node.runtime, records, name: 's' })
    await log.append(new Map([['arrives', '1']]))
    await expect(log.append(new Map([['late', '1']]))).rejects.toMatchObject({ outcome: 'unknown' })
    expect(log.isBroken).toBe(true)
  }),
)
