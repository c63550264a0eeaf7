/** Lists held leases and evicts their holders, for operators. */
import { requireLength } from '../../core/options/arguments.ts'
import type { LeaseInspection } from '../../core/ports/lease-store.ts'
import { countHolders } from '../shared/coordination/lease-order.ts'
import { requireLeaseName } from '../shared/lease-arguments.ts'
import { requireNoNul } from '../shared/names.ts'
import type { EtcdClient } from './client.ts'
import type { LeaseLayout } from './lease-layouts.ts'
import { type KeyRange, type KeyValue, keysBelow } from './protocol/transaction.ts'

/** The number of keys in a page, including those of waiters. */
const pageSize = 500
/** etcd takes 128 operations at once (`--max-txn-ops`). */
const operationsMax = 100

const allKeys: KeyRange = { key: '\0', end: Uint8Array.of(0) }

/** Reads the keys of a name, oldest first. */
export async function readEntries(
  client: EtcdClient,
  layout: LeaseLayout,
  name: string,
): Promise<Record<'holders' | 'waiters', readonly KeyValue[]>> {
  const { answers } = await client.transact({
    compare: [],
    success: [{ get: layout.queueRange(name), by: 'create' }],
  })
  const entries = answers[0]?.found ?? []
  const count = countHolders(entries.map(layout.shareOf))
  const hasName = (entry: KeyValue): boolean => layout.nameOf(entry) === name
  return {
    holders: entries.slice(0, count).filter(hasName),
    waiters: entries.slice(count).filter(hasName),
  }
}

export function leaseInspection(client: EtcdClient, layout: LeaseLayout): LeaseInspection {
  return {
    async list(namePrefix, { after } = {}) {
      requireLength('prefix', namePrefix, 512)
      requireNoNul('prefix', namePrefix)
      const start = layout.prefix + namePrefix
      const all = start === '' ? allKeys : keysBelow(start)
      const keys = after === undefined ? all : { ...all, key: `${layout.prefix}${after}\x01` }
      const { answers } = await client.get(keys, { limit: pageSize })
      const entries = answers[0]?.found ?? []
      const names = entries
        .flatMap((entry) => layout.nameOf(entry) ?? [])
        .filter((name) => name.startsWith(namePrefix))
      const last = entries[pageSize - 1]
      return { names: [...new Set(names)], ...(last && { next: layout.cursorOf(last) }) }
    },

    async waiters(name) {
      requireLeaseName(name)
      const { waiters } = await readEntries(client, layout, name)
      return waiters.map((entry) => ({ holder: layout.holderOf(entry) }))
    },

    async evict(name) {
      requireLeaseName(name)
      const { holders } = await readEntries(client, layout, name)
      let deleted = 0
      for (let from = 0; from < holders.length; from += operationsMax) {
        const success = holders
          .slice(from, from + operationsMax)
          .map(({ key }) => ({ delete: { key } }))
        const result = await client.transact({ compare: [], success })
        deleted += result.answers.reduce((sum, operation) => sum + operation.deleted, 0)
      }
      return deleted > 0
    },
  }
}
