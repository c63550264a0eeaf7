/**
 * The transaction coordinator of a node: the host of TCC, two-phase and three-phase commits. It decides which stored
 * transactions this process can finish, and with which plan. `phases/coordinate.ts` runs them.
 *
 * A *plan* is one version of a definition in this process. After a deploy, a stored transaction can be in one of three cases:
 *
 * - It *matches* the plan of its name and version, and runs normally.
 * - It has no matching plan, but can be *adopted*: it is a two-phase or three-phase commit whose vote has begun. Ending its
 *   prepared branches needs only their databases, which other plans may have (`adoption.ts`).
 * - Neither. It is left to another process. If its version is defined here with other steps, it is first marked as *blocked*,
 *   so that operators see why it waits.
 *
 * An adoption that does not find the database or service of a branch also marks the transaction as blocked. The mark holds the
 * epoch of the owner that wrote it, so the next claim by any process invalidates it.
 *
 * For example, version 2 of "transfer" replaces version 1 while a transaction of version 1 has a prepared branch. This process
 * adopts it. If no plan has the database of that branch, the key goes into `#blocked`. While the mark is valid, the adoption is
 * tried again only after a plan is registered, or a recovery scan finds a prepared branch of the transaction.
 */

import {
  CapabilityMissingError,
  InvalidArgumentError,
  KeyReusedError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { childSpanOptions } from '../../../core/observability/tracing/propagation.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { requireDueTimes } from '../../../core/primitives/decision/decision-runner.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { isSameEmbedded } from '../../../core/values/json/embedded.ts'
import { publishOpenTransactions } from '../find-transactions/progress.ts'
import { type TransactionFamily, TransactionHost, ttlMsDefault } from '../host/host.ts'
import { discardedError, isDiscarded } from '../host/listing.ts'
import { createHostPart, type HostPart } from '../host/node-part.ts'
import { parkedRetryMsDefault, runLater } from '../host/parking.ts'
import { indexTags, keepIndexed } from '../host/tag-index.ts'
import { checkInput, type InputCheck } from '../steps/checked-input.ts'
import { randomGid } from '../steps/step-ids.ts'
import { adoptedPlan, withTargetHashes } from './adoption.ts'
import { blockOnChangedDefinition, coordinate, isRefusedByAll } from './phases/coordinate.ts'
import { newXid } from './phases/decide.ts'
import type { CommitPlan, OrphanedBranch, RecoveryHost } from './protocol.ts'
import { Round } from './round.ts'
import {
  type CommitDecision,
  type CommitState,
  commitKey,
  commitListing,
  commitPrefix,
  hasEnded,
  isDeclared,
  withRegistrations,
} from './state.ts'
import { initialBranches } from './step-branches.ts'

/** The maximum length of each list in the snapshot. */
const shownMax = 50

export interface DecidedCommit {
  readonly state: CommitState | null
  readonly outcome: CommitDecision
}

const commits: TransactionFamily<CommitState, CommitDecision, DecidedCommit> = {
  prefix: commitPrefix,
  section: 'commits',
  endOf: ({ state, outcome }) => (outcome && hasEnded(state) ? { state, outcome } : undefined),
  decisionOf: ({ state, outcome, requests }) =>
    outcome && { state: state && withRegistrations(state, requests), outcome },
  reportUnclaimable: (observer, definition, waiting) =>
    observer.event('transactionUnclaimable', { definition, waiting }),
}

export function coordinatorOf(node: HoldfastNode): HostPart<CommitPlan, Coordinator> {
  return node.part('coordinator', 'commits', {}, () => {
    const shared = decisionRunnerOf(node)
    return createHostPart(node, 'the coordinator', async () => {
      const records = await node.port('records')
      requireDurableLog(records)
      return new Coordinator(node, await shared.runner(), records, commits)
    })
  })
}

export class Coordinator extends TransactionHost<
  CommitPlan,
  CommitState,
  CommitDecision,
  DecidedCommit
> {
  readonly #rounds = new Set<Round>()
  /** Work that has outlasted its round. */
  readonly #lateWork = new Set<Promise<void>>()
  readonly #orphans = new Map<CommitPlan, readonly OrphanedBranch[]>()
  /**
   * The keys of blocked transactions, and of those with an unknown name, for which a recovery scan has found a prepared branch
   * in a database of this process. A key allows one attempt at adoption: `#work` removes it, and the next scan may add it
   * again.
   */
  readonly #reachable = new Set<string>()
  /** The keys of transactions whose last adoption here lacked a database or service. Claiming them again at once would spin. */
  readonly #blocked = new Set<string>()

  register(plan: CommitPlan): void {
    const { name, protocolName } = plan
    publishOpenTransactions(this.node)
    if (plan.steps.length === 0)
      throw new InvalidArgumentError(
        `${protocolName} "${name}" has no steps; expected at least one`,
      )
    if (!this.runner.isDraining) this.runner.start()
    // The new plan may have the database or service that a blocked transaction lacks.
    this.#blocked.clear()
    this.plans.set(plan)
    this.#claimTransactionsOf(name, this.plans.newest(name))
    if (plan.protocol.recover === undefined) return
    const outage = trackOutage(this.node, {
      task: `recovery of ${protocolName} "${name}"`,
      fields: { name },
      failedEvent: 'branchRecoveryFailed',
    })
    this.#scheduleRecovery(plan, outage, 0)
  }

  async start({ name, protocol, options }: CommitPlan): Promise<void> {
    this.resumeParkedOnce(name, options.parkedRetryMs ?? parkedRetryMsDefault, (state) => {
      if (state.parked === undefined || state.parked.needsOperator || isRefusedByAll(state))
        return false
      return (state.retryAtMs ?? 0) < this.node.runtime.clock.wallMs()
    })
    await protocol.check?.().catch((error: unknown) => {
      // A database that is down must not keep this process from freeing the locks in the others. The recovery
      // scan reports it.
      if (outcomeOf(error) === 'invalid') throw error
    })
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
      const decision = await this.log.find<CommitState | null, CommitDecision>(commitKey(name, id))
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
    const { runtime, observer } = this.node
    const { protocolName, name, version } = plan
    const steps = await initialBranches(plan, { input, checked })
    if (tags) await indexTags(this.context, commitKey(name, id), tags)
    const span = { kind: 'producer', attributes: { name, id, version } } as const
    const opened = await observer.span(`begin ${name}`, span, ({ traceparent, tracestate }) => {
      const stateOf = (isOwned: boolean): CommitState =>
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
          // If this process owns it from the start, the id of the vote goes into the same write.
          xid: isOwned ? newXid(runtime, 1) : undefined,
        })
      const kind = { prefix: this.prefixOf(name) }
      return this.runner.open<CommitState | null, CommitDecision>(kind, id, stateOf, 0, isAwaited)
    })
    if (opened.status !== 'found') return
    if (isDiscarded(opened.decision)) throw discardedError(`${protocolName} "${name}"`, id)
    const before = opened.decision.state
    if (before === null || isSameEmbedded(before.input, input)) return
    throw new KeyReusedError(
      `${protocolName} "${name}" with id "${id}" was already started with different input`,
      { details: { name, id } },
    )
  }

  protected drain(drainMs: number): Promise<void> {
    const drained = this.runner.drain().then(() => Promise.all(this.#lateWork))
    return settledWithin(this.node.runtime.timers, drainMs, drained)
  }

  protected snapshot(unclaimable: Readonly<Record<string, number>>): object {
    const running = [...this.#rounds].slice(0, shownMax).map(({ id, state }) => ({
      name: state.name,
      id,
      version: state.version,
      steps: state.steps.filter(isDeclared).map(({ name, status }) => ({ name, status })),
    }))
    return { running, unclaimable, orphans: [...this.#orphans.values()].flat().slice(0, shownMax) }
  }

  /** @param plan gives the options. It has another name if this process only adopts transactions of this one. */
  #claimTransactionsOf(name: string, { options, protocol, protocolName, steps }: CommitPlan): void {
    this.addKind(name, {
      concurrency: options.concurrency,
      ttlMs: options.ttlMs,
      retainMs: protocol.retainMs,
      groupsCommits: protocolName === 'TCC' && steps.some(({ remote }) => remote),
      listingOf: commitListing,
      isRecovery: ({ xid }) => xid !== undefined,
      accepts: (state, { epoch, requests }, key) => {
        const plan = this.#findPlan(state)
        if (plan !== undefined && matchesPlan(plan, state)) return true
        const isDefined = this.plans.has(name)
        const isAdoptable = this.#adoptedPlan(state) !== undefined
        // A transaction whose name is not defined here is adopted only if this process is known to reach one of its branches.
        const isUntried = isDefined && !this.#blocked.has(key)
        if (isAdoptable && (isUntried || this.#reachable.has(key))) return true
        if (plan === undefined && !isAdoptable) return false
        // What remains cannot be finished here: its definition has changed, or an adoption is not worth trying now. It is
        // claimed if its name is defined here and no valid mark says that it is blocked, or if an operator has asked to force
        // it.
        const isRecorded = state.blocked?.epoch === epoch
        return (isDefined && !isRecorded) || isForced(requests)
      },
      work: (ownership, isNew) => this.#work(ownership, isNew),
    })
  }

  #findPlan(state: CommitState | null): CommitPlan | undefined {
    if (state?.format !== 1 && state?.format !== 2) return undefined
    return this.plans.get(state.name, state.version)
  }

  #adoptedPlan(state: CommitState | null): CommitPlan | undefined {
    return state ? adoptedPlan(state, this.plans.all()) : undefined
  }

  async #work(ownership: Round['ownership'], isNew: boolean): Promise<void> {
    const { key, state } = ownership
    const { name, version } = state
    const defined = this.#findPlan(state)
    const matches = defined !== undefined && matchesPlan(defined, state)
    const adopted = matches ? undefined : this.#adoptedPlan(state)
    // `accepts` has made sure that there is one of them.
    const plan = (adopted ?? defined) as CommitPlan
    this.#reachable.delete(key)
    if (!isNew && matches) requireReadableValues(plan, state)
    const round = new Round(this.node, plan, ownership, this.runner)
    const span = childSpanOptions(state, 'consumer', { name, id: round.id, version })
    round.onLateWork = (work) => {
      this.#lateWork.add(work)
      void work.finally(() => this.#lateWork.delete(work))
    }
    round.onDecided = () => {
      this.announceDecision(ownership)
      return this.runner.beginFollowUp(key) ? 'continue' : 'no-slot'
    }
    // An adopted transaction with a request to force it is ended by `blockOnChangedDefinition`, whether or not it is parked.
    const canRun = matches || (adopted !== undefined && !isForced(ownership.requests))
    this.#rounds.add(round)
    try {
      await this.node.observer.span(`run ${name}`, span, () =>
        canRun
          ? coordinate(round, plan.protocol, isNew)
          : blockOnChangedDefinition(round, plan.protocol),
      )
    } finally {
      this.#rounds.delete(round)
      if (adopted && round.state.blocked) this.#blocked.add(key)
      else this.#blocked.delete(key)
    }
    if (round.state.tags) await keepIndexed(this.context, key, round.state)
  }

  #recoveryHost(plan: CommitPlan): RecoveryHost {
    return {
      log: this.log,
      report: (orphans) => void this.#orphans.set(plan, orphans),
      adopt: (key, { name, blocked }) => {
        const isDefined = this.plans.has(name)
        if (blocked || !isDefined) this.#reachable.add(key)
        if (!isDefined) this.#claimTransactionsOf(name, plan)
      },
    }
  }

  /** On the runner's timer, and not as a due record: a three-phase commit must end while the log is unreachable. */
  #scheduleRecovery(plan: CommitPlan, outage: Outage, delayMs: number): void {
    runLater(this.node.runtime, this.runner, 'commit-recovery', delayMs, async () => {
      const isReplaced = this.plans.get(plan.name, plan.version) !== plan
      if (isReplaced) return
      const scan = plan.protocol.recover?.(this.#recoveryHost(plan)) ?? Promise.resolve()
      await outage.watch(scan).then(outage.recovered, (error: unknown) => {
        if (!this.runner.isDraining) outage.failed(error)
      })
      this.#scheduleRecovery(plan, outage, plan.options.ttlMs ?? ttlMsDefault)
    })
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

/** If the log lost a commit decision, recovery would presume an abort although some participants have committed. */
function requireDurableLog(records: RecordStore): void {
  const feature = 'TCC, two-phase and three-phase commit'
  requireDueTimes(records, feature)
  const { forgets } = records.capabilities
  if (forgets === 'never') return
  throw new CapabilityMissingError(
    `${feature} need records that are never forgotten, and this engine forgets ${forgets}; name another one: holdfast({ records: … })`,
    { details: { port: 'records', property: 'forgets' } },
  )
}
