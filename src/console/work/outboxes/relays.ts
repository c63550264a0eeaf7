/**
 * The running relays of outboxes, by their leases. They make an outbox without rows visible.
 */
import type { HoldfastNode } from '../../../ports/node.ts'
import { findStore } from '../stores.ts'
import type { WorkFact } from '../types.ts'

export interface Relays {
  names(): Promise<readonly string[]>
  readFacts(name: string): Promise<readonly WorkFact[]>
}

const prefix = 'outbox/'
/** Listing leases makes the engine scan all lease names. */
const listEveryMs = 30_000
const pagesMax = 20

export function trackRelays(node: HoldfastNode): Relays {
  const { clock } = node.runtime
  const seenNames = new Set<string>()
  let listAtMs = 0
  let after: string | undefined
  return {
    async names() {
      const inspection = (await findStore(node, 'leases'))?.inspection
      for (
        let page = 0;
        inspection && page < pagesMax && clock.monotonicMs() >= listAtMs;
        page += 1
      ) {
        const { names, next } = await inspection.list(prefix, after === undefined ? {} : { after })
        for (const name of names)
          if (seenNames.size < 1_000) seenNames.add(name.slice(prefix.length))
        after = next
        if (next === undefined) listAtMs = clock.monotonicMs() + listEveryMs
      }
      return [...seenNames]
    },
    async readFacts(name) {
      const holders = await (await findStore(node, 'leases'))?.read(prefix + name)
      return holders === undefined
        ? []
        : [{ label: 'Relay', text: holders.length > 0 ? 'running' : 'none' }]
    },
  }
}
