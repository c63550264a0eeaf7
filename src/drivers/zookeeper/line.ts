/**
 * The line of a name in ZooKeeper: its children in the order in which they were created.
 */

import type { Share } from '../shared/agreement/lease-order.ts'
import type { ZookeeperClient } from './client.ts'
import { unless } from './protocol/refusals.ts'

export interface Entry {
  /** Of the node. */
  readonly name: string
  readonly share: Share
  readonly attemptId: string
  readonly number: number
}

export function lineOf(names: readonly string[]): readonly Entry[] {
  const entries = names.flatMap((name) => {
    const [, share = '', attemptId = '', number = ''] =
      /^(\d+)\.([\w-]+)\.(-?\d+)$/.exec(name) ?? []
    return share === '' ? [] : [{ name, share: Number(share), attemptId, number: Number(number) }]
  })
  // The number has 32 bits and goes on below 0 after 2^31 entries: so it is the distance that counts.
  return entries.toSorted((one, other) => (one.number - other.number) | 0)
}

export const remove = (client: ZookeeperClient, path: string): Promise<boolean> =>
  client.change({ delete: path, version: -1 }).then(() => true, unless('no-node', false))
