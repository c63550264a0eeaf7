/**
 * The node's session in the registry: one for all features that may be gone equally long before others miss them.
 */

import type { HoldfastNode, Part } from '../../ports/node.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { type SharedSession, sharedSession } from './shared-session.ts'

/** Closes when all else of the node has stopped, and with it goes whatever is still registered. */
export function nodeSession(node: HoldfastNode, ttlMs: number): SharedSession {
  return node.part('registry session', `of ${ttlMs} ms`, {}, () => sessionPart(node, ttlMs))
}

function sessionPart(node: HoldfastNode, ttlMs: number): SharedSession & Part {
  const { runtime, observer } = node
  const session = sharedSession(runtime, {
    registry: () => node.port('registry'),
    owner: runtime.identity.process.slice(0, 200),
    ...{ ttlMs, observer },
  })
  const { running } = createLifecycle('the registry session of the node', {
    // A registry that does not answer is left alone: the session ends by itself.
    drain: (drainMs) => settledWithin(runtime.timers, drainMs, session.close()),
  })
  return { ...session, ...running }
}
