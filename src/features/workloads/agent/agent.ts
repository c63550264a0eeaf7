/**
 * The agent of a machine offers resources, runs the replicas that the plan assigns to it, and reports their health. The agents
 * elect the scheduler among themselves, so placement needs no other process.
 *
 * A replica inherits the user, the working directory and the environment of its agent.
 */

import { CapabilityMissingError, LimitExceededError } from '../../../core/errors/errors.ts'
import {
  drainMsOf,
  requireInteger,
  requireLength,
  requireList,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running } from '../../../core/ports/node.ts'
import type { HeldLease } from '../../../core/primitives/lease/lease-holder.ts'
import type { ChildProcesses } from '../../../core/runtime/processes/child-processes.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import {
  createController,
  defaultTtlMs,
  leaseName,
  type Reconciler,
  type Term,
} from '../workload/controller.ts'
import { reportsPerTtl, type WorkloadRecords } from '../workload/records.ts'
import { createScheduler } from '../workload/scheduler.ts'
import {
  type AllowList,
  limits,
  type Resources,
  requireCommand,
  requireResources,
} from '../workload/specification.ts'
import { publishStatus } from '../workload/status.ts'
import { handOver, handoverMsMax } from './handover.ts'
import { createLocalReplicas, type LocalReplicas } from './local-replicas.ts'

export interface AgentOptions {
  /**
   * The commands that the agent may run, word for word; a final `*` matches any further words. Any writer of the store can
   * make it run these. Range: 1 to 100.
   */
  readonly allow: AllowList
  /**
   * The resources and labels that the agent offers.
   * @defaultValue all cores and memory of the machine
   */
  readonly offers?: Resources
  /** Variables that are added to the environment of each replica. Range: values of up to 100_000 characters. */
  readonly environment?: Readonly<Record<string, string>>
  /**
   * How long after the agent crashes its replicas are placed elsewhere; twice as long if it was also the scheduler. It
   * reports ten times in this period. Range: 500 to 3_600_000.
   * @defaultValue 15_000
   */
  readonly ttlMs?: number
}

interface Machine {
  readonly processes: ChildProcesses
  readonly copies: LocalReplicas
}

const agentNames = optionNames<AgentOptions>(
  { allow: true, offers: true, environment: true, ttlMs: true },
  { env: 'environment' },
)

const offersNames = optionNames<Resources>(
  { cpu: true, memoryMb: true, labels: true },
  { memory: 'memoryMb' },
)

/**
 * Runs the replicas of workloads on this machine, after `node.start()`.
 *
 * The agent runs only the commands in `allow`, and its replicas end with it, also after SIGKILL. It is not a sandbox.
 * On a stop its replicas wait up to 30 seconds for their replacements, and then drain for the `drainMs` of their workload,
 * unless `stop()` was given less.
 * @param name 1 to 100 characters. A second process with the same name stands by.
 *
 * @example
 * agent(node, 'machine-1', { allow: [['node', 'web.js']], offers: { cpu: 4 } })
 */
export function agent(node: HoldfastNode, name: string, options: AgentOptions): Running {
  requireNode(node)
  requireText('name of the agent', name, 100)
  const of = `of the agent "${name}"`
  requireObject(`options ${of}`, options, ['allow'])
  const { allow, offers = {}, environment = {}, ttlMs = defaultTtlMs } = options
  checkOptionNames(node, `the agent "${name}"`, options, agentNames)
  checkOptionNames(node, `offers ${of}`, offers, offersNames)
  requireList(`allow ${of}`, allow, 100)
  for (const [index, words] of allow.entries())
    requireCommand(`command ${index + 1} in allow ${of}`, words)
  requireResources('offers', of, offers)
  requireOptions(`environment ${of}`, environment)
  for (const [key, value] of Object.entries(environment))
    requireLength(`environment.${key} ${of}`, value, 100_000)
  requireInteger(`ttlMs ${of}`, ttlMs, 500, 3_600_000)
  publishStatus(node)
  return node.part('agent', name, options, () =>
    createAgentPart(node, name, { allow, offers, environment, ttlMs }),
  )
}

function createAgentPart(node: HoldfastNode, name: string, options: Required<AgentOptions>): Part {
  const { allow, environment, ttlMs } = options
  const { runtime } = node
  const schedulerPart = createScheduler(node, name, ttlMs)
  const reporter = createController(node, {
    kind: 'agent',
    name,
    ttlMs,
    everyMs: ttlMs / reportsPerTtl,
    watches: ['workload-plan'],
    onElected: (term) => createReconciler(term, machine as Machine),
  })
  let machine: Machine | undefined
  /** The latest tenure of the agent's name. It stays set after its lease is lost. The plan assigns replicas to a term. */
  let currentTerm:
    | { readonly term: string; readonly lease: HeldLease; readonly records: WorkloadRecords }
    | undefined
  let isLeaving = false

  function createReconciler({ records, lease }: Term, { processes, copies }: Machine): Reconciler {
    const term = runtime.random.id('agent-term').slice(0, 16)
    const { resources } = processes
    const { cpu = resources.cpu, memoryMb = resources.memoryMb, labels = {} } = options.offers
    const identity = { name, term, ttlMs, allow, offers: { cpu, memoryMb, labels } }
    const space = 'workload-agent'
    let lastStates: string | undefined
    currentTerm = { term, lease, records }
    keepFenceAhead(node, processes, lease, ttlMs)
    return {
      async reconcile() {
        const [plan, before] = await Promise.all([records.plan(), records.get(space, name)])
        if (before === undefined && (await records.list(space)).length >= limits.agentsMax) {
          throw new LimitExceededError(`a namespace has at most ${limits.agentsMax} agents`)
        }
        // Checked after the read, so that `before` cannot be the report of a successor.
        if (!lease.isHeld()) return
        // If the store has lost the plan, the replicas keep running.
        if (plan !== undefined) copies.follow(plan.value)
        const report = { ...identity, isLeaving, copies: copies.reports() }
        // The scheduler is woken only if a state has changed, and not for each heartbeat.
        const states = `${isLeaving} ${report.copies.map(({ id, state }) => id + state)}`
        const address = { space, key: name, wakes: states !== lastStates } as const
        if (await records.put(address, before, report)) lastStates = states
      },
      async ended() {
        // If the lease is still held, this is a shutdown and the replicas have already drained.
        if (!lease.isHeld())
          return runtime.tasks.spawn('agent', () => standBy(records, copies, term))
        const last = await records.get(space, name)
        if (last?.value.term === term) await records.delete(space, last)
      },
    }
  }

  /**
   * Keeps following the plan after the lease is lost, so that replicas that were rescheduled elsewhere stop here. The lease
   * may never return, because another process can take the name.
   */
  async function standBy(
    records: WorkloadRecords,
    copies: LocalReplicas,
    lostTerm: string,
  ): Promise<void> {
    const { signal } = reporter
    const isStandby = () => currentTerm?.term === lostTerm && !signal.aborted
    while (isStandby() && copies.reports().length > 0) {
      // The controller reports an outage of the store.
      const plan = await records.plan().catch(() => undefined)
      if (plan !== undefined && isStandby()) copies.follow(plan.value)
      await sleep(runtime.timers, ttlMs / reportsPerTtl, { signal, background: true }).catch(
        () => {},
      )
    }
  }

  /**
   * Reports that the agent is leaving, waits for replacements elsewhere, and then drains the replicas. The reporter
   * stops last, so that the scheduler sees all of this.
   */
  const stop: Part['stop'] = async (stopOptions) => {
    const requestedMs = drainMsOf(stopOptions)
    const drainMs = stopOptions?.drainMs === undefined ? Number.POSITIVE_INFINITY : requestedMs
    const endMs = runtime.clock.monotonicMs() + drainMs
    const handsOver = !isLeaving && currentTerm?.lease.isHeld()
    isLeaving = true
    reporter.wake()
    if (handsOver && machine && currentTerm) {
      const { copies } = machine
      copies.keepOnly(new Set(copies.reports().map(({ id }) => id)))
      const withinMs = Math.min(handoverMsMax, Math.floor(drainMs / 2))
      await handOver(runtime, { agent: name, records: currentTerm.records, copies, withinMs })
    }
    const remainingMs = Math.max(0, Math.round(endMs - runtime.clock.monotonicMs()))
    await Promise.all([schedulerPart.stop(stopOptions), machine?.copies.drain(remainingMs)])
    await machine?.processes.close()
    await reporter.stop({ drainMs: 2_000 })
  }

  return {
    role: 'source',
    hasOwnDrainMs: true,
    signal: reporter.signal,
    async start() {
      if (runtime.childProcesses === undefined) {
        throw new CapabilityMissingError(`the agent "${name}" needs a runtime with childProcesses`)
      }
      const processes = await runtime.childProcesses()
      if (isLeaving) return
      const holds = (term: string) => currentTerm?.term === term && currentTerm.lease.isHeld()
      const context = { node, processes, environment, holds, changed: reporter.wake }
      machine ??= { processes, copies: createLocalReplicas(context, name, allow) }
      await reporter.start()
      await schedulerPart.start()
      reportStandby(node, name, () => currentTerm === undefined && !isLeaving)
    },
    stop,
    [Symbol.asyncDispose]: () => stop(),
  }
}

/** Emits an event if another process holds the agent's name. The delay lets this agent try to acquire the lease first. */
function reportStandby(node: HoldfastNode, name: string, isWaiting: () => boolean): void {
  async function check(): Promise<void> {
    if (!isWaiting()) return
    const holders = await (await node.port('leases')).read(leaseName('agent', name))
    if (holders.length > 0 && isWaiting()) node.observer.event('agentNameTaken', { name })
  }
  // The controller reports an outage of the store.
  node.runtime.timers.schedule(1_000, () => void check().catch(() => {}), { background: true })
}

/** Keeps the kill deadline of fenced replicas a tenth of `ttlMs` before the lease expires, which gives them time to exit. */
function keepFenceAhead(
  { runtime }: HoldfastNode,
  processes: ChildProcesses,
  lease: HeldLease,
  ttlMs: number,
): void {
  const marginMs = ttlMs / 10
  function extend(): void {
    if (lease.signal.aborted) return
    processes.fenceAt(runtime.clock.monotonicMs() + lease.remainingMs() - marginMs)
    runtime.timers.schedule(marginMs, extend, { background: true })
  }
  lease.signal.addEventListener('abort', () => processes.fenceAt(0), { once: true })
  extend()
}
