/**
 * The transaction coordinator of a node: it gives TCC, two-phase and three-phase commits to the runner of decisions,
 * which finds what is due and keeps one owner for each.
 */

import { ClosedError, KeyReusedError } from '../../errors.ts'
import { causedBy } from '../../observability/tracing/propagation.ts'
import type { End } from '../../ports/durable.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import {
  type CompletionWaiters,
  completionWaiters,
} from '../../primitives/decision/completion-waiters.ts'
import type { Decisions } from '../../primitives/decision/decision-contract.ts'
import type { DecisionKind, DecisionRunner } from '../../primitives/decision/decision-runner.ts'
import { deadlineOf } from '../../runtime/lifecycle/deadlines.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { isSameInput } from '../saga/inputs.ts'
import { coordinate, newXid } from './phases.ts'
import { type CommitPlan, ttlMsDefault } from './protocol.ts'
import { Round } from './round.ts'
import {
  type CommitState,
  commitKey,
  commitPrefix,
  endOf,
  idOf,
  snapshotOf,
  type Verdict,
} from './state.ts'

/** Of each list in the snapshot. */
const shownMax = 50

export class Coordinator {
  readonly waiters: CompletionWaiters<End<unknown>>
  readonly #node: HoldfastNode
  readonly #runner: DecisionRunner
  readonly #log: Decisions
  /** By name, the highest version first. */
  readonly #plans = new Map<string, readonly CommitPlan[]>()
  readonly #rounds = new Set<Round>()
  /** As they were left here. Those that ended do not push out those that wait. */
  readonly #ended = new Map<string, Round['own']>()
  readonly #waiting = new Map<string, Round['own']>()
  readonly #withdraw: () => void
  #unclaimable: Record<string, number> = {}

  constructor(node: HoldfastNode, runner: DecisionRunner, log: Decisions) {
    this.#node = node
    this.#runner = runner
    this.#log = log
    this.waiters = completionWaiters({
      runtime: node.runtime,
      isHere: (key) => runner.owned(key) !== undefined,
      async read(key) {
        const found = await log.find<CommitState | null, Verdict>(key)
        return found && endOf(found.state, found.outcome)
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
    if (plan.protocol.recover !== undefined) this.#recoverLater(plan, 0)
  }

  newest(name: string): CommitPlan {
    return this.#plans.get(name)?.[0] as CommitPlan
  }

  /** @param input as it comes back from JSON. @throws {KeyReusedError} */
  async begin(plan: CommitPlan, id: string, input: unknown): Promise<void> {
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
          ...{ way, name, version, input, traceparent, tracestate },
          startedAtMs: runtime.clock.wallMs(),
          steps: plan.steps.map((step) => ({ name: step.name, status: 'waiting', attempts: 0 })),
          xid: isOwned ? newXid(runtime, 1) : undefined,
        }),
      ),
    )
    const before = opened.status === 'found' ? opened.decision.state : null
    if (before === null || isSameInput(before.input, input)) return
    throw new KeyReusedError(`${way} "${name}" with id "${id}" was begun with other input`, {
      details: { name, id },
    })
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
      accepts: (state) => this.#planOf(state) !== undefined,
      work: (own, isNew) => this.#work(own, isNew),
      left: (own) => this.#left(own),
    }
  }

  /** A definition that was changed without a new version must not run on the old one's state. */
  #planOf(state: CommitState | null): CommitPlan | undefined {
    if (state?.format !== 1) return undefined
    const names = ({ steps }: CommitPlan | CommitState): string =>
      steps.map(({ name }) => name).join()
    const plan = this.#plans
      .get(state.name)
      ?.find(({ options }) => options.version === state.version)
    return plan?.way === state.way && names(plan) === names(state) ? plan : undefined
  }

  async #work(own: Round['own'], isNew: boolean): Promise<void> {
    const { name, version } = own.state
    const round = new Round(
      this.#node,
      this.#planOf(own.state) as CommitPlan,
      own,
      this.#runner.deadlines,
    )
    const span = causedBy(own.state, 'consumer', { name, id: round.id, version })
    this.#rounds.add(round)
    try {
      await this.#node.observer.span(`run ${name}`, span, () => coordinate(round, isNew))
    } finally {
      this.#rounds.delete(round)
    }
  }

  #left(own: Round['own']): void {
    const end = endOf(own.state, own.outcome)
    this.waiters.left(own.key, end)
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
    return {
      running: [...this.#rounds].slice(0, shownMax).map(({ own, state }) => shown(own, state)),
      recent: [...this.#ended.values(), ...this.#waiting.values()]
        .map((own) => shown(own))
        .reverse(),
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
  #recoverLater(plan: CommitPlan, delayMs: number): void {
    const { runtime, observer } = this.#node
    const { deadlines, isDraining } = this.#runner
    const due = deadlineOf(runtime.clock.monotonicMs() + delayMs, () => {
      deadlines.remove(due)
      runtime.tasks.spawn('commit-recovery', async () => {
        await plan.protocol.recover?.(this.#log).catch((error: unknown) => {
          if (this.#runner.isDraining) return
          observer.event('branchRecoveryFailed', {
            name: plan.name,
            error: String(error).slice(0, 500),
          })
        })
        this.#recoverLater(plan, plan.options.ttlMs ?? ttlMsDefault)
      })
    })
    if (!isDraining) deadlines.add(due)
  }
}
