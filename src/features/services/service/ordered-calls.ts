/** What a node adds for a service with ordered procedures: the leases of its keys, and the default balancer. */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import { CallSlots } from '../../../core/primitives/calls/call-slots.ts'
import { leaseHolder } from '../../../core/primitives/lease/lease-holder.ts'
import { type Balancer, consistentHash, powerOfTwo } from '../balancing/balancer.ts'
import { keyLimits } from '../rpc/ordering/call-queues.ts'
import type { KeyLeases } from '../rpc/ordering/key-lock.ts'
import type { Procedures, Service } from '../rpc/service.ts'
import { serviceHost } from './service-host.ts'

export function hasOrdered({ procedures }: Service<Procedures>): boolean {
  return Object.values(procedures).some(({ ordered }) => ordered)
}

/**
 * All versions of a service share the keys. Each call releases its own lease. A handler that outlasts its service keeps its
 * key until the node stops, after which nothing would renew it.
 */
export async function keyLeases(
  node: HoldfastNode,
  name: string,
  requestedTtlMs: number,
): Promise<KeyLeases> {
  const store = await node.port('leases')
  if (!node.hasEngine('leases')) checkDefaultFile(node, name)
  const ttlMs = Math.max(requestedTtlMs, store.capabilities.ttlMinMs)
  const prefix = `ordered/${name}/`
  const holder = leaseHolder(node.runtime, store, {
    ttlMs,
    observer: node.observer,
    subject: `the ordered calls of "${name}"`,
    lost: (path, { message }) =>
      node.emit('leaseLost', { name, key: path.slice(prefix.length), reason: message }),
  })
  serviceHost(node).keyHolders.add(holder)
  // A client sends one call of a key at a time, so those that wait here have no order.
  const turns = new CallSlots(node, { ...keyLimits, name: `ordered/${name}` })
  return {
    confirmMs: ttlMs,
    turns,
    acquire: (key, signal) => holder.acquire(prefix + key, { signal }),
  }
}

/** Clients can find servers without a registry, so nothing else shows that each server has leases of its own. */
function checkDefaultFile({ observer }: HoldfastNode, service: string): void {
  const message = `the ordered calls of "${service}" take their leases in the default SQLite file, so they can overlap with those of a server in another folder. Name an engine that all servers share: holdfast({ leases: redis(url) }), or on one machine holdfast({ leases: sqlite(path) })`
  observer.event('portFellBack', { port: 'leases', message })
}

/** Consistent hashing for calls with a key, and power of two choices for the others. */
export const hashedIfKeyed: Balancer = {
  balancer: 'consistent-hash',
  picker(runtime) {
    const keyed = consistentHash().picker(runtime)
    const others = powerOfTwo().picker(runtime)
    return {
      name: keyed.name,
      update(endpoints) {
        keyed.update(endpoints)
        others.update(endpoints)
      },
      pick: (exclude, key) => (key === undefined ? others : keyed).pick(exclude, key),
    }
  },
}
