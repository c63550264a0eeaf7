/**
 * The transaction coordinator of a node. It runs TCC, two-phase and three-phase commits on the decision runner, which finds
 * due transactions and gives each one owner.
 */

import { ClosedError, KeyReusedError } from '../../../core/errors/errors.ts'
import { childSpanOptions } from '../../../core/observability/tracing/propagation.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  type CompletionWaiters,
  completionWaiters,
} from '../../../core/primitives/decision/completion-waiters.ts'
import type {
  DecisionKind,
  DecisionRunner,
} from '../../../core/primitives/decision/decision-runner.ts'
import type { Decisions } from '../../../core/primitives/decision/types.ts'
import { createDeadline } from '../../../core/runtime/lifecycle/deadlines.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { isSameEmbedded } from '../../../core/values/json/embedded.ts'
import { checkInput, type InputCheck } from '../steps/checked-input.ts'
import { discardedError, isDiscarded } from '../steps/listing.ts'
import { randomGid } from '../steps/step-ids.ts'
import { indexTags, keepIndexed } from '../steps/tag-index.ts'
import { adoptedPlan, withTargetHashes } from './adoption.ts'
import { blockOnChangedDefinition, coordinate } from './phases/coordinate.ts'
import { newXid } from './phases/decide.ts'
import {
  type CommitPlan,
  type OrphanedBranch,
  type RecoveryHost,
  ttlMsDefault,
} from './protocol.ts'
import { Round } from './round.ts'
import {
  type CommitDecision,
  type CommitState,
  commitKey,
  commitListing,
  commitPrefix,
  hasEnded,
  isDeclared,
  type StoredCommit,
  withRegistrations,
} from './state.ts'
import { initialBranches } from './step-branches.ts'

/** The maximum length of each list in the snapshot. */
const shownMax = 50

/** As it is stored: each waiter decodes its own copy of the results. */
export interface SettledCommit {
  readonly state: CommitState | null
  readonly outcome: CommitDecision | undefined
}

const ifSettled = ({ state, outcome }: SettledCommit): SettledCommit | undefined =>
  outcome && hasEnded(state) ? { state, outcome } : undefined

const ifDecided = ({
  state,
  outcome,
  requests,
}: StoredCommit | Round['ownership']): SettledCommit | undefined =>
  outcome && { state: state && withRegistrations(state, requests), outcome }

export class Coordinator {
  readonly waiters: CompletionWaiters<SettledCommit>
  readonly decisionWaiters: CompletionWaiters<SettledCommit>
  readonly #node: HoldfastNode
  readonly #lateWork = new Set<Promise<void>>()
  readonly #runner: DecisionRunner
  readonly #log: Decisions
  /** By name, the highest version first. */
  readonly #plans = new Map<string, readonly CommitPlan[]>()
  readonly #rounds = new Set<Round>()
  readonly #orphans = new Map<CommitPlan, readonly OrphanedBranch[]>()
  /** The keys of transactions of unknown definitions that have a branch prepared in a database of this process. */
  readonly #reachable = new Set<string>()
  /** The keys of transactions for which this process has found that it lacks a database or service. */
  readonly #blocked = new Set<string>()
  readonly #removeSnapshot: () => void
  #unclaimable: Record<string, number> = {}

  constructor(node: HoldfastNode, runner: DecisionRunner, log: Decisions) {
    this.#node = node
    this.#runner = runner
    this.#log = log
    this.waiters = completionWaiters({
      onPolling: runner.seekAwaited,
      runtime: node.runtime,
      isLocal: (key) => runner.owned(key) !== undefined,
      async read(key) {
        const decision = await log.find<CommitState | null, CommitDecision>(key)
        return decision && ifSettled({ state: decision.state, outcome: decision.outcome })
      },
    })
    this.decisionWaiters = completionWaiters({
      onPolling: runner.seekAwaited,
      runtime: node.runtime,
      isLocal: (key) => runner.owned(key) !== undefined && !runner.owned(key)?.outcome,
      async read(key) {
        const decision = runner.owned(key) ?? (await log.find(key))
        return decision && ifDecided(decision as StoredCommit)
      },
    })
    runner.hearOfForeign(commitPrefix, (due) =>
      this.#reportUnclaimable(due.map(({ state }) => state as CommitState)),
    )
    this.#removeSnapshot = node.observer.snapshot('commits', () => this.#snapshot())
  }

  register(plan: CommitPlan): void {
    const { name } = plan
    if (!this.#runner.isDraining) this.#runner.start()
    this.#blocked.clear()
    const isOther = ({ options }: CommitPlan): boolean => options.version !== plan.options.version
    const versions = [...(this.#plans.get(name) ?? []).filter(isOther), plan]
    this.#plans.set(
      name,
      versions.sort((a, b) => b.options.version - a.options.version),
    )
    this.#runner.add(this.#decisionKind(this.newest(name)))
    if (plan.protocol.recover === undefined) return
    const task = `recovery of ${plan.protocolName} "${name}"`
    const outage = trackOutage(this.#node, {
      task,
      fields: { name },
      failedEvent: 'branchRecoveryFailed',
    })
    this.#scheduleRecovery(plan, outage, 0)
  }

  detachSecondPhases(name: string): void {
    this.#runner.detachFollowUps(commitKey(name, ''))
  }

  newest(name: string): CommitPlan {
    return this.#plans.get(name)?.[0] as CommitPlan
  }

  /** A repeat joins its transaction even if a rule of the schema, such as "in the future", no longer holds. */
  async validateInput(
    plan: CommitPlan,
    id: string,
    input: unknown,
  ): Promise<InputCheck['checked']> {
    const { protocolName, name, options, inputValues } = plan
    if (options.input === undefined) return undefined
    try {
      const subject = `input of ${protocolName} "${name}"`
      return (await checkInput(options.input, inputValues.decode(input), subject)).checked
    } catch (error) {
      const decision = await this.#log.find<CommitState | null, CommitDecision>(commitKey(name, id))
      if (decision?.state && isSameEmbedded(decision.state.input, input)) return undefined
      throw error
    }
  }

  /**
   * @param input in its stored JSON form.
   * @throws {KeyReusedError}
   */
  async begin(
    plan: CommitPlan,
    id: string,
    { input, checked, tags }: Pick<CommitState, 'input' | 'checked' | 'tags'>,
    isAwaited: boolean,
  ): Promise<void> {
    const { runtime, observer } = this.#node
    const {
      protocolName,
      name,
      options: { version },
    } = plan
    const steps = await initialBranches(plan, { input, checked })
    if (tags) await indexTags(await this.#indexContext(), commitKey(name, id), tags)
    const span = { kind: 'producer', attributes: { name, id, version } } as const
    const opened = await observer.span(`begin ${name}`, span, ({ traceparent, tracestate }) =>
      this.#runner.open(
        this.#decisionKind(plan),
        id,
        (isOwned) =>
          withTargetHashes(plan, {
            format: 2,
            secret: plan.joins && runtime.random.id('commit-secret'),
            gid: randomGid(runtime),
            way: protocolName,
            name,
            version,
            tags,
            input,
            checked,
            traceparent,
            tracestate,
            startedAtMs: runtime.clock.wallMs(),
            steps,
            xid: isOwned ? newXid(runtime, 1) : undefined,
          }),
        0,
        isAwaited,
      ),
    )
    if (opened.status !== 'found') return
    if (isDiscarded(opened.decision)) throw discardedError(`${protocolName} "${name}"`, id)
    const before = opened.decision.state
    if (before === null || isSameEmbedded(before.input, input)) return
    throw new KeyReusedError(
      `${protocolName} "${name}" with id "${id}" was already started with different input`,
      {
        details: { name, id },
      },
    )
  }

  async close(drainMs: number): Promise<void> {
    const drained = this.#runner.drain().then(() => Promise.all(this.#lateWork))
    await settledWithin(this.#node.runtime.timers, drainMs, drained)
    this.waiters.close()
    this.decisionWaiters.close()
    this.#removeSnapshot()
    await this.#runner.close(new ClosedError('the node was stopped'))
  }

  #decisionKind({
    name,
    options,
    protocol,
    protocolName,
    steps,
  }: CommitPlan): DecisionKind<CommitState, CommitDecision> {
    return {
      prefix: commitKey(name, ''),
      concurrency: options.concurrency ?? 16,
      ttlMs: options.ttlMs ?? ttlMsDefault,
      retainMs: protocol.retainMs,
      groupsCommits: protocolName === 'TCC' && steps.some(({ remote }) => remote),
      opensWhileDraining: true,
      waiters: [this.waiters, this.decisionWaiters],
      listingOf: commitListing,
      isRecovery: ({ xid }) => xid !== undefined,
      accepts: (state, { epoch, requests }, key) => {
        const plan = this.#findPlan(state)
        if (plan !== undefined && matchesPlan(plan, state)) return true
        const isUntried = this.#plans.has(name) && !this.#blocked.has(key)
        if ((isUntried || this.#reachable.has(key)) && this.#adoptedPlan(state)) return true
        if (!plan && !this.#adoptedPlan(state)) return false
        // One that this process cannot finish is taken once to record that, and again to end it by force.
        return (this.#plans.has(name) && state.blocked?.epoch !== epoch) || isForced(requests)
      },
      work: (ownership, isNew) => this.#work(ownership, isNew),
      left: (ownership) => this.#onFinished(ownership),
    }
  }

  #findPlan(state: CommitState | null): CommitPlan | undefined {
    if (state?.format !== 1 && state?.format !== 2) return undefined
    return this.#plans.get(state.name)?.find(({ options }) => options.version === state.version)
  }

  #adoptedPlan(state: CommitState | null): CommitPlan | undefined {
    return state ? adoptedPlan(state, [...this.#plans.values()].flat()) : undefined
  }

  async #work(ownership: Round['ownership'], isNew: boolean): Promise<void> {
    const { name, version } = ownership.state
    const defined = this.#findPlan(ownership.state)
    const matches = defined !== undefined && matchesPlan(defined, ownership.state)
    const adopted = matches ? undefined : this.#adoptedPlan(ownership.state)
    const plan = (adopted ?? defined) as CommitPlan
    this.#reachable.delete(ownership.key)
    if (!isNew && matches) requireReadableValues(plan, ownership.state)
    const round = new Round(this.#node, plan, ownership, this.#runner)
    const span = childSpanOptions(ownership.state, 'consumer', { name, id: round.id, version })
    round.onLateWork = (work) => {
      this.#lateWork.add(work)
      void work.finally(() => this.#lateWork.delete(work))
    }
    round.onDecided = () => {
      this.decisionWaiters.onFinished(ownership.key, ifDecided(ownership))
      return this.#runner.beginFollowUp(ownership.key) ? 'continue' : 'no-slot'
    }
    this.#rounds.add(round)
    try {
      await this.#node.observer.span(`run ${name}`, span, () =>
        matches || (adopted && !isForced(ownership.requests))
          ? coordinate(round, plan.protocol, isNew)
          : blockOnChangedDefinition(round, plan.protocol),
      )
    } finally {
      this.#rounds.delete(round)
      if (adopted && round.state.blocked) this.#blocked.add(ownership.key)
      else this.#blocked.delete(ownership.key)
    }
    if (round.state.tags) await keepIndexed(await this.#indexContext(), ownership.key, round.state)
  }

  async #indexContext() {
    const { runtime, observer } = this.#node
    return { runtime, observer, records: await this.#node.port('records') }
  }

  #onFinished(ownership: Round['ownership']): void {
    this.waiters.onFinished(ownership.key, ifSettled(ownership))
    this.decisionWaiters.onFinished(ownership.key, ifDecided(ownership))
  }

  #snapshot(): object {
    return {
      running: [...this.#rounds]
        .slice(0, shownMax)
        .map(({ id, state: { name, version, steps } }) => ({
          name,
          id,
          version,
          steps: steps.filter(isDeclared).map(({ name, status }) => ({ name, status })),
        })),
      unclaimable: this.#unclaimable,
      orphans: [...this.#orphans.values()].flat().slice(0, shownMax),
    }
  }

  #reportUnclaimable(states: readonly CommitState[]): void {
    const counts: Record<string, number> = {}
    for (const { name, version } of states) {
      const definition = `${name}@${version}`
      counts[definition] = (counts[definition] ?? 0) + 1
    }
    for (const [definition, waiting] of Object.entries(counts)) {
      if (definition in this.#unclaimable) continue
      this.#node.observer.event('transactionUnclaimable', { definition, waiting })
    }
    this.#unclaimable = counts
  }

  #recoveryHost(plan: CommitPlan): RecoveryHost {
    return {
      log: this.#log,
      report: (orphans) => void this.#orphans.set(plan, orphans),
      adopt: (key, { name, blocked }) => {
        const isDefined = this.#plans.has(name)
        if (blocked || !isDefined) this.#reachable.add(key)
        if (!isDefined) this.#runner.add(this.#decisionKind({ ...plan, name }))
      },
    }
  }

  /** On the runner's timer, and not as a due record: a three-phase commit must end while the log is unreachable. */
  #scheduleRecovery(plan: CommitPlan, outage: Outage, delayMs: number): void {
    const { runtime } = this.#node
    const { deadlines, isDraining } = this.#runner
    const due = createDeadline(runtime.clock.monotonicMs() + delayMs, () => {
      deadlines.remove(due)
      if (!this.#plans.get(plan.name)?.includes(plan)) return
      runtime.tasks.spawn('commit-recovery', async () => {
        const scan = plan.protocol.recover?.(this.#recoveryHost(plan)) ?? Promise.resolve()
        await outage.watch(scan).then(outage.recovered, (error: unknown) => {
          if (!this.#runner.isDraining) outage.failed(error)
        })
        this.#scheduleRecovery(plan, outage, plan.options.ttlMs ?? ttlMsDefault)
      })
    })
    if (!isDraining) deadlines.add(due)
  }
}

const isForced = (requests: Round['ownership']['requests']): boolean =>
  requests.some(({ body }) => Object(body).kind === 'force')

/** If this throws, no attempt is used: the lease expires, and a process with the codec takes over. */
function requireReadableValues(plan: CommitPlan, state: CommitState): void {
  // Prepared branches hold locks, and ending them needs no values.
  if (plan.protocol.recover !== undefined && state.xid !== undefined) return
  plan.inputValues.requireReadable(state.input)
  for (const [index, { result }] of state.steps.entries())
    plan.steps[index]?.values.requireReadable(result)
}

/** A definition that was changed without a new version must not run on the old one's state. */
function matchesPlan(plan: CommitPlan, state: CommitState): boolean {
  const defined = plan.steps.map(({ name, items, remote }) => [name, !items, !remote])
  const stored = state.steps
    .filter(isDeclared)
    .map(({ name, isList, address }) => [name, !isList, address === undefined])
  return plan.protocolName === state.way && defined.join() === stored.join()
}
