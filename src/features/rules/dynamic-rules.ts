/**
 * Dynamic rules: overrides of policies, limiters, jobs, upstreams and instance weights, which operators change without a deploy. The
 * main entry point exports this file, so everything else is loaded only for a node that opts in.
 */
import { requireNode } from '../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../core/ports/node.ts'
import { lazyModule } from '../../core/runtime/lazy-module.ts'
import { trackCalls } from '../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import type { DynamicRules } from './types.ts'

const loadFollower = lazyModule(() => import('./follower.ts'))

const subject = 'the dynamic rules'
const startReminderMs = 10_000

/**
 * Lets operators override this node's policies, limiters, jobs, upstreams and instance weights at run time, with `holdfast rules`, the
 * console or the returned methods. Call it before or after you define them.
 *
 * `node.start()` reads the overrides before it starts anything else, and fails if it cannot. During a later outage, the last ones
 * stay in effect until they expire.
 *
 * @example
 * const rules = dynamicRules(node)
 * await node.start()
 * await rules.set('policy/prices', { circuit: 'open' }, { forMs: 900_000, by: 'on-call' })
 */
export function dynamicRules(node: HoldfastNode): DynamicRules {
  requireNode(node)
  return node.part('dynamic rules', 'rules', {}, () => rulesPart(node))
}

function rulesPart(node: HoldfastNode): DynamicRules & Part {
  const calls = trackCalls(node, subject)
  // Policies and limiters work on a node that was never started, where nothing else would show that the rules do not.
  const reminder = node.runtime.timers.schedule(
    startReminderMs,
    () => node.observer.event('nodeNotStarted', { waiting: [subject] }),
    { background: true },
  )
  const lifecycle = createLifecycle(subject, {
    drain: calls.drain,
    async close() {
      reminder.cancel()
      await (await follower.settled())?.close()
    },
  })
  const follower = openOnce(async () =>
    (await loadFollower()).createFollower(node, lifecycle.signal),
  )

  async function call<Result>(method: (rules: DynamicRules) => Promise<Result>): Promise<Result> {
    lifecycle.stopping.throwIfAborted()
    return calls.run(async () => method((await follower()).rules))
  }

  return {
    ...lifecycle.running,
    startsFirst: true,
    async start() {
      reminder.cancel()
      if (!lifecycle.stopping.aborted) await (await follower()).start()
    },
    set: (target, values, options) => call((rules) => rules.set(target, values, options)),
    unset: (target, options) => call((rules) => rules.unset(target, options)),
    list: () => call((rules) => rules.list()),
    history: () => call((rules) => rules.history()),
  }
}
