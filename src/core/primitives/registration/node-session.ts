/**
 * The node's registry sessions. All features with the same TTL share one.
 */

import type { HoldfastNode, Part } from '../../ports/node.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { type SharedSession, sharedSession } from './shared-session.ts'

/** The session closes in the last phase of the node's shutdown, which removes any remaining entries. */
export function nodeSession(node: HoldfastNode, ttlMs: number): SharedSession {
  return node.part('registry session', `of ${ttlMs} ms`, {}, () => createSessionPart(node, ttlMs))
}

function createSessionPart(node: HoldfastNode, ttlMs: number): SharedSession & Part {
  const { runtime, observer } = node
  const session = sharedSession(runtime, {
    registry: () => node.port('registry'),
    owner: runtime.identity.process.slice(0, 200),
    ttlMs,
    observer,
  })
  const { running } = createLifecycle('the registry session of the node', {
    // If the registry does not respond in time, the session expires by itself.
    drain: (drainMs) => settledWithin(runtime.timers, drainMs, session.close()),
  })
  return { ...session, ...running }
}
