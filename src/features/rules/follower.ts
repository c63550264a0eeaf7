/**
 * The background work of a node that has opted in: it follows the stored rules, and keeps its report stored.
 */
import { isHoldfastError, UnavailableError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { untilAborted } from '../../core/runtime/lifecycle/until-aborted.ts'
import { settledWithin, sleep } from '../../core/runtime/sleep.ts'
import { applyRules } from './applied-rules.ts'
import { createReporter } from './reports.ts'
import { createRuleBook } from './rule-book.ts'
import { openStoredRules, rulesName } from './stored-rules.ts'
import type { DynamicRules } from './types.ts'

export interface Follower {
  readonly rules: DynamicRules
  /**
   * Resolves when the rules are applied.
   * @throws if the store fails or is silent, because the code's values may be what an operator has switched off.
   */
  start(): Promise<void>
  /** Call it after the signal has aborted. */
  close(): Promise<void>
}

/** The first read may have to create tables. */
const startWaitMs = 10_000
const closeWaitMs = 1_000
const retryMs = 1_000
const setupCodes: ReadonlySet<string> = new Set(['capability-missing', 'configuration'])

export function createFollower(node: HoldfastNode, signal: AbortSignal): Follower {
  const { timers, tasks } = node.runtime
  // An override that only processes remember could be neither listed nor unset.
  const stored = openStoredRules(node, () => {
    node.observer.event('rulesLost')
    reporter.renew()
  })
  const applied = applyRules(node, () => reporter.wake())
  const reporter = createReporter(node, applied.targets, signal)
  const adopt = (): void => applied.adopt(stored.current())
  const firstRead = trackOutage(node, {
    task: 'the dynamic rules',
    fields: { name: rulesName },
    failedEvent: 'configurationUnread',
    signal,
  })
  const read = (): Promise<void> => untilAborted(firstRead.track(stored.ready()), signal)
  const startReporter = openOnce(reporter.start)
  let isFollowing = false

  async function follow(): Promise<void> {
    while (!signal.aborted) {
      try {
        await read()
        break
      } catch {
        // `firstRead` has reported the failure.
        await sleep(timers, retryMs, { signal, background: true }).catch(() => {})
      }
    }
    void startReporter()
    for await (const rules of stored.watch({ signal })) applied.adopt(rules)
  }

  function startFollowing(): void {
    if (!isFollowing) tasks.spawn('dynamic rules', follow)
    isFollowing = true
  }

  async function start(): Promise<void> {
    if (signal.aborted) return
    let isApplied = false
    let failure: unknown = new UnavailableError(
      `the dynamic rules were not read within ${startWaitMs} ms`,
    )
    const first = read().then(
      () => {
        adopt()
        isApplied = true
        return startReporter()
      },
      (error: unknown) => {
        failure = error
      },
    )
    await settledWithin(timers, startWaitMs, first)
    // It follows after a failure too, because nobody repeats the start of rules that were defined on a running node.
    const isSetupError = isHoldfastError(failure) && setupCodes.has(failure.code)
    if (!isSetupError) startFollowing()
    if (!isApplied && !signal.aborted) throw failure
  }

  return {
    rules: createRuleBook(node, stored, { ...reporter, onChanged: adopt }),
    start: openOnce(start),
    async close() {
      applied.close()
      await stored.stop({ drainMs: 0 })
      // A report that cannot be deleted expires.
      const deleted = reporter.close().catch(() => {})
      await settledWithin(timers, closeWaitMs, deleted)
    },
  }
}
