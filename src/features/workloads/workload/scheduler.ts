/**
 * The scheduler runs in one of the agents and writes the plan. It evicts a silent agent only after acquiring that agent's
 * lease, which proves that its fenced replicas have exited.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  type Controller,
  createController,
  leaseName,
  type Reconciler,
  type Term,
} from './controller.ts'
import { nextPlan } from './placement.ts'
import {
  type AgedReport,
  createReportReader,
  emptyPlan,
  type Plan,
  planAddress,
  reportsPerTtl,
} from './records.ts'

/** @param localAgent the agent in this process, which is alive however late it reports. */
export function createScheduler(node: HoldfastNode, localAgent: string, ttlMs: number): Controller {
  return createController(node, {
    kind: 'scheduler',
    name: 'plan',
    ttlMs,
    everyMs: ttlMs / reportsPerTtl,
    watches: ['workload', 'workload-agent'],
    onElected: (term) => createReconciler(node, term, localAgent),
  })
}

function createReconciler(
  { runtime, observer }: HoldfastNode,
  { records, leases }: Term,
  localAgent: string,
): Reconciler {
  const readReports = createReportReader(records, runtime.clock)
  const newId = () => runtime.random.id('workload-copy').slice(0, 10)

  async function evictAgent(report: AgedReport): Promise<boolean> {
    const { name } = report.value
    if (name === localAgent) return false
    const lease = await leases.tryAcquire(leaseName('agent', name))
    if (lease === undefined) return false
    const isDeleted = await records
      .delete('workload-agent', report)
      .finally(() => lease[Symbol.asyncDispose]())
    if (isDeleted) observer.event('agentLost', { name })
    return isDeleted
  }

  async function reconcile(): Promise<void> {
    const stored = await records.plan()
    const before = stored?.value ?? emptyPlan
    const [defined, allReports] = await Promise.all([records.list('workload'), readReports()])
    // Not even the agent in this process has reported yet.
    if (allReports.length === 0) return
    const reports: AgedReport[] = []
    for (const report of allReports) {
      const isGone = report.silentMs >= report.value.ttlMs && (await evictAgent(report))
      if (!isGone) reports.push(report)
    }
    const definitions = defined.map(({ value }) => value)
    const { plan, changes } = nextPlan({ plan: before, definitions, reports, newId })
    if (JSON.stringify(plan) === JSON.stringify(before)) return
    if (!(await records.put(planAddress, stored, plan))) return
    for (const { event, copy, reason } of changes) {
      observer.event(event, { name: copy.workload, copy: copy.id, agent: copy.agent, reason })
    }
    for (const { workload, reason } of plan.waiting) {
      const isKnown = before.waiting.some(
        (entry) => entry.workload === workload && entry.reason === reason,
      )
      if (!isKnown) observer.event('placementDelayed', { name: workload, reason })
    }
    reportUpdates(observer, before, plan)
  }
  return { reconcile }
}

function reportUpdates(observer: HoldfastNode['observer'], before: Plan, plan: Plan): void {
  for (const { workload: name, to, stalled: reason } of plan.updates ?? []) {
    const wasStalled = before.updates?.some(
      (entry) => entry.to === to && entry.stalled !== undefined,
    )
    if (reason !== undefined && !wasStalled) observer.event('updateStalled', { name, reason })
    if (reason === undefined && wasStalled) observer.event('updateResumed', { name })
  }
  for (const { workload: name, from, stalled } of before.updates ?? []) {
    if (plan.updates?.some(({ workload }) => workload === name)) continue
    if (!plan.copies.some(({ workload, isLeaving }) => workload === name && !isLeaving)) continue
    if (stalled !== undefined) observer.event('updateResumed', { name })
    if (from !== undefined) observer.event('updateFinished', { name })
  }
}
