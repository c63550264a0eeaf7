/**
 * The controller of a rollout, which owns its decision record. It keeps the traffic split in line with that record, reads the
 * measurements, and stores each transition before callers see it.
 */
import type { End } from '../../ports/durable.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { Ownership } from '../../primitives/decision/types.ts'
import { notifier } from '../../runtime/notifier.ts'
import { readSamples } from './call-samples.ts'
import type { AnalysisRules } from './canary-analysis.ts'
import {
  committed,
  type Moved,
  move,
  type OperatorRequest,
  type RolloutState,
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
  'too-few-calls': 'one of the releases has had fewer than callsMin calls',
  inconclusive: 'the measurements neither pass nor fail the health rule',
}

/** Reports once for each step and reason, when a step has lasted a minute longer than it should. */
function waitReports({ node, service, rules }: ControllerOptions) {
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
  own: Ownership<RolloutState, End>,
): Promise<void> {
  const { node, records, service, rules } = options
  const { clock, timers } = node.runtime
  const reportMs = Math.min(5_000, Math.max(50, Math.round(rules.everyMs / 10)))
  const lookMs = Math.min(1_000, reportMs)
  const changes = notifier(timers)
  own.heed(changes.notify)
  let lookedMs = clock.monotonicMs()
  let aloneSinceMs: number | undefined
  const waits = waitReports(options)

  async function publish(
    { split, version }: StoredSplit,
    window: string,
  ): Promise<Moved | undefined> {
    const { state } = own
    const { release, percents, step } = state
    const listed = options.releases()
    const present =
      (split.rollout === own.key ? state.present : undefined) ??
      listed.find((one) => one === split.present) ??
      listed.find((one) => one !== release)
    if (present === release) return { state, end: committed }
    if (present === undefined) {
      // The first release of a service has nothing to be compared with, and serves all users already.
      const isFirst = split.present === undefined && listed.length > 0
      aloneSinceMs = isFirst ? (aloneSinceMs ?? lookedMs) : undefined
      const isSettled = lookedMs - (aloneSinceMs ?? lookedMs) >= Math.min(rules.everyMs, aloneMsMax)
      if (isSettled) return { state, end: committed }
      waits(state, listed.length > 0 ? 'no-baseline' : 'no-process')
      return undefined
    }
    // This write proves that the rollout was ours and open after the split was read; `endCanary` relies on it.
    await own.save({ ...state, present })
    const percent = percents[step] ?? 0
    const next = { present, rollout: own.key, canary: { release, percent, window, reportMs } }
    if (await writeSplit(records, service, { split: next, version })) {
      node.observer.event('rolloutAdvanced', { service, release, percent })
    }
    return undefined
  }

  /** @returns how it ends, if it does. */
  async function look(): Promise<Moved | undefined> {
    const { state, requests } = own
    const window = `${state.token}/${state.step}`
    const stored = await readSplit(records, service)
    const { canary, rollout } = stored.split
    const passedMs = clock.monotonicMs() - lookedMs
    lookedMs += passedMs
    if (canary !== undefined && rollout !== own.key) {
      const reason = `the rollout of ${canary.release} is under way`
      return { state, end: { status: 'rolled-back', reason } }
    }
    if (canary?.window !== window) return publish(stored, window)
    const moved = move(rules, state, {
      samples: await readSamples(records, window),
      passedMs,
      isListed: options.releases().includes(state.release),
      requests: requests.map(({ body }) => body as OperatorRequest),
    })
    if (moved.end !== undefined) return moved
    if (!moved.state.isHeld) waits(moved.state, moved.state.waiting)
    await own.save(
      moved.state,
      requests.map(({ id }) => id),
    )
    if (moved.state.step > state.step || own.requests.length > 0) changes.notify()
    return undefined
  }

  try {
    while (own.outcome === undefined) {
      if (options.isLeaving() || own.stopped)
        return await own.giveUp({ state: own.state, dueInMs: 0 })
      const { state, end } = (await look()) ?? {}
      if (state !== undefined && end !== undefined) await own.resolve(end, state)
      else await changes.wait({ timeoutMs: lookMs })
    }
  } catch (error) {
    if (own.outcome === undefined) throw error
  }
  // It was cancelled from outside, which has made it due for a new owner.
  if (own.stopped === undefined) await conclude(options, own, own.outcome as End)
}

async function conclude(
  { node, records, service }: ControllerOptions,
  own: Ownership<RolloutState | null, End>,
  end: End,
): Promise<void> {
  await endCanary(records, service, own.key, end.status === 'committed')
  await own.settle(end, own.state)
  const fields = { service, release: own.state?.release }
  if (end.status === 'committed') node.observer.event('rolloutCommitted', fields)
  else node.observer.event('rolloutRolledBack', { ...fields, reason: end.reason })
}
