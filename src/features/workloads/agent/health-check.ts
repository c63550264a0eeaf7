/**
 * Checks the health of one process and measures it, from its start to its exit. The checks run outside the process, so they
 * also detect a blocked event loop.
 */
import type { Child } from '../../../core/runtime/processes/child-processes.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { ReplicaReport } from '../workload/records.ts'
import type { HealthCheck } from '../workload/specification.ts'

export type Vitals = Omit<ReplicaReport, 'id' | 'restarts' | 'lastExit' | 'crashedAfterMs'>

export interface HealthTarget {
  readonly child: Child
  readonly health: Required<HealthCheck> | undefined
  readonly port: number | undefined
  /** Called when the state changes. */
  changed(): void
}

/**
 * A replica without a health check is ready after this time. The delay stops a release that crashes at startup from replacing
 * all replicas.
 */
const readyAfterMs = 1_000
/** Processor time comes in ticks of 10 ms, so shorter samples are mostly noise. */
const sampleMsMin = 500

export function startHealthChecks(
  runtime: Runtime,
  { child, health, port, changed }: HealthTarget,
): () => Vitals {
  const { clock, timers, network, tasks } = runtime
  const startedMs = clock.monotonicMs()
  const uptimeMs = () => clock.monotonicMs() - startedMs
  const exited = new AbortController()
  const { signal } = exited
  const pause = (delayMs: number) =>
    sleep(timers, Math.max(0, delayMs), { signal, background: true }).catch(() => {})
  let state: Vitals['state'] = 'starting'
  let stateSinceMs = 0
  let missedChecks = 0
  let latencyMs: number | undefined
  let sample: { readonly atMs: number; readonly cpuMs: number; readonly cpu?: number } | undefined

  function setState(next: Vitals['state']): void {
    if (next === state) return
    state = next
    stateSinceMs = Math.round(uptimeMs())
    changed()
  }

  async function probe({ path, everyMs, startMs }: Required<HealthCheck>): Promise<void> {
    const sentMs = uptimeMs()
    const address = '127.0.0.1'
    const timeoutMs = Math.min(everyMs, 600_000)
    const url = `http://${address}:${port}${path}`
    const response = await network
      .request({ method: 'GET', url, address, headers: {}, timeoutMs, signal })
      .catch(() => undefined)
    if (response !== undefined) {
      missedChecks = 0
      latencyMs = Math.round(uptimeMs() - sentMs)
      setState(response.status < 400 ? 'ready' : 'unready')
    } else if (state !== 'starting' || sentMs >= startMs) {
      missedChecks += 1
      setState('unready')
    }
    // A starting replica is probed more often, so that it becomes ready as soon as possible.
    const soonMs = Math.min(everyMs, 20 + sentMs / 4)
    await pause(state === 'starting' ? soonMs : sentMs + everyMs - uptimeMs())
  }

  tasks.spawn('copy-exit', () => child.exited.then(() => exited.abort()))
  tasks.spawn('copy-health', async () => {
    if (health === undefined) return pause(readyAfterMs).then(() => setState('ready'))
    while (!signal.aborted) await probe(health)
  })

  return () => {
    const usage = child.usage()
    const atMs = Math.round(uptimeMs())
    // CPU time during startup does not reflect the load.
    if (usage === undefined || state === 'starting') sample = undefined
    else if (sample === undefined) sample = { atMs, cpuMs: usage.cpuMs }
    else if (atMs - sample.atMs >= sampleMsMin) {
      const cpu = Math.max(0, usage.cpuMs - sample.cpuMs) / (atMs - sample.atMs)
      sample = { atMs, cpuMs: usage.cpuMs, cpu: Number(cpu.toFixed(3)) }
    }
    const measured = { cpu: sample?.cpu, memoryMb: usage && Number(usage.memoryMb.toFixed(1)) }
    const times = { uptimeMs: atMs, readyMs: state === 'ready' ? atMs - stateSinceMs : 0 }
    return {
      state,
      pid: child.pid(),
      port,
      ...times,
      unanswered: missedChecks,
      latencyMs,
      ...measured,
    }
  }
}
