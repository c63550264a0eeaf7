/**
 * The controller of a rollout, which owns its decision record. It keeps the traffic split in line with that record, reads the
 * measurements, and stores each transition before callers see it.
 *
 * There are two records. The decision has the rollout's state (`rollout-state.ts`), and the service's split tells callers what
 * share goes to the canary. The split also names the window, one for each step, in which callers store their samples. A poll that
 * finds another window than that of the current step publishes the split. Any other poll judges the samples.
 */
import type { End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { Ownership } from '../../../core/primitives/decision/types.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { readSamples } from './call-samples.ts'
import type { AnalysisRules } from './canary-analysis.ts'
import {
  committed,
  nextTransition,
  type OperatorRequest,
  type RolloutState,
  type Transition,
} from './rollout-state.ts'
import { endCanary, readSplit, type StoredSplit, writeSplit } from './traffic-split.ts'

export interface ControllerOptions {
  readonly node: HoldfastNode
  readonly records: RecordStore
  readonly service: string
  readonly rules: AnalysisRules
  /** The releases that take calls, the one with the most processes first. */
  releases(): readonly string[]
  /** Whether the rollout should be handed over to another process. */
  isLeaving(): boolean
}

/** How long a release must be the only one, in case the processes of another are only restarting. */
const aloneMsMax = 30_000
const reportAfterMs = 60_000
const reasons: Readonly<Record<string, string>> = {
  'no-process': 'no process of this release is registered',
  'no-baseline': 'no process of the current release is registered, so there is nothing to compare',
  'too-few-calls':
    'one of the releases has had fewer than callsMin calls, or its processes are not ready',
  inconclusive: 'the measurements neither pass nor fail the health rule',
}

/** Reports once for each step and reason, when a step has lasted a minute longer than it should. */
function createWaitReporter({ node, service, rules }: ControllerOptions) {
  const { clock } = node.runtime
  let current = { step: -1, sinceMs: 0, reported: new Set<string>() }
  return ({ step, release }: RolloutState, waiting: string): void => {
    if (step !== current.step) current = { step, sinceMs: clock.monotonicMs(), reported: new Set() }
    const reason = reasons[waiting]
    const isLate = clock.monotonicMs() - current.sinceMs > rules.everyMs + reportAfterMs
    if (reason === undefined || !isLate || current.reported.has(reason)) return
    current.reported.add(reason)
    node.observer.event('rolloutWaiting', { service, release, reason })
  }
}

/** Runs until the rollout has ended or is handed over. If it throws, the next owner continues. */
export async function controlRollout(
  options: ControllerOptions,
  ownership: Ownership<RolloutState, End>,
): Promise<void> {
  const { node, records, service, rules } = options
  const { clock, timers } = node.runtime
  const reportMs = Math.min(5_000, Math.max(50, Math.round(rules.everyMs / 10)))
  const pollMs = Math.min(1_000, reportMs)
  const changes = notifier(timers)
  ownership.heed(changes.notify)
  let polledMs = clock.monotonicMs()
  /** Since when this release has been the only one that the service has ever had. */
  let aloneSinceMs: number | undefined
  const reportWait = createWaitReporter(options)

  /** Writes the split of the current step. @returns the end of the rollout, if there is no other release to replace. */
  async function publish(
    { split, version }: StoredSplit,
    window: string,
  ): Promise<Transition | undefined> {
    const { state } = ownership
    const { release, percents, step } = state
    const listed = options.releases()
    // The release to compare with: the one chosen earlier, else that of the last split if it runs, else the largest
    // other one.
    const present =
      (split.rollout === ownership.key ? state.present : undefined) ??
      listed.find((name) => name === split.present) ??
      listed.find((name) => name !== release)
    if (present === release) return { state, end: committed }
    if (present === undefined) {
      // The first release of a service has nothing to be compared with, and serves all users already.
      const isFirst = split.present === undefined && listed.length > 0
      aloneSinceMs = isFirst ? (aloneSinceMs ?? polledMs) : undefined
      const isSettled = polledMs - (aloneSinceMs ?? polledMs) >= Math.min(rules.everyMs, aloneMsMax)
      if (isSettled) return { state, end: committed }
      reportWait(state, listed.length > 0 ? 'no-baseline' : 'no-process')
      return undefined
    }
    // This write proves that the rollout was ours and open after the split was read; `endCanary` relies on it.
    await ownership.save({ ...state, present })
    const percent = percents[step] ?? 0
    const next = { present, rollout: ownership.key, canary: { release, percent, window, reportMs } }
    if (await writeSplit(records, service, { split: next, version })) {
      node.observer.event('rolloutAdvanced', { service, release, percent })
    }
    return undefined
  }

  /** @returns how it ends, if it does. */
  async function poll(): Promise<Transition | undefined> {
    const { state, requests } = ownership
    const window = `${state.token}/${state.step}`
    const stored = await readSplit(records, service)
    const { canary, rollout } = stored.split
    const passedMs = clock.monotonicMs() - polledMs
    polledMs += passedMs
    if (canary !== undefined && rollout !== ownership.key) {
      const reason = `the rollout of ${canary.release} is under way`
      return { state, end: { status: 'rolled-back', reason } }
    }
    if (canary?.window !== window) return publish(stored, window)
    const transition = nextTransition(rules, state, {
      samples: await readSamples(records, window),
      passedMs,
      isListed: options.releases().includes(state.release),
      requests: requests.map(({ body }) => body as OperatorRequest),
    })
    if (transition.end !== undefined) return transition
    if (!transition.state.isHeld) reportWait(transition.state, transition.state.waiting)
    await ownership.save(
      transition.state,
      requests.map(({ id }) => id),
    )
    if (transition.state.step > state.step || ownership.requests.length > 0) changes.notify()
    return undefined
  }

  try {
    while (ownership.outcome === undefined) {
      if (options.isLeaving() || ownership.stopped)
        return await ownership.giveUp({ state: ownership.state, dueInMs: 0 })
      const { state, end } = (await poll()) ?? {}
      if (state !== undefined && end !== undefined) await ownership.resolve(end, state)
      else await changes.wait({ timeoutMs: pollMs })
    }
  } catch (error) {
    if (ownership.outcome === undefined) throw error
  }
  // It was cancelled from outside, which has made it due for a new owner.
  if (ownership.stopped === undefined) await conclude(options, ownership, ownership.outcome as End)
}

async function conclude(
  { node, records, service }: ControllerOptions,
  ownership: Ownership<RolloutState | null, End>,
  end: End,
): Promise<void> {
  await endCanary(records, service, ownership.key, end.status === 'committed')
  await ownership.settle(end, ownership.state)
  const fields = { service, release: ownership.state?.release }
  if (end.status === 'committed') node.observer.event('rolloutCommitted', fields)
  else node.observer.event('rolloutRolledBack', { ...fields, reason: end.reason })
}
