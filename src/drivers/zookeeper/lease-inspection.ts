/** Lists held leases and their waiters, and evicts their holders, for operators. */
import { requireLength } from '../../core/options/arguments.ts'
import type { LeaseInspection } from '../../core/ports/lease-store.ts'
import { countHolders } from '../shared/coordination/lease-order.ts'
import { requireLeaseName } from '../shared/lease-arguments.ts'
import type { ZookeeperClient } from './client.ts'
import type { Stat } from './protocol/requests.ts'
import type { ZookeeperSessions } from './sessions.ts'
import { type LeaseLayout, remove } from './wait-queue.ts'

interface StoredEntry {
  readonly path: string
  readonly holder: string
  readonly stat: Stat
}

/** Reads the znodes of a name's holders or waiters, oldest first. */
export async function readEntries(
  client: ZookeeperClient,
  layout: LeaseLayout,
  name: string,
  which: 'holders' | 'waiters',
): Promise<readonly StoredEntry[]> {
  const folder = layout.folderOf(name)
  const [, names = []] = await Promise.all([client.sync(folder), client.children(folder)])
  const queue = layout.parseQueue(names)
  const count = countHolders(queue.map(({ share }) => share))
  const entries = which === 'holders' ? queue.slice(0, count) : queue.slice(count)
  const reads = entries.map(async (entry) => {
    const path = `${folder}/${entry.name}`
    const node = await client.get(path)
    return node ? [{ path, holder: layout.holderOf(entry, node.value), stat: node.stat }] : []
  })
  return (await Promise.all(reads)).flat()
}

export function leaseInspection(sessions: ZookeeperSessions, layout: LeaseLayout): LeaseInspection {
  return {
    async list(prefix, { after = '' } = {}) {
      requireLength('prefix', prefix, 512)
      return layout.list(sessions.main(), prefix, after)
    },

    async waiters(name) {
      requireLeaseName(name)
      const waiters = await readEntries(sessions.main(), layout, name, 'waiters')
      // ZooKeeper reveals its clock only in a write, so the local clock stands in for it.
      const nowMs = Math.floor(sessions.clock.wallMs())
      return waiters.map(({ holder, stat: { createdMs = nowMs } }) => ({
        holder,
        waitedMs: Math.max(0, nowMs - createdMs),
      }))
    },

    async evict(name) {
      requireLeaseName(name)
      const client = sessions.main()
      const holders = await readEntries(client, layout, name, 'holders')
      const removed = await Promise.all(holders.map(({ path }) => remove(client, path)))
      return removed.includes(true)
    },
  }
}
