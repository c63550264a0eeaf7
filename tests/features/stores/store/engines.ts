/** What a store must do on every real engine. */
import { setTimeout as sleep } from 'node:timers/promises'
import { test } from 'vitest'
import { store } from '../../../../src/api/data.ts'
import {
  type Kind,
  move,
  suiteOn,
  type TestStore,
  transferOf,
  withNode,
} from '../../../tools/move/stores.ts'
import { checkOddKeys, listed, times } from './fixture.ts'

const [oldSecret, newSecret] = ['o'.repeat(40), 'n'.repeat(40)]

export function storeTests(kind: Kind, newStore: (kind: Kind) => Promise<TestStore>): void {
  suiteOn([kind], `a store on ${kind}`, () => {
    test('KV-1, KV-4: keeps any key apart, and is atomic between nodes', async ({ expect }) => {
      const engine = await newStore(kind)
      await withNode(engine, (one) =>
        withNode(engine, async (other) => {
          await checkOddKeys(store(one, 'odd'))
          const both = [one, other].map((node) => store<number>(node, 's'))
          // The nodes go through the keys in opposite directions.
          const race = (call) =>
            times(200, (at) => call(both[at % 2], `k${at % 2 ? at >> 1 : 99 - (at >> 1)}`))
          const winners = async (call) => (await race(call)).filter(Boolean).length
          expect(await winners((s, key) => s.add(key, 1))).toBe(100)
          expect(await winners((s, key) => s.replace(key, 2))).toBe(200)
          expect(await winners((s, key) => s.take(key))).toBe(100)
          await race((s, key) => s.set(key, 3))
          expect(await winners((s, key) => s.delete(key))).toBe(100)
          await times(40, (at) => both[at % 2].update('n', (count = 0) => count + 1))
          expect(await listed(both[0])).toEqual([{ key: 'n', value: 40 }])
        }),
      )
    })
  })
}

export function moveTests(kind: Kind, newStore: (kind: Kind) => Promise<TestStore>): void {
  suiteOn([kind], `a store that moves through ${kind}`, () => {
    test('KV-5: keeps values and TTLs through moves and re-encryption', async ({ expect }) => {
      const [first, second, last] = [
        await newStore('sqlite'),
        await newStore(kind),
        await newStore('sqlite'),
      ]
      const longKey = '\0'.repeat(999)
      const on = (engine, secrets, work) =>
        withNode(engine, (node) => work(store(node, 's'), node), { secrets })
      await on(first, [oldSecret], async (s) => {
        await s.set('hour', 1, { ttlMs: 3_600_000 })
        await s.set('gone', 1, { ttlMs: 1 })
        await s.set(longKey, 1)
      })
      await sleep(5)
      await move(first, second)
      await on(second, [newSecret, oldSecret], async (s, node) => {
        expect(await (await node.port('records')).reencrypt()).toBeGreaterThanOrEqual(2)
        expect(await s.update('hour', (count) => count + 1)).toBe(2)
      })
      await move(second, last)
      expect(await on(last, [newSecret], (s) => listed(s))).toEqual([
        { key: longKey, value: 1 },
        { key: 'hour', value: 2 },
      ])
      const transfer = await transferOf(last)
      const { items } = await transfer.collections.records
        .read('store-entries:s')
        .finally(() => transfer.close())
      expect(
        items.map(({ expiresAtMs }) => Math.round((expiresAtMs - Date.now()) / 3_600_000)),
      ).toEqual([876_600, 1])
    })
  })
}
