/**
 * Workflow workers stop late in a node's shutdown, because the code that it drains may await a run. Until then they work only
 * while a caller in this process does. The count spans all names, because the awaited run may need children.
 */
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import { type Subscribers, subscribers } from '../../../../core/runtime/notifier.ts'

export class WindDown {
  hasBegun = false
  /** Notified when `isPaused` changes. */
  readonly changes: Subscribers = subscribers()
  #waiters = 0

  get isPaused(): boolean {
    return this.hasBegun && this.#waiters === 0
  }

  begin(): void {
    if (this.hasBegun) return
    this.hasBegun = true
    if (this.isPaused) this.changes.notify()
  }

  addWaiter(): void {
    if (++this.#waiters === 1 && this.hasBegun) this.changes.notify()
  }

  removeWaiter(): void {
    if (--this.#waiters === 0 && this.hasBegun) this.changes.notify()
  }
}

const byNode = processWide('wind-down.byNode', () => new WeakMap<HoldfastNode, WindDown>())

export function getWindDown(node: HoldfastNode): WindDown {
  let windDown = byNode.get(node)
  if (windDown === undefined) {
    windDown = new WindDown()
    byNode.set(node, windDown)
  }
  return windDown
}
