/**
 * The transaction coordinator of a node. It runs TCC, two-phase and three-phase commits on the decision runner, which finds
 * due transactions and gives each one owner.
 */

import { ClosedError, KeyReusedError } from '../../errors.ts'
import { childSpanOptions } from '../../observability/tracing/propagation.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import {
  type CompletionWaiters,
  completionWaiters,
} from '../../primitives/decision/completion-waiters.ts'
import type { DecisionKind, DecisionRunner } from '../../primitives/decision/decision-runner.ts'
import { type ParkedWatch, parkedWatch } from '../../primitives/decision/parked-watch.ts'
import type { Decisions } from '../../primitives/decision/types.ts'
import { createDeadline } from '../../runtime/lifecycle/deadlines.ts'
import { type Outage, trackOutage } from '../../runtime/lifecycle/outage.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { isSameInput } from '../saga/inputs.ts'
import { checkInput, type InputCheck } from '../steps/checked-input.ts'
import { block, coordinate, newXid } from './phases.ts'
import { type CommitPlan, ttlMsDefault } from './protocol.ts'
import { Round } from './round.ts'
import {
  type CommitState,
  commitKey,
  commitListing,
  commitPrefix,
  endOf,
  idOf,
  snapshotOf,
  type Verdict,
} from './state.ts'

/** The maximum length of each list in the snapshot. */
const shownMax = 50

/** As it is stored: each waiter decodes its own copy of the results. */
export interface Settled {
  readonly state: CommitState | null
  readonly outcome: Verdict | undefined
}

const settledOf = ({ state, outcome }: Settled): Settled | undefined =>
  endOf(state, outcome) && { state, outcome }

export class Coordinator {
  readonly waiters: CompletionWaiters<Settled>
  readonly #node: HoldfastNode
  readonly #runner: DecisionRunner
  readonly #log: Decisions
  /** By name, the highest version first. */
  readonly #plans = new Map<string, readonly CommitPlan[]>()
  readonly #rounds = new Set<Round>()
  /** The last local state of recent transactions. There are two maps, so that ended ones do not evict waiting ones. */
  readonly #ended = new Map<string, Round['own']>()
  readonly #waiting = new Map<string, Round['own']>()
  readonly #parked: ParkedWatch<CommitState | null, Verdict>
  readonly #withdraw: () => void
  #unclaimable: Record<string, number> = {}

  constructor(node: HoldfastNode, runner: DecisionRunner, log: Decisions) {
    this.#node = node
    this.#runner = runner
    this.#log = log
    this.#parked = parkedWatch<CommitState | null, Verdict>(
      log,
      commitPrefix,
      ({ state }) => state?.parked !== undefined && state.endedAtMs === undefined,
    )
    this.waiters = completionWaiters({
      runtime: node.runtime,
      isLocal: (key) => runner.owned(key) !== undefined,
      async read(key) {
        const found = await log.find<CommitState | null, Verdict>(key)
        return found && settledOf({ state: found.state, outcome: found.outcome })
      },
    })
    runner.hearOfForeign(commitPrefix, (due) =>
      this.#passedOver(due.map(({ state }) => state as CommitState)),
    )
    this.#withdraw = node.observer.snapshot('commits', () => this.#snapshot())
  }

  register(plan: CommitPlan): void {
    const { name } = plan
    this.#runner.start()
    const versions = [...(this.#plans.get(name) ?? []), plan]
    this.#plans.set(
      name,
      versions.sort((one, other) => other.options.version - one.options.version),
    )
    this.#runner.add(this.#kindOf(this.newest(name)))
    if (plan.protocol.recover === undefined) return
    const task = `recovery of ${plan.way} "${name}"`
    const failing = trackOutage(this.#node, {
      task,
      fields: { name },
      failedEvent: 'branchRecoveryFailed',
    })
    this.#recoverLater(plan, failing, 0)
  }

  newest(name: string): CommitPlan {
    return this.#plans.get(name)?.[0] as CommitPlan
  }

  /** A repeat joins its transaction even if a rule of the schema, such as "in the future", no longer holds. */
  async validated(plan: CommitPlan, id: string, input: unknown): Promise<InputCheck['checked']> {
    const { way, name, options, inputValues } = plan
    if (options.input === undefined) return undefined
    try {
      const subject = `input of ${way} "${name}"`
      return (await checkInput(options.input, inputValues.decode(input), subject)).checked
    } catch (error) {
      const found = await this.#log.find<CommitState | null, Verdict>(commitKey(name, id))
      if (found?.state && isSameInput(found.state.input, input)) return undefined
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
    { input, checked }: Pick<CommitState, 'input' | 'checked'>,
  ): Promise<void> {
    const { runtime, observer } = this.#node
    const {
      way,
      name,
      options: { version },
    } = plan
    const span = { kind: 'producer', attributes: { name, id, version } } as const
    const opened = await observer.span(`begin ${name}`, span, ({ traceparent, tracestate }) =>
      this.#runner.open(
        this.#kindOf(plan),
        id,
        (isOwned): CommitState => ({
          format: 1,
          ...{ way, name, version, input, checked, traceparent, tracestate },
          startedAtMs: runtime.clock.wallMs(),
          steps: plan.steps.map((step) => ({ name: step.name, status: 'waiting', attempts: 0 })),
          xid: isOwned ? newXid(runtime, 1) : undefined,
        }),
      ),
    )
    const before = opened.status === 'found' ? opened.decision.state : null
    if (before === null || isSameInput(before.input, input)) return
    throw new KeyReusedError(
      `${way} "${name}" with id "${id}" was already started with different input`,
      {
        details: { name, id },
      },
    )
  }

  async close(drainMs: number): Promise<void> {
    await settledWithin(this.#node.runtime.timers, drainMs, this.#runner.drain())
    this.waiters.close()
    this.#withdraw()
    await this.#runner.close(new ClosedError('the node was stopped'))
  }

  #kindOf({ name, options, protocol }: CommitPlan): DecisionKind<CommitState, Verdict> {
    return {
      prefix: commitKey(name, ''),
      concurrency: options.concurrency ?? 16,
      ttlMs: options.ttlMs ?? ttlMsDefault,
      retainMs: protocol.retainMs,
      listingOf: commitListing,
      accepts: (state, { epoch, requests }) => {
        const plan = this.#planOf(state)
        if (plan === undefined) return false
        // One whose definition has changed is taken once to record that, and again to end it by force.
        const isForced = requests.some(({ body }) => Object(body).kind === 'force')
        return fits(plan, state) || state.blocked?.epoch !== epoch || isForced
      },
      work: (own, isNew) => this.#work(own, isNew),
      left: (own) => this.#left(own),
    }
  }

  #planOf(state: CommitState | null): CommitPlan | undefined {
    if (state?.format !== 1) return undefined
    return this.#plans.get(state.name)?.find(({ options }) => options.version === state.version)
  }

  async #work(own: Round['own'], isNew: boolean): Promise<void> {
    const { name, version } = own.state
    const plan = this.#planOf(own.state) as CommitPlan
    if (!isNew && fits(plan, own.state)) requireCodecOf(plan, own.state)
    const round = new Round(this.#node, plan, own, this.#runner.deadlines)
    const span = childSpanOptions(own.state, 'consumer', { name, id: round.id, version })
    this.#rounds.add(round)
    try {
      await this.#node.observer.span(`run ${name}`, span, () =>
        fits(plan, own.state) ? coordinate(round, plan.protocol, isNew) : block(round),
      )
    } finally {
      this.#rounds.delete(round)
    }
  }

  #left(own: Round['own']): void {
    const end = settledOf(own)
    this.waiters.onFinished(own.key, end)
    this.#waiting.delete(own.key)
    const list = end === undefined ? this.#waiting : this.#ended
    list.set(own.key, own)
    if (list.size > shownMax) list.delete(list.keys().next().value as string)
  }

  async #snapshot(): Promise<object> {
    // Another process may have taken them up since. A log that does not answer must not hold up the snapshot.
    const checks = [...this.#waiting].map(async ([key, own]) => {
      const found = await this.#log.find(key)
      if (found?.epoch !== own.epoch && this.#waiting.get(key) === own) this.#waiting.delete(key)
    })
    await settledWithin(this.#node.runtime.timers, 100, Promise.allSettled(checks))
    const shown = (own: Round['own'], state = own.state) =>
      snapshotOf(idOf(own.key), own.epoch, state, own.outcome)
    const here = [...this.#ended.values(), ...this.#waiting.values()]
    const others = this.#parked
      .snapshot()
      .filter(({ key }) => !this.#ended.has(key) && !this.#waiting.has(key))
      .map(({ key, epoch, state, outcome }) =>
        snapshotOf(idOf(key), epoch, state as CommitState, outcome),
      )
    return {
      running: [...this.#rounds].slice(0, shownMax).map(({ own, state }) => shown(own, state)),
      recent: [...here.map((own) => shown(own)).reverse(), ...others],
      unclaimable: this.#unclaimable,
    }
  }

  #passedOver(states: readonly CommitState[]): void {
    const counted: Record<string, number> = {}
    for (const { name, version } of states) {
      const definition = `${name}@${version}`
      counted[definition] = (counted[definition] ?? 0) + 1
    }
    for (const [definition, waiting] of Object.entries(counted)) {
      if (definition in this.#unclaimable) continue
      this.#node.observer.event('transactionUnclaimable', { definition, waiting })
    }
    this.#unclaimable = counted
  }

  /** On the runner's timer, and not as a due record: a three-phase commit must end while the log is out of reach. */
  #recoverLater(plan: CommitPlan, failing: Outage, delayMs: number): void {
    const { runtime } = this.#node
    const { deadlines, isDraining } = this.#runner
    const due = createDeadline(runtime.clock.monotonicMs() + delayMs, () => {
      deadlines.remove(due)
      runtime.tasks.spawn('commit-recovery', async () => {
        const scan = plan.protocol.recover?.(this.#log) ?? Promise.resolve()
        await failing.watch(scan).then(failing.recovered, (error: unknown) => {
          if (!this.#runner.isDraining) failing.failed(error)
        })
        this.#recoverLater(plan, failing, plan.options.ttlMs ?? ttlMsDefault)
      })
    })
    if (!isDraining) deadlines.add(due)
  }
}

/** If this throws, no attempt is used: the lease expires, and a process with the codec takes over. */
function requireCodecOf(plan: CommitPlan, state: CommitState): void {
  // Prepared branches hold locks, and ending them needs no values.
  if (plan.protocol.recover !== undefined && state.xid !== undefined) return
  plan.inputValues.requireReadable(state.input)
  for (const [index, { result }] of state.steps.entries())
    plan.steps[index]?.values.requireReadable(result)
}

/** A definition that was changed without a new version must not run on the old one's state. */
function fits(plan: CommitPlan, state: CommitState): boolean {
  const names = ({ steps }: CommitPlan | CommitState): string =>
    steps.map(({ name }) => name).join()
  return plan.way === state.way && names(plan) === names(state)
}
