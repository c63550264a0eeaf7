/**
 * The coordinator as a part of the node: it collects definitions, opens when first needed, and stops with the node.
 */

import {
  CapabilityMissingError,
  InvalidArgumentError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import { requireDueTimes } from '../../../core/primitives/decision/decision-runner.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { publishOpenTransactions } from '../find-transactions/progress.ts'
import { parkedRetryMsDefault, resumeParked } from '../steps/parking.ts'
import { Coordinator } from './coordinator.ts'
import { isRefusedByAll } from './phases/coordinate.ts'
import type { CommitPlan } from './protocol.ts'
import { type CommitState, commitKey } from './state.ts'

export interface NodeCoordinator extends Part {
  readonly stopping: AbortSignal
  /** @throws {InvalidArgumentError} this version of the name is there already. */
  define(plan: CommitPlan): void
  open(): Promise<Coordinator>
  /** Returns the highest version of a name, which must be defined. */
  newest(name: string): CommitPlan
  planOf(name: string, version: number | undefined): CommitPlan | undefined
  /** Freezes all versions of the name, and starts running its transactions in this process. */
  activate(name: string): Promise<Coordinator>
}

export function getCoordinator(node: HoldfastNode): NodeCoordinator {
  return node.part('coordinator', 'commits', {}, () => createCoordinatorPart(node))
}

function createCoordinatorPart(node: HoldfastNode): NodeCoordinator {
  const lifecycle = createLifecycle('the coordinator', {
    drain: (drainMs) => coordinator?.close(drainMs),
  })
  const shared = decisionRunnerOf(node)
  const plans: CommitPlan[] = []
  let coordinator: Coordinator | undefined
  /** The names whose parked transactions are searched for. */
  const resumed = new Set<string>()
  let isStarted = false

  async function open(): Promise<Coordinator> {
    if (coordinator !== undefined) return coordinator
    const records = await node.port('records')
    requireDurableLog(records)
    const runner = await shared.runner()
    coordinator ??= new Coordinator(node, runner, decisions(node.runtime, records))
    return coordinator
  }

  async function activate(name: string): Promise<Coordinator> {
    const instance = await open()
    publishOpenTransactions(node)
    for (const plan of plans) {
      if (plan.isComplete || plan.name !== name) continue
      if (plan.steps.length === 0)
        throw new InvalidArgumentError(
          `${plan.protocolName} "${name}" has no steps; expected at least one`,
        )
      instance.register(plan)
      plan.isComplete = true
    }
    return instance
  }

  async function start({ name, protocol, options }: CommitPlan): Promise<void> {
    await activate(name)
    const { runtime, observer } = node
    const isResumed = resumed.has(name) && node.singleton
    resumed.add(name)
    if (!isResumed)
      resumeParked<CommitState>(
        { runtime, observer, records: await node.port('records') },
        await shared.runner(),
        commitKey(name, ''),
        options.parkedRetryMs ?? parkedRetryMsDefault,
        (state) =>
          state.parked !== undefined &&
          !state.parked.needsOperator &&
          !isRefusedByAll(state) &&
          (state.retryAtMs ?? 0) < runtime.clock.wallMs(),
      )
    await protocol.check?.().catch((error: unknown) => {
      // A database that is down must not keep this process from freeing the locks in the others. The recovery
      // scan reports it.
      if (outcomeOf(error) === 'invalid') throw error
    })
  }

  return {
    open,
    activate,
    role: 'worker',
    ...lifecycle.running,
    stopping: lifecycle.stopping,
    newest: (name) =>
      plans
        .filter((plan) => plan.name === name)
        .reduce((a, b) => (a.options.version > b.options.version ? a : b)),
    planOf: (name, version) =>
      plans.find((plan) => plan.name === name && plan.options.version === version),
    define(plan) {
      if (!node.singleton) requireNew(plans, plan)
      const earlier = plans.findIndex(
        ({ name, options }) => name === plan.name && options.version === plan.options.version,
      )
      plans[earlier === -1 ? plans.length : earlier] = plan
      // For a definition after the node's start. Its steps are added in the same tick, before this task runs.
      if (isStarted) node.runtime.tasks.spawn('commit-defined-late', () => start(plan))
    },
    async start() {
      isStarted = true
      await Promise.all(plans.map(start))
    },
  }
}

function requireNew(
  plans: readonly CommitPlan[],
  { name, options: { version } }: CommitPlan,
): void {
  const existing = plans.find((plan) => plan.name === name && plan.options.version === version)
  if (existing === undefined) return
  throw new InvalidArgumentError(
    `${existing.protocolName} "${name}" is defined already in version ${version}; define it once and import it`,
    { details: { name, version } },
  )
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
