/**
 * What the saga engine and the coordinator do alike. A host runs one family of transactions on the node's decision runner,
 * which finds due transactions and gives each one owner. It keeps the registered versions, and lets callers wait. Its
 * subclass has the state machine and the stored format.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import {
  type CompletionWaiters,
  completionWaiters,
} from '../../../core/primitives/decision/completion-waiters.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import type {
  DecisionKind,
  DecisionRunner,
  DecisionRunnerOptions,
} from '../../../core/primitives/decision/decision-runner.ts'
import type {
  Decisions,
  Ownership,
  StoredRequest,
} from '../../../core/primitives/decision/types.ts'
import type { UnclaimableListener } from '../../../core/primitives/decision/unclaimable.ts'
import { resumeParked } from './parking.ts'
import { type Versioned, Versions } from './versions.ts'

export const ttlMsDefault = 10_000
const concurrencyDefault = 16
const unclaimableDefinitionsMax = 100

/** A stored decision or a live ownership. It has no state if it was cancelled before it began. */
export interface TransactionRecord<State, Outcome> {
  readonly state: State | null
  readonly outcome?: Outcome | undefined
  readonly requests: readonly StoredRequest[]
}

/** `Result` is what waiters get. It keeps the stored form, so that each caller decodes its own copy. */
export interface TransactionFamily<State, Outcome, Result> {
  /** The key of a transaction is this prefix and `name/id`. */
  readonly prefix: string
  /** The name of its section in the node's snapshot. */
  readonly section: string
  /** `undefined` until the transaction has ended. */
  endOf(record: TransactionRecord<State, Outcome>): Result | undefined
  /** `undefined` until it can end in only one way. */
  decisionOf(record: TransactionRecord<State, Outcome>): Result | undefined
  /** Called when due transactions begin to wait for a `name@version` that this process cannot run. */
  reportUnclaimable(observer: Observer, definition: string, waiting: number): void
}

type KindOptions<State, Outcome> = Omit<
  DecisionKind<State, Outcome>,
  'prefix' | 'concurrency' | 'ttlMs' | 'opensWhileDraining' | 'waiters' | 'left'
> & {
  readonly concurrency: number | undefined
  readonly ttlMs: number | undefined
}

export abstract class TransactionHost<
  Plan extends Versioned,
  State extends { readonly version: number },
  Outcome,
  Result,
> {
  protected readonly node: HoldfastNode
  protected readonly runner: DecisionRunner
  protected readonly context: DecisionRunnerOptions
  protected readonly log: Decisions
  /** The definitions whose transactions this process runs. */
  protected readonly plans: Versions<Plan> = new Versions()
  readonly #family: TransactionFamily<State, Outcome, Result>
  readonly #endWaiters: CompletionWaiters<Result>
  readonly #decisionWaiters: CompletionWaiters<Result>
  /** The names whose parked transactions are searched for. */
  readonly #resumedNames = new Set<string>()
  readonly #removeSnapshot: () => void
  /** By `name@version`, the due transactions that this process passed over in the last poll. */
  #unclaimable: Record<string, number> = {}

  constructor(
    node: HoldfastNode,
    runner: DecisionRunner,
    records: RecordStore,
    family: TransactionFamily<State, Outcome, Result>,
  ) {
    const { runtime, observer } = node
    const { prefix, section, endOf, decisionOf } = family
    this.node = node
    this.runner = runner
    this.context = { runtime, records, observer }
    this.log = decisions(runtime, records)
    this.#family = family
    this.#endWaiters = completionWaiters({
      runtime,
      onPolling: () => runner.seekAwaited(),
      isLocal: (key) => this.#owned(key) !== undefined,
      read: async (key) => {
        const record = await this.log.find<State | null, Outcome>(key)
        return record && endOf(record)
      },
    })
    this.#decisionWaiters = completionWaiters({
      runtime,
      onPolling: () => runner.seekAwaited(),
      // Its owner has announced an earlier decision already, so a late waiter must read it.
      isLocal: (key) => {
        const ownership = this.#owned(key)
        return ownership !== undefined && decisionOf(ownership) === undefined
      },
      read: async (key) => {
        const record = this.#owned(key) ?? (await this.log.find<State | null, Outcome>(key))
        return record && decisionOf(record)
      },
    })
    runner.hearOfForeign(prefix, (due) => this.#countUnclaimable(due))
    this.#removeSnapshot = observer.snapshot(section, () => this.snapshot(this.#unclaimable))
  }

  /** Waits for a transaction in any process, even if it has not begun yet. */
  waitForEnd(name: string, id: string, signal: AbortSignal | undefined): Promise<Result> {
    return this.#endWaiters.wait(this.prefixOf(name) + id, signal)
  }

  waitForDecision(name: string, id: string, signal: AbortSignal | undefined): Promise<Result> {
    const prefix = this.prefixOf(name)
    this.runner.detachFollowUps(prefix)
    return this.#decisionWaiters.wait(prefix + id, signal)
  }

  /** Drains, and then cuts the running calls short. The next owner repeats them under the same ids. */
  async close(drainMs: number): Promise<void> {
    await this.drain(drainMs)
    this.#endWaiters.close()
    this.#decisionWaiters.close()
    this.#removeSnapshot()
    await this.runner.close(new ClosedError('the node was stopped'))
  }

  /** Stops taking transactions, and waits up to `drainMs` for the running ones to end or be released. */
  protected abstract drain(drainMs: number): Promise<void>

  protected abstract snapshot(unclaimable: Readonly<Record<string, number>>): object

  protected prefixOf(name: string): string {
    return `${this.#family.prefix}${name}/`
  }

  /** Lets the runner claim the transactions of this name. A later call replaces the options. */
  protected addKind(name: string, options: KindOptions<State, Outcome>): void {
    const { endOf, decisionOf } = this.#family
    this.runner.add<State, Outcome>({
      ...options,
      prefix: this.prefixOf(name),
      concurrency: options.concurrency ?? concurrencyDefault,
      ttlMs: options.ttlMs ?? ttlMsDefault,
      // The node admits or refuses the calls that begin a transaction.
      opensWhileDraining: true,
      waiters: [this.#endWaiters, this.#decisionWaiters],
      left: (ownership) => {
        this.#endWaiters.onFinished(ownership.key, endOf(ownership))
        this.#decisionWaiters.onFinished(ownership.key, decisionOf(ownership))
      },
    })
  }

  /** Call it after a write that may have decided the transaction. */
  protected announceDecision(ownership: Ownership<State, Outcome>): void {
    const decided = this.#family.decisionOf(ownership)
    if (decided !== undefined) this.#decisionWaiters.onFinished(ownership.key, decided)
  }

  /** Schedules `resumeParked`, once for each name. */
  protected resumeParkedOnce(
    name: string,
    firstAfterMs: number,
    isOverdue: (state: State) => boolean | undefined,
  ): void {
    if (this.#resumedNames.has(name)) return
    this.#resumedNames.add(name)
    resumeParked(this.context, this.runner, this.prefixOf(name), firstAfterMs, isOverdue)
  }

  #owned(key: string): Ownership<State, Outcome> | undefined {
    return this.runner.owned(key) as Ownership<State, Outcome> | undefined
  }

  #countUnclaimable(due: Parameters<UnclaimableListener>[0]): void {
    const counts = new Map<string, number>()
    for (const { key, state } of due) {
      const [, name] = key.split('/')
      const definition = `${name}@${(state as State).version}`
      if (!counts.has(definition) && counts.size === unclaimableDefinitionsMax) continue
      counts.set(definition, (counts.get(definition) ?? 0) + 1)
    }
    for (const [definition, waiting] of counts) {
      if (definition in this.#unclaimable) continue
      this.#family.reportUnclaimable(this.node.observer, definition, waiting)
    }
    this.#unclaimable = Object.fromEntries(counts)
  }
}
