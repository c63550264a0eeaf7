/**
 * Record cases for the optional `entries`.
 */
import { type EntryStore, entrySpacePrefix } from '../../../core/ports/data/entry-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { check, checkEqual } from '../assertions.ts'
import type { RecordCase } from './record-fixture.ts'

const skip = (store: RecordStore) => (store.entries ? undefined : 'the driver has no entries')
const hourMs = 3_600_000

function entriesOf(store: RecordStore, name: string) {
  const entries = store.entries as EntryStore
  const space = entrySpacePrefix + name
  const put = (key: string, expected: string, value?: string, expiresInMs?: number) =>
    entries.put(space, { key, expected, value, expiresInMs })
  return { entries, space, put, get: (key: string) => entries.get(space, key, true) }
}

export const entryCases: readonly RecordCase[] = [
  {
    name: 'an entry is written only if it is as expected, and is a record',
    shows: ['KV-1'],
    skip,
    async run({ store, unique }) {
      const { space, put, get } = entriesOf(store, unique('e'))
      async function checkKey(key: string, index: number): Promise<void> {
        const value = `"${'x'.repeat(index * 70_000)}"`
        check(!(await put(key, 'present', '[1]', hourMs)), 'a replacement creates nothing')
        check(await put(key, 'absent', '[2]', hourMs), 'a new key is added')
        const stale = (await get(key))?.version as string
        check(await put(key, 'any', '[3]', hourMs), 'a value is overwritten')
        check(!(await put(key, stale, undefined, 0)), 'a stale version is refused')
        check(await put(key, (await get(key))?.version as string, value), 'the last one is not')
        check(!(await put(key, 'absent', '[4]', hourMs)), 'a key is added once')
        check(await put(key, 'present', undefined, hourMs), 'the expiry changes alone')
        for (const found of await Promise.all([
          get(key),
          get(key),
          get(key),
          store.get(space, key),
        ]))
          check(found?.value === value, 'the value is kept')
        check(await put(key, 'present', undefined, 0), 'the entry is deleted')
        check(!(await put(key, 'present', undefined, hourMs)), 'it stays deleted')
        check(await put(key, 'absent', '[5]', hourMs), 'its key is free')
      }
      await Promise.all(['a', 'A', 'a '].map(checkKey))
    },
  },
  {
    name: 'expired entries are invisible, and a sweep keeps the others',
    shows: ['KV-3'],
    skip,
    async run({ store, unique, passMs }) {
      const { entries, space, put, get } = entriesOf(store, unique('e'))
      const live = ['j', 'k100', 'k\uffff', 'k😀', 'l']
      const expired = Array.from({ length: 60 }, (_, index) => `k${index}`)
      await Promise.all(
        [...live, ...expired].map((key) => put(key, 'any', '[]', live.includes(key) ? hourMs : 1)),
      )
      await passMs(20)
      checkEqual(
        await Promise.all(expired.map(get)),
        expired.map(() => undefined),
        'expired values',
      )
      check(!(await put('k1', 'present', undefined, hourMs)), 'an expired entry is not revived')
      check(await put('k0', 'absent', '[]', hourMs), 'its key is free')
      for (const limit of [3, 5, 1_000]) {
        const keys = await entries.keys(space, { from: 'k0', before: 'l', limit })
        checkEqual(keys, ['k0', ...live.slice(1, -1)].slice(0, limit), 'the live keys')
        await entries.sweep?.(space, 30)
      }
    },
  },
]
