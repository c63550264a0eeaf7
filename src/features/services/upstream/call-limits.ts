/**
 * The options of an upstream that dynamic rules can override.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { componentOf, offerTargets } from '../../../core/resilience/overrides/targets.ts'
import type { UpstreamOptions } from './upstream-options.ts'

/** The result changes in place, so read it at each call. */
export function overridableLimits(
  node: HoldfastNode,
  name: string,
  { timeoutMs, attemptsMax = 3 }: UpstreamOptions,
  stopped: AbortSignal,
): { readonly timeoutMs: number; readonly attemptsMax: number } {
  const code = { timeoutMs, attemptsMax }
  const limits = { ...code }
  const target = `upstream/${name}`
  const definition = { target, components: [componentOf('upstream', code)] }
  const withdraw = offerTargets(node, target, {
    definitions: () => [definition],
    apply: (overridesOf) => void Object.assign(limits, code, overridesOf(definition)?.options[0]),
  })
  stopped.addEventListener('abort', withdraw, { once: true })
  return limits
}
