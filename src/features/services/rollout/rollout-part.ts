/**
 * A rollout as a part of its node: its five methods, its kind of decision, and its snapshot and requests for the console.
 */

import { KeyReusedError, OutcomeUnknownError, outcomeOf } from '../../../core/errors/errors.ts'
import {
  requireObject,
  requireOptions,
  requireText,
  toStoredReason,
} from '../../../core/options/arguments.ts'
import { optionNames } from '../../../core/options/option-names.ts'
import { checkCallOptions, checkSignalOption } from '../../../core/options/signal-option.ts'
import type { BeginOptions, Durable, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import { completionWaiters } from '../../../core/primitives/decision/completion-waiters.ts'
import { withStoreRetries } from '../../../core/primitives/decision/conditional-write.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import {
  type DecisionKind,
  requireDueTimes,
} from '../../../core/primitives/decision/decision-runner.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { discovery, type Endpoints } from '../discovery/discovery.ts'
import { byRelease } from '../endpoint.ts'
import type { AnalysisRules } from './canary-analysis.ts'
import { controlRollout } from './rollout-controller.ts'
import {
  committed,
  initialState,
  type OperatorRequest,
  type RolloutState,
  stepsOf,
} from './rollout-state.ts'
import { endCanary, readSplit } from './traffic-split.ts'

const runNames = optionNames<BeginOptions & Waiting>({ id: true, signal: true })

export interface RolloutDefinition {
  readonly name: string
  readonly service: string
  readonly percents: readonly number[]
  readonly rules: AnalysisRules
}

export interface RolloutPart extends Part {
  readonly verbs: Durable<{ readonly release: string }, End>
  /** The release that has the users outside a canary, if a rollout has set one. */
  readPresent(): Promise<string | undefined>
  readState(id: string): Promise<RolloutState | undefined>
  /** @returns `false`: it is not under way. */
  request(id: string, request: OperatorRequest): Promise<boolean>
}

export function rolloutPart(node: HoldfastNode, definition: RolloutDefinition): RolloutPart {
  const { name, service, percents, rules } = definition
  const { runtime, observer } = node
  const prefix = `rollout/${name}/`
  const subject = `the rollout "${name}"`
  const calls = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, {
    drain: calls.drain,
    close() {
      withdrawSnapshot()
      waiters.close()
    },
  })
  const shared = decisionRunnerOf(node)
  const endpointsOf = (listedAs: string) =>
    (node.findPart('discovery', listedAs) ?? discovery(node, listedAs)) as Endpoints & Part
  const endpoints = endpointsOf(service)
  /** A deploy can change the option, as by a new `version`, while a rollout has the traffic split of the old name. */
  const serviceOf = (state: RolloutState | null): string => state?.service ?? service
  const waiters = completionWaiters({ runtime, read: readEnd, isLocal: () => false })

  const kind: DecisionKind<RolloutState, End> = {
    prefix,
    concurrency: 4,
    ttlMs: 5_000,
    accepts: (state) => !lifecycle.stopping.aborted && (state === null || state.format === 1),
    async work(ownership) {
      const records = await node.port('records')
      const runner = await shared.runner()
      const isLeaving = (): boolean => lifecycle.stopping.aborted || runner.isDraining
      const listedAs = serviceOf(ownership.state)
      const found = endpointsOf(listedAs)
      if (found !== endpoints) await found.start?.()
      const releases = (): readonly string[] => releasesOf(found)
      await controlRollout(
        { node, records, service: listedAs, rules, releases, isLeaving },
        ownership,
      )
    },
    left: ({ key }) => waiters.onFinished(key, undefined),
  }

  async function openStores() {
    if (lifecycle.signal.aborted) throw lifecycle.signal.reason
    const records = await node.port('records')
    requireDueTimes(records, 'rollouts')
    return { records, stored: decisions(runtime, records) }
  }

  function keyOf(id: string): string {
    requireText('id', id, 200)
    return prefix + id
  }

  /** An end is reported only when the traffic split agrees with it, also if no controller lives. */
  async function read(key: string) {
    const { records, stored } = await openStores()
    const found = await stored.find<RolloutState | null, End>(key)
    const isCommitted = found?.outcome?.status === 'committed'
    if (found?.status === 'resolved')
      await withStoreRetries(runtime, () =>
        endCanary(records, serviceOf(found.state), key, isCommitted),
      )
    return found && { state: found.state, end: isCommitted ? committed : found.outcome }
  }

  async function readEnd(key: string): Promise<End | undefined> {
    return (await read(key))?.end
  }

  async function runner() {
    await openStores()
    const instance = await shared.runner()
    instance.add(kind)
    return instance
  }

  function write<Result>(work: () => Promise<Result>): Promise<Result> {
    lifecycle.stopping.throwIfAborted()
    const limit = {
      subject: `a change of ${subject}`,
      signal: lifecycle.signal,
      outcome: 'unknown',
    } as const
    return calls.run(() => limitCall(runtime, limit, work))
  }

  async function cancel(id: string, givenReason: string): Promise<boolean> {
    const key = keyOf(id)
    const reason = toStoredReason(givenReason, 1_000)
    const { stored } = await openStores()
    await stored.decide(key, { status: 'rolled-back', reason }, { followUp: true })
    const end = await readEnd(key).catch((cause: unknown) => {
      throw new OutcomeUnknownError(
        `the rollout "${id}" has ended, but the traffic split may not be updated yet`,
        { cause },
      )
    })
    waiters.onFinished(key, end)
    return end?.status === 'rolled-back'
  }

  const verbs: RolloutPart['verbs'] = {
    async begin(input, options?: BeginOptions & Waiting) {
      requireObject(`input of the rollout "${name}"`, input)
      requireText('release', input.release, 200)
      requireOptions('options', options)
      checkCallOptions(node, `begin() or run() of ${subject}`, options, runNames)
      const { id = runtime.random.id('rollout'), signal } = options ?? {}
      requireText('id', id, 200)
      const state = {
        ...initialState(input.release, percents, runtime.random.id('rollout')),
        service,
      }
      const limit = {
        subject: `the start of the rollout "${id}"`,
        signal,
        outcome: 'unknown',
      } as const
      const begun = await limitCall(runtime, limit, () =>
        write(async () => (await runner()).open(kind, id, () => state)),
      ).catch((cause: unknown) => {
        throw signal?.aborted && outcomeOf(cause) === 'unknown'
          ? leftError(id, 'may have begun', cause)
          : cause
      })
      const first = begun.status === 'found' ? begun.decision.state?.release : undefined
      if (first === undefined || first === input.release) return { id }
      throw new KeyReusedError(
        `the id "${id}" names the rollout of ${first}, not of ${input.release}`,
      )
    },
    async run(input, options) {
      const { id } = await verbs.begin(input, options)
      return waiters.wait(keyOf(id), options?.signal).catch((cause: unknown) => {
        throw leftError(id, 'continues', cause)
      })
    },
    async wait(id, options) {
      requireOptions('options', options)
      checkSignalOption(node, `wait() of ${subject}`, options)
      return waiters.wait(keyOf(id), options?.signal)
    },
    async find(id) {
      const found = await read(keyOf(id))
      if (found === undefined) return undefined
      const { state, end } = found
      const view = { name, id, steps: state === null ? [] : stepsOf(state, end) }
      return end === undefined ? { ...view, status: 'running' } : { ...view, status: 'ended', end }
    },
    cancel: async (id, reason) => write(() => cancel(id, reason)),
  }

  const withdrawSnapshot = observer.snapshot(`rollouts/${name}`, async () => {
    const { records, stored } = await openStores()
    const { present, rollout: key } = (await readSplit(records, service)).split
    const found = key?.startsWith(prefix) ? await stored.find<RolloutState, End>(key) : undefined
    const last = found && {
      ...found.state,
      baseline: undefined,
      id: found.key.slice(prefix.length),
      end: found.outcome,
    }
    return { name, service, present, releases: releasesOf(endpoints), everyMs: rules.everyMs, last }
  })

  return {
    verbs,
    readPresent: async () => (await readSplit((await openStores()).records, service)).split.present,
    readState: async (id) => (await read(keyOf(id)))?.state ?? undefined,
    async request(id, body) {
      const request = { id: runtime.random.id('rollout'), body }
      return (await (await openStores()).stored.request(keyOf(id), request)) === 'stored'
    },
    role: 'worker',
    ...lifecycle.running,
    start: async () => (await runner()).start(),
  }
}

function leftError(id: string, state: string, cause: unknown): OutcomeUnknownError {
  return new OutcomeUnknownError(`stopped waiting for the rollout "${id}", which ${state}`, {
    cause,
    details: { id },
  })
}

function releasesOf(endpoints: Endpoints): readonly string[] {
  const groups = [...byRelease(endpoints.current().filter(({ weight }) => weight > 0))]
  return groups.sort(([, a], [, b]) => b.length - a.length).map(([release]) => release)
}
