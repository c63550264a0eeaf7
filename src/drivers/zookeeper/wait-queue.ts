/**
 * The holders and waiters of a lease: the children of its znode, in order of creation.
 */

import type { LeaseInspection, LeaseRequest } from '../../core/ports/lease-store.ts'
import { type Share, shareOf } from '../shared/coordination/lease-order.ts'
import type { ZookeeperClient } from './client.ts'
import { decodeName, encodeName, rootOf } from './names.ts'
import { fallbackOn } from './protocol/errors.ts'

export interface QueueEntry {
  /** The name of the znode. */
  readonly name: string
  readonly share: Share
  readonly attemptId: string
  readonly number: number
}

/** Where the znodes of leases are, and how they are named. */
export interface LeaseLayout {
  /** Whether new znodes take the ACL of their parent, so that other users can contend. */
  readonly inheritsAcl: boolean
  folderOf(name: string): string
  /** The name of an attempt's znode, before its sequence number. */
  nodePrefix(request: LeaseRequest): string
  parseQueue(names: readonly string[]): readonly QueueEntry[]
  holderOf(entry: QueueEntry, value: string): string
  list(client: ZookeeperClient, prefix: string, after: string): ReturnType<LeaseInspection['list']>
}

/** The number of names checked for each page. The znode of a released name remains for about a minute. */
export const pageSize = 200

/** The 32-bit sequence number wraps after 2^31 entries, so the sort compares the difference. */
export const bySequence = (left: QueueEntry, right: QueueEntry): number =>
  (left.number - right.number) | 0

function parseQueue(names: readonly string[]): readonly QueueEntry[] {
  const entries = names.flatMap((name) => {
    const [, share = '', attemptId = '', number = ''] =
      /^(\d+)\.([\w-]+)\.(-?\d+)$/.exec(name) ?? []
    return share === '' ? [] : [{ name, share: Number(share), attemptId, number: Number(number) }]
  })
  return entries.toSorted(bySequence)
}

export function ownLayout(namespace: string): LeaseLayout {
  const root = `${rootOf(namespace)}/leases`
  const folderOf = (name: string): string => `${root}/${encodeName(name)}`
  return {
    inheritsAcl: false,
    folderOf,
    nodePrefix: (request) => `${shareOf(request)}.${request.attemptId}.`,
    parseQueue,
    holderOf: (_, value) => value,
    async list(client, prefix, after) {
      const [, names = []] = await Promise.all([client.sync(root), client.children(root)])
      const remaining = names
        .map(decodeName)
        .filter((name) => name.startsWith(prefix) && name > after)
        .toSorted()
      const page = remaining.slice(0, pageSize)
      const stats = await Promise.all(page.map((name) => client.exists(folderOf(name))))
      const held = page.filter((_, index) => (stats[index]?.childrenCount ?? 0) > 0)
      return { names: held, ...(remaining.length > pageSize && { next: page.at(-1) ?? '' }) }
    },
  }
}

export const remove = (client: ZookeeperClient, path: string): Promise<boolean> =>
  client.change({ delete: path, version: -1 }).then(() => true, fallbackOn('no-node', false))
