/**
 * Reports webhooks and half messages that stay due because a deploy has renamed or removed their definition.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { DecisionRunner } from '../../../core/primitives/decision/decision-runner.ts'

/** Another process that defines the name takes a due message well within this time. */
const unclaimedMs = 60_000

/** @param prefix the part of a key before the name, such as `webhook/`. */
export function reportUndefinedNames(
  node: HoldfastNode,
  runner: DecisionRunner,
  kind: 'webhook' | 'transactional-message',
  prefix: string,
): void {
  let firstSeenMs = new Map<string, number>()
  let reported = new Set<string>()
  runner.hearOfForeign(prefix, (due) => {
    const nowMs = node.runtime.clock.monotonicMs()
    firstSeenMs = new Map(due.map(({ key }) => [key, firstSeenMs.get(key) ?? nowMs]))
    const names = new Set<string>()
    for (const [key, seenMs] of firstSeenMs)
      if (nowMs - seenMs >= unclaimedMs) names.add(key.split('/')[1] ?? '')
    for (const name of names) {
      if (!reported.has(name) && node.findPart(kind, name) === undefined)
        node.observer.event('messagesUnclaimable', { kind, name })
    }
    reported = names
  })
}
