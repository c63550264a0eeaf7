/** A move is refused beside a process without workers, but not beside one of another namespace. */
import { store } from 'holdfast/data'
import type { ExpectStatic } from 'vitest'
import { move, type TestStore, withNode } from './stores.ts'

export async function expectProcessFound(expect: ExpectStatic, from: TestStore, to: TestStore) {
  async function besideOtherNamespace(bank) {
    await store(bank, 'sessions').set('bob', 1)
    await withNode(from, async (node) => {
      const sessions = store(node, 'sessions')
      await sessions.set('ann', 1)
      await expect(move(from, to)).rejects.toThrow(/in use on the source .*found a connection/)
      await sessions.set('ann', 2)
    })
    await store(bank, 'sessions').set('bob', 2)
    await move(from, to)
    await store(bank, 'sessions').set('bob', 3)
  }
  await withNode(from, besideOtherNamespace, { namespace: 'bank' })
  expect(await withNode(to, (node) => store(node, 'sessions').get('ann'))).toBe(2)
}
