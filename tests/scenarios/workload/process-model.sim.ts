/**
 * A model of child processes, so that the real agent runs in the simulator. The live tests show that real processes keep
 * the same contract.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type {
  ChildProcesses,
  Program,
  Usage,
} from '../../../src/core/runtime/processes/child-processes.ts'

export interface Behaviour {
  /** SIGTERM. Absent: it exits at once. */
  terminated?(): void
  ended?(): void
  usage?(): Usage
  /** Of a health check. `undefined`: it hangs. */
  answer?(): { readonly status: number; readonly afterMs?: number } | undefined
}

export interface ModelledProcess {
  readonly program: Program
  readonly machine: string
  exit(how: string): void
}

export interface ProcessModel {
  /** For the node of the agent. */
  readonly runtime: Runtime
  readonly alive: ReadonlyMap<ModelledProcess, Behaviour>
  /** One look of the watchdog. @param nowMs of the machine's monotonic clock. */
  enforce(nowMs: number, isParentAlive: boolean): void
}

export function processModel(
  runtime: Runtime,
  machine: string,
  launch: (process: ModelledProcess) => Behaviour,
): ProcessModel {
  const { timers, clock } = runtime
  const alive = new Map<ModelledProcess, Behaviour>()
  let fenceAtMs = 0

  function enforce(nowMs: number, isParentAlive: boolean): void {
    for (const { program, exit } of alive.keys()) {
      if (!isParentAlive || (program.fence && nowMs >= fenceAtMs)) exit('SIGKILL')
    }
  }

  const processes: ChildProcesses = {
    resources: { cpu: 4, memoryMb: 4_096 },
    spawn(program) {
      let resolveExit = (_how: string): void => {}
      const exited = new Promise<string>((resolve) => {
        resolveExit = resolve
      })
      function exit(how: string): void {
        alive.get(process)?.ended?.()
        // By a timer of the parent, which hears nothing while it is paused or dead.
        if (alive.delete(process)) timers.schedule(0, () => resolveExit(how))
      }
      const process = { program, machine, exit }
      if (program.fence && clock.monotonicMs() >= fenceAtMs) resolveExit('fenced')
      else alive.set(process, launch(process))
      return {
        exited,
        pid: () => undefined,
        usage: () => alive.get(process)?.usage?.(),
        terminate(drainMs) {
          const { terminated = () => exit('SIGTERM') } = alive.get(process) ?? {}
          terminated()
          timers.schedule(drainMs, () => exit('SIGKILL'), { background: true })
        },
      }
    },
    fenceAt(atMs) {
      fenceAtMs = atMs
      enforce(clock.monotonicMs(), true)
    },
    close: async () => enforce(0, false),
  }

  const request: Runtime['network']['request'] = async ({ url, timeoutMs }) => {
    const [, requested] =
      [...alive].find(([{ program }]) => url.includes(`:${program.environment.PORT}/`)) ?? []
    const { status, afterMs = 1 } = requested?.answer?.() ?? { status: 0, afterMs: timeoutMs }
    await sleep(timers, Math.min(afterMs, timeoutMs), { background: true })
    if (afterMs >= timeoutMs) throw new UnavailableError(`no answer from ${url}`)
    return { status, headers: {} }
  }
  const network = { ...runtime.network, request }
  return { alive, enforce, runtime: { ...runtime, network, childProcesses: async () => processes } }
}
