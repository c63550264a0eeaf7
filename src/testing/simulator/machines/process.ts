/**
 * A process is a program and its current incarnation, if any. Each start creates a new incarnation, which keeps nothing of the
 * previous one except what is on disk.
 */

import type { Runtime } from '../../../runtime/runtime.ts'
import type { Core } from '../core.ts'
import { hashText, mix } from '../seeded-random.ts'
import type { ProcessRole, SimulatedMachine, SimulatedProcess } from './contract.ts'
import { type Incarnation, incarnation } from './incarnation.ts'
import { belongsTo } from './pending-work.ts'
import { processRuntime } from './process-runtime.ts'

export interface ProcessEvents {
  /** A new incarnation has started. */
  started(process: SimulatedProcess): void
  /** Its program returned. */
  ended(process: SimulatedProcess, life: Incarnation): void
  /** Its program, a task or a callback of it threw. */
  threw(process: SimulatedProcess, what: string, error: unknown): void
}

export function simulatedProcess(
  core: Core,
  machine: SimulatedMachine,
  process: string,
  role: ProcessRole,
  main: (runtime: Runtime) => Promise<void>,
  events: ProcessEvents,
  owners: Map<Incarnation, SimulatedProcess>,
): SimulatedProcess {
  const name = `${machine.name}/${process}`
  const key = mix(core.key, hashText(name))
  let lives = 0
  let finished = false
  let life: Incarnation | undefined

  const self: SimulatedProcess = {
    name,
    machine,
    role,
    alive: () => life?.alive === true,
    finished: () => finished,
    leaveOut() {
      finished = true
    },
    start() {
      if (life?.alive || finished) return
      if (!machine.isUp()) {
        machine.interrupted.add(self)
        return
      }
      const own = incarnation(name, mix(key, ++lives))
      life = own
      owners.set(own, self)
      events.started(self)
      const failed = (what: string, error: unknown): void => {
        if (own.alive) events.threw(self, what, error)
      }
      const returned = (): void => {
        if (!own.alive) return
        finished = true
        self.end('exit')
        events.ended(self, own)
      }
      core.scheduler.after(own, 0, 'start', () => {
        core.recorder?.mark('start', name, lives === 1 ? '' : `life ${lives}`)
        const runtime = processRuntime(core, machine, process, own, (task, error) =>
          failed(`task ${task} of ${name}`, error),
        )
        own.runtime = runtime
        belongsTo(runtime, own, role.awaited)
        Promise.resolve()
          .then(() => main(runtime))
          .then(returned, (error: unknown) => failed(role.title ?? name, error))
      })
    },
    end(death) {
      if (life === undefined) return
      if (life.alive) core.recorder?.mark(death, name, '')
      core.scheduler.end(life, death)
      owners.delete(life)
    },
    pause(durationMs) {
      if (!life?.alive) return
      const untilUs = core.scheduler.nowUs() + Math.ceil(durationMs * 1_000)
      core.recorder?.mark('pause', name, `${durationMs} ms`, untilUs)
      life.pausedUntilUs = Math.max(life.pausedUntilUs, untilUs)
    },
    resume() {
      if (life !== undefined) core.scheduler.resume(life)
    },
  }
  return self
}
