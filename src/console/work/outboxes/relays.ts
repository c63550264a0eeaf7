/**
 * The running relays of outboxes, by their leases. They make an outbox without rows visible.
 */
import type { HoldfastNode } from '../../../ports/node.ts'
import type { WorkFact } from '../contract.ts'
import { storeOf } from '../stores.ts'

export interface Relays {
  names(): Promise<readonly string[]>
  factsOf(name: string): Promise<readonly WorkFact[]>
}

const prefix = 'outbox/'
/** Listing leases makes the engine scan all lease names. */
const listEveryMs = 30_000
const pagesMax = 20

export function relaysOf(node: HoldfastNode): Relays {
  const { clock } = node.runtime
  const known = new Set<string>()
  let listAtMs = 0
  let after: string | undefined
  return {
    async names() {
      const inspection = (await storeOf(node, 'leases'))?.inspection
      for (
        let page = 0;
        inspection && page < pagesMax && clock.monotonicMs() >= listAtMs;
        page += 1
      ) {
        const { names, next } = await inspection.list(prefix, after === undefined ? {} : { after })
        for (const name of names) if (known.size < 1_000) known.add(name.slice(prefix.length))
        after = next
        if (next === undefined) listAtMs = clock.monotonicMs() + listEveryMs
      }
      return [...known]
    },
    async factsOf(name) {
      const holders = await (await storeOf(node, 'leases'))?.read(prefix + name)
      return holders === undefined
        ? []
        : [{ label: 'Relay', text: holders.length > 0 ? 'running' : 'none' }]
    },
  }
}
