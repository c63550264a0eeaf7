/**
 * On a singleton node, a worker shares its `concurrency` with the workers that it has replaced, until those have drained.
 */

import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'

interface Member {
  slotsInUse(): number
  wake(): void
}

export interface SharedSlots {
  usedByOthers(): number
  wakeOthers(): void
  leave(): void
}

const byNode = processWide('jobs.slots', () => new WeakMap<object, Map<string, Set<Member>>>())

export function shareSlots(node: HoldfastNode, name: string, own: Member): SharedSlots | undefined {
  if (!node.singleton) return undefined
  const byName = byNode.get(node) ?? new Map<string, Set<Member>>()
  const members = byName.get(name) ?? new Set()
  byNode.set(node, byName.set(name, members.add(own)))
  function wakeOthers(): void {
    for (const member of members) if (member !== own) member.wake()
  }
  return {
    usedByOthers() {
      let used = 0
      for (const member of members) if (member !== own) used += member.slotsInUse()
      return used
    },
    wakeOthers,
    leave() {
      members.delete(own)
      wakeOthers()
    },
  }
}
