/**
 * The running relays of outboxes, by their leases. They make an outbox without rows visible.
 */

import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { findLeasePrefix } from '../../../../features/messaging/outbox/relay-lease.ts'
import { findStore } from '../stores.ts'
import type { WorkFact } from '../types.ts'

export interface Relays {
  /** Call it before `readFacts`. */
  names(): Promise<readonly string[]>
  readFacts(name: string): Promise<readonly WorkFact[]>
}

/** Listing leases makes the engine scan all lease names. */
const listEveryMs = 30_000
const pagesMax = 20

export function trackRelays(node: HoldfastNode, database: DatabaseStore): Relays {
  const { clock } = node.runtime
  const seenNames = new Set<string>()
  let prefix: string | undefined
  let listAtMs = 0
  let after: string | undefined

  async function listLeases(prefix: string): Promise<void> {
    const inspection = (await findStore(node, 'leases'))?.inspection
    if (inspection === undefined) return
    for (let page = 0; page < pagesMax && clock.monotonicMs() >= listAtMs; page += 1) {
      const { names, next } = await inspection.list(prefix, after === undefined ? {} : { after })
      for (const name of names) if (seenNames.size < 1_000) seenNames.add(name.slice(prefix.length))
      after = next
      if (next === undefined) listAtMs = clock.monotonicMs() + listEveryMs
    }
  }

  return {
    async names() {
      prefix = await findLeasePrefix(node, database)
      if (prefix !== undefined) await listLeases(prefix)
      return [...seenNames]
    },
    async readFacts(name) {
      const leases = await findStore(node, 'leases')
      if (leases === undefined) return []
      const holders = prefix === undefined ? [] : await leases.read(prefix + name)
      return [{ label: 'Relay', text: holders.length > 0 ? 'running' : 'none' }]
    },
  }
}
