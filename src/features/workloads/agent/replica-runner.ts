/**
 * Runs one replica on its agent, and restarts it with backoff until it is stopped. This needs no store, so it continues during
 * an outage.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Child, ChildProcesses } from '../../../core/runtime/processes/child-processes.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Assignment, ReplicaReport } from '../workload/records.ts'
import type { Specification } from '../workload/specification.ts'
import { startHealthChecks, type Vitals } from './health-check.ts'
import { createRestartBackoff } from './restart-backoff.ts'

export interface RunnerContext {
  readonly node: HoldfastNode
  readonly processes: ChildProcesses
  readonly environment: Readonly<Record<string, string>>
  /** Returns whether the agent holds the lease of this term. */
  holds(term: string): boolean
  changed(): void
}

export interface ReplicaRunner {
  /** Applies the assignment from the latest plan. */
  follow(assignment: Assignment): void
  report(): ReplicaReport
  /**
   * Stops the replica permanently.
   * @param drainMsMax shortens the `drainMs` of the workload.
   */
  stop(drainMsMax?: number): void
  readonly stopped: Promise<void>
}

export function createReplicaRunner(
  context: RunnerContext,
  first: Assignment,
  specification: Specification,
): ReplicaRunner {
  const { processes, changed } = context
  const { runtime, observer } = context.node
  const { clock, timers, random } = runtime
  const { id, workload: name } = first
  const { command, fence, health, drainMs } = specification
  const backoff = createRestartBackoff()
  const planChanged = notifier(timers)
  const stopping = new AbortController()
  const { signal } = stopping
  let assignment = first
  /** The running process. `isEnding` says that the agent has told it to stop, so that its exit is no crash. */
  let current: { readonly child: Child; vitals(): Vitals; isEnding: boolean } | undefined
  let starts = 0
  let lastExit: string | undefined
  let crashedAfterMs: number | undefined

  // A replica with `fence` may run only under the lease for which it was assigned, because it may have been replaced
  // since.
  const mayRun = () =>
    !signal.aborted && !assignment.isQuarantined && (!fence || context.holds(assignment.term))

  /** Resolves with a description of how the process exited. */
  async function runProcess(): Promise<string> {
    const work = await receiveWorkReports(runtime)
    return runChild(work).finally(work.close)
  }

  async function runChild(work: WorkReports): Promise<string> {
    const port = health && (await findFreePort(context.node))
    if (!mayRun()) return 'not started'
    const variables = {
      HOLDFAST_SERVICE: name,
      HOLDFAST_INSTANCE: id,
      HOLDFAST_AGENT_PORT: String(work.port),
      ...(port && { PORT: String(port) }),
    }
    const child = processes.spawn({
      command,
      fence,
      drainMs,
      environment: { ...context.environment, ...variables },
    })
    const measure = startHealthChecks(runtime, { child, health, port, changed })
    current = {
      child,
      vitals: () => ({ ...measure(), inFlight: work.inFlight() }),
      isEnding: false,
    }
    starts += 1
    return child.exited
  }

  async function run(): Promise<void> {
    while (!signal.aborted) {
      if (!mayRun()) {
        await planChanged.wait({ signal })
        continue
      }
      const startedMs = clock.monotonicMs()
      lastExit = (await runProcess().catch(errorText)).slice(0, 200)
      const onPurpose = current?.isEnding === true
      const atMs = clock.monotonicMs()
      if (!onPurpose) crashedAfterMs = Math.round(atMs - startedMs)
      current = undefined
      changed()
      if (!onPurpose) observer.event('copyExited', { name, copy: id, how: lastExit })
      const { pauseMs } = backoff.onExit({ atMs, livedMs: atMs - startedMs, onPurpose })
      await sleep(timers, withJitterMs(pauseMs, 0.2, random, 'copy-restart'), { signal }).catch(
        () => {},
      )
    }
  }

  function terminate(drainMsMax?: number): void {
    if (current === undefined || (current.isEnding && drainMsMax === undefined)) return
    current.isEnding = true
    current.child.terminate(Math.min(drainMs, drainMsMax ?? drainMs))
  }

  return {
    stopped: new Promise((resolve) => runtime.tasks.spawn('copy', () => run().finally(resolve))),
    follow(next) {
      assignment = next
      // A restart names the number of restarts at which it applies, so a repeated plan does not restart again.
      const isRestartDue = next.restartAt === starts - 1
      if (next.isQuarantined || isRestartDue) terminate()
      planChanged.notify()
    },
    report() {
      const base = { id, restarts: Math.max(0, starts - 1), lastExit, crashedAfterMs }
      if (current)
        return { ...base, ...current.vitals(), ...(current.isEnding && { state: 'stopping' }) }
      if (signal.aborted) return { ...base, state: 'stopped' }
      if (assignment.isQuarantined) return { ...base, state: 'quarantined' }
      return { ...base, state: lastExit === undefined ? 'starting' : 'resting' }
    },
    stop(drainMsMax) {
      stopping.abort()
      terminate(drainMsMax)
    },
  }
}

/** If another program takes the port first, the replica fails and restarts with a new one. */
async function findFreePort({ runtime }: HoldfastNode): Promise<number> {
  const listener = await runtime.network.listen('127.0.0.1:0', (stream) => stream.destroy())
  await listener.close()
  return Number(listener.address.split(':').at(-1))
}

interface WorkReports {
  /** The UDP port on loopback. */
  readonly port: number
  /** `undefined` if no node reports: the program has none, or its event loop is blocked. */
  inFlight(): number | undefined
  close(): Promise<void>
}

/** The report of a process that has ended does not count for longer than this. */
const freshMs = 3_000
const sendersMax = 1_000

/** Receives the work in flight that the nodes in one replica report. A replica can have several, as in a Node cluster. */
export async function receiveWorkReports({ network, clock }: Runtime): Promise<WorkReports> {
  const bySender = new Map<string, { readonly count: number; readonly atMs: number }>()
  const socket = await network.bind('127.0.0.1:0', ({ bytes, source }) => {
    const text = new TextDecoder().decode(bytes)
    if (!/^\d{1,9}$/.test(text) || (bySender.size >= sendersMax && !bySender.has(source))) return
    bySender.set(source, { count: Number(text), atMs: clock.monotonicMs() })
  })
  return {
    port: Number(socket.address.split(':').at(-1)),
    inFlight() {
      let total: number | undefined
      for (const [sender, { count, atMs }] of bySender) {
        if (clock.monotonicMs() - atMs > freshMs) bySender.delete(sender)
        else total = (total ?? 0) + count
      }
      return total
    },
    close: () => socket.close(),
  }
}
