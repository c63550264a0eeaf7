/** Nodes that have opted in to dynamic rules, in virtual time on one store. */

import { silentObserver } from '../../../src/core/observability/observer.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { type DynamicRules, dynamicRules, type HoldfastNode } from '../../../src/index.ts'
import { withNode } from '../../../src/testing/with-node.ts'

export interface Member {
  readonly node: HoldfastNode
  readonly rules: DynamicRules
  /** The fields of each event of this name. */
  events(name: string): object[]
  /** Makes the node's `records` fail, hang, or drop their notifications. */
  store: 'working' | 'failing' | 'silent' | 'without notifications'
}

export function withRules(
  body: (fixture: { join(): Member; pass(durationMs: number): Promise<void> }) => Promise<void>,
): () => Promise<void> {
  return withNode(async ({ node: first, another }) => {
    const nodes: HoldfastNode[] = []
    function join(): Member {
      const seen: [string, object][] = []
      const node = another({
        observe: [{ ...silentObserver, event: (name, fields = {}) => seen.push([name, fields]) }],
      })
      const { port } = node
      const disturbed =
        (call) =>
        (...values) => {
          if (member.store === 'failing') return Promise.reject(new Error('connection refused'))
          return member.store === 'silent' ? new Promise(() => {}) : call(...values)
        }
      node.port = async (name) => {
        const store = await port(name)
        if (name !== 'records') return store
        const [get, put, list] = [store.get, store.put, store.list].map(disturbed)
        const watch = (space, wake) =>
          store.watch(space, () => member.store !== 'without notifications' && wake())
        return { ...store, get, put, list, watch }
      }
      const member: Member = {
        node,
        rules: dynamicRules(node),
        events: (wanted) => seen.flatMap(([name, fields]) => (name === wanted ? fields : [])),
        store: 'working',
      }
      nodes.push(node)
      return member
    }
    try {
      await body({ join, pass: (durationMs) => sleep(first.runtime.timers, durationMs) })
    } finally {
      for (const node of nodes) await node.stop({ drainMs: 0 })
    }
  })
}
