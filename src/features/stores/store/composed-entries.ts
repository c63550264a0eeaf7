/**
 * `EntryStore` from reads and compare-and-set, for engines without their own. Such an engine deletes expired records itself.
 */

import { throwReadError } from '../../../core/errors/read-error.ts'
import type { TolerantPage } from '../../../core/ports/data/encryption.ts'
import { type EntryStore, mayCreate } from '../../../core/ports/data/entry-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { utf8SortKey } from '../../../core/runtime/text/utf8-order.ts'
import { conflict, retryConflicts } from './conflicts.ts'

export function composedEntries(
  runtime: Runtime,
  subject: string,
  records: RecordStore,
): EntryStore {
  return {
    async get(space, key) {
      const record = await records.get(space, key)
      return record && { value: record.value, version: String(record.version) }
    },
    put(space, write) {
      const { key, expected, value, expiresInMs } = write
      const change = {
        ...(value !== undefined && { value }),
        ...(expiresInMs !== undefined && { expiresInMs }),
      }
      const putIf = async (version: bigint | 'absent'): Promise<boolean> =>
        (await records.put({ space, key, expected: version, ...change })) !== undefined
      if (expected === 'absent') return putIf(expected)
      if (expected !== 'any' && expected !== 'present') return putIf(BigInt(expected))
      return retryConflicts<boolean>(runtime, subject, async () => {
        const record = await records.get(space, key).catch(throwReadError)
        if (record === undefined && !mayCreate(write)) return false
        return (await putIf(record?.version ?? 'absent')) || conflict
      })
    },
    async keys(space, { from, before, limit }) {
      const keys = (await records.get(space, from)) ? [from] : []
      const end = utf8SortKey(before)
      // The pages grow, so that a narrow range reads little beyond its end.
      while (keys.length < limit) {
        const count = Math.min(limit - keys.length, keys.length + 8)
        const page: TolerantPage = {
          after: keys.at(-1) ?? from,
          limit: count,
          keepsUnreadable: true,
        }
        const found = (await records.list(space, page)).filter(({ key }) => utf8SortKey(key) < end)
        keys.push(...found.map(({ key }) => key))
        if (found.length < count) break
      }
      return keys
    },
  }
}
