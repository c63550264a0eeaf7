/**
 * A process is a program and its current incarnation, if any. Each start creates a new incarnation, which keeps nothing of the
 * previous one except what is on disk.
 */

import type { Runtime } from '../../../core/runtime/runtime.ts'
import { hashText, mix } from '../seeded-random.ts'
import type { SimulationContext } from '../simulation-context.ts'
import { createIncarnation, type Incarnation } from './incarnation.ts'
import { registerRuntime } from './pending-work.ts'
import { createRuntime } from './process-runtime.ts'
import type { ProcessRole, SimulatedMachine, SimulatedProcess } from './types.ts'

export interface ProcessEvents {
  /** A new incarnation has started. */
  started(process: SimulatedProcess): void
  /** Its program returned. */
  ended(process: SimulatedProcess, incarnation: Incarnation): void
  /** Its program, a task or a callback of it threw. */
  threw(process: SimulatedProcess, what: string, error: unknown): void
}

export function createProcess(
  core: SimulationContext,
  machine: SimulatedMachine,
  process: string,
  role: ProcessRole,
  main: (runtime: Runtime) => Promise<void>,
  events: ProcessEvents,
  owners: Map<Incarnation, SimulatedProcess>,
): SimulatedProcess {
  const name = `${machine.name}/${process}`
  const key = mix(core.key, hashText(name))
  let startCount = 0
  let finished = false
  let current: Incarnation | undefined

  const self: SimulatedProcess = {
    name,
    machine,
    role,
    alive: () => current?.alive === true,
    finished: () => finished,
    leaveOut() {
      finished = true
    },
    start() {
      if (current?.alive || finished) return
      if (!machine.isUp()) {
        machine.interrupted.add(self)
        return
      }
      const owner = createIncarnation(name, mix(key, ++startCount))
      current = owner
      owners.set(owner, self)
      events.started(self)
      const onError = (what: string, error: unknown): void => {
        if (owner.alive) events.threw(self, what, error)
      }
      const onReturn = (): void => {
        if (!owner.alive) return
        finished = true
        self.end('exit')
        events.ended(self, owner)
      }
      core.scheduler.after(owner, 0, 'start', () => {
        core.recorder?.mark('start', name, startCount === 1 ? '' : `life ${startCount}`)
        const runtime = createRuntime(core, machine, process, owner, (task, error) =>
          onError(`task ${task} of ${name}`, error),
        )
        owner.runtime = runtime
        registerRuntime(runtime, owner, role.awaited)
        Promise.resolve()
          .then(() => main(runtime))
          .then(onReturn, (error: unknown) => onError(role.title ?? name, error))
      })
    },
    end(death) {
      if (current === undefined) return
      if (current.alive) core.recorder?.mark(death, name, '')
      core.scheduler.end(current, death)
      owners.delete(current)
    },
    pause(durationMs) {
      if (!current?.alive) return
      const untilUs = core.scheduler.nowUs() + Math.ceil(durationMs * 1_000)
      core.recorder?.mark('pause', name, `${durationMs} ms`, untilUs)
      current.pausedUntilUs = Math.max(current.pausedUntilUs, untilUs)
    },
    resume() {
      if (current !== undefined) core.scheduler.resume(current)
    },
  }
  return self
}
