/**
 * One policy for each key, named `NAME/KEY`. They form one part, so keys from data do not use up the node's names.
 */
import { LimitExceededError } from '../../core/errors/errors.ts'
import { requireText } from '../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../core/ports/node.ts'
import type { Rule } from '../../core/resilience/executor.ts'
import type { ForeignPolicy } from '../../core/resilience/foreign-policy.ts'
import { type Policy, policyPart } from '../../core/resilience/policy.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'

interface KeyedPolicy {
  use<Result>(key: string, work: (policy: Policy) => Promise<Result>): Promise<Result>
}

interface Entry {
  readonly policy: Policy & Part
  calls: number
}

const keysMax = 1_000

export function keyedPolicy(
  node: HoldfastNode,
  name: string,
  rules: readonly (Rule | ForeignPolicy)[],
): KeyedPolicy {
  return node.part('keyed policy', name, { rules }, (): KeyedPolicy & Part => {
    const subject = `the policy "${name}"`
    /** The least recently used comes first. */
    const entries = new Map<string, Entry>()
    const { running, stopping } = createLifecycle(subject, {
      drain: (drainMs) =>
        Promise.all([...entries.values()].map(({ policy }) => policy.stop({ drainMs }))),
    })

    function dropIdleKey(): void {
      for (const [key, { policy, calls }] of entries) {
        if (calls > 0) continue
        entries.delete(key)
        void policy.stop({ drainMs: 0 })
        return
      }
      throw new LimitExceededError(`${keysMax} other keys of ${subject} have calls in flight`)
    }

    function create(key: string): Entry {
      requireText(`key of ${subject}`, key, 99)
      stopping.throwIfAborted()
      if (entries.size >= keysMax) dropIdleKey()
      return { policy: policyPart(node, `${name}/${key}`, rules), calls: 0 }
    }

    return {
      ...running,
      async use(key, work) {
        const entry = entries.get(key) ?? create(key)
        entries.delete(key)
        entries.set(key, entry)
        entry.calls += 1
        try {
          return await work(entry.policy)
        } finally {
          entry.calls -= 1
        }
      },
    }
  })
}
