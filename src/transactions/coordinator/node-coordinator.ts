/**
 * The coordinator as a part of the node: it collects definitions, opens when first needed, and stops with the node.
 */

import { CapabilityMissingError, InvalidArgumentError, outcomeOf } from '../../errors.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import { decisions } from '../../primitives/decision/decision.ts'
import { requireDueTimes } from '../../primitives/decision/decision-runner.ts'
import { decisionRunnerOf } from '../../primitives/decision/node-runner.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { Coordinator } from './coordinator.ts'
import type { CommitPlan } from './protocol.ts'

export interface NodeCoordinator extends Part {
  /** @throws {InvalidArgumentError} this version of the name is there already. */
  define(plan: CommitPlan): void
  opened(): Promise<Coordinator>
  /** Returns the highest version of a name, which must be defined. */
  newest(name: string): CommitPlan
  planOf(name: string, version: number | undefined): CommitPlan | undefined
  /** Freezes all versions of the name, and starts running its transactions in this process. */
  working(name: string): Promise<Coordinator>
}

export function coordinatorOf(node: HoldfastNode): NodeCoordinator {
  return node.part('coordinator', 'commits', {}, () => coordinatorPart(node))
}

function coordinatorPart(node: HoldfastNode): NodeCoordinator {
  const lifecycle = createLifecycle('the coordinator', {
    drain: (drainMs) => coordinator?.close(drainMs),
  })
  const shared = decisionRunnerOf(node)
  const plans: CommitPlan[] = []
  let coordinator: Coordinator | undefined
  let isStarted = false

  async function opened(): Promise<Coordinator> {
    if (coordinator !== undefined) return coordinator
    const records = await node.port('records')
    requireLog(records)
    const runner = await shared.runner()
    coordinator ??= new Coordinator(node, runner, decisions(node.runtime, records))
    return coordinator
  }

  async function working(name: string): Promise<Coordinator> {
    const open = await opened()
    for (const plan of plans) {
      if (plan.isComplete || plan.name !== name) continue
      if (plan.steps.length === 0)
        throw new InvalidArgumentError(`${plan.way} "${name}" has no steps; expected at least one`)
      open.register(plan)
      plan.isComplete = true
    }
    return open
  }

  async function start({ name, protocol }: CommitPlan): Promise<void> {
    await working(name)
    await protocol.check?.().catch((error: unknown) => {
      // A database that is down must not keep this process from freeing the locks in the others. The recovery
      // scan reports it.
      if (outcomeOf(error) === 'invalid') throw error
    })
  }

  return {
    ...{ opened, working },
    role: 'worker',
    ...lifecycle.running,
    newest: (name) =>
      plans
        .filter((plan) => plan.name === name)
        .reduce((one, other) => (one.options.version > other.options.version ? one : other)),
    planOf: (name, version) =>
      plans.find((plan) => plan.name === name && plan.options.version === version),
    define(plan) {
      requireNew(plans, plan)
      plans.push(plan)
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
  const known = plans.find((plan) => plan.name === name && plan.options.version === version)
  if (known === undefined) return
  throw new InvalidArgumentError(
    `${known.way} "${name}" is defined already in version ${version}; define it once and import it`,
    { details: { name, version } },
  )
}

/** If the log lost a commit decision, recovery would presume an abort although some participants have committed. */
function requireLog(records: RecordStore): void {
  const feature = 'TCC, two-phase and three-phase commit'
  requireDueTimes(records, feature)
  const { forgets } = records.capabilities
  if (forgets === 'never') return
  throw new CapabilityMissingError(
    `${feature} need records that are never forgotten, and this engine forgets ${forgets}; name another one: holdfast({ records: … })`,
    { details: { port: 'records', property: 'forgets' } },
  )
}
