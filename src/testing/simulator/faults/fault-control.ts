/**
 * Injects faults, either manually from a scenario or from a plan. A fault is undone when it ends or when the run heals. A
 * fault whose target is missing or dead has no effect and is not counted.
 */

import type { RunState } from '../run-state.ts'
import type { Fault, FaultControl } from '../world.ts'
import { type Injection, injectors } from './fault-injectors.ts'
import type { FaultKind } from './fault-kind.ts'

export interface FaultController {
  readonly byHand: FaultControl
  /** Schedules the fault for its `atMs`. */
  plan(fault: Fault): void
  /** Restores all links and clocks, restarts the machines, and restarts or resumes the processes. */
  healAll(): void
}

export function createFaultController(stage: RunState): FaultController {
  const { scheduler, nature, trace, weather, recorder } = stage.core
  // When faults of one kind overlap, the strongest applies.
  const levels = new Map<FaultKind, number[]>()

  function strongest(kind: FaultKind): number {
    return Math.max(0, ...(levels.get(kind) ?? []))
  }

  function applyLevels(): void {
    weather.datagramLoss = strongest('datagram-loss')
    weather.datagramDisorder = strongest('datagram-disorder')
    weather.datagramCopies = Math.max(weather.datagramLoss, weather.datagramDisorder) / 2
    weather.hintLoss = strongest('hint-loss')
    weather.networkDelayUs = strongest('slow-network') * 1_000
  }

  function raiseLevel(kind: FaultKind, amount: number): Injection {
    levels.set(kind, [...(levels.get(kind) ?? []), amount])
    applyLevels()
    return {
      whom: `${amount}`,
      end() {
        const remaining = [...(levels.get(kind) ?? [])]
        remaining.splice(remaining.indexOf(amount), 1)
        levels.set(kind, remaining)
        applyLevels()
      },
    }
  }

  function inject(fault: Fault): Injection {
    const injector = injectors[fault.kind]
    return injector === undefined
      ? raiseLevel(fault.kind, fault.amount ?? 0)
      : injector(stage, fault)
  }

  function onDue(fault: Fault): void {
    if (stage.healed) return
    const injection = inject(fault)
    if (injection === undefined) return
    stage.core.progress.recordFault(fault.kind)
    trace.note(scheduler.nowUs(), 'fault', fault.kind, `${fault.id} ${injection.whom}`)
    const band = recorder?.band(fault.kind, `${fault.id} ${injection.whom}`)
    scheduler.after(nature, Math.ceil(fault.durationMs * 1_000), 'fault over', () => {
      if (stage.healed) return
      if (band !== undefined) recorder?.end(band)
      injection.end()
    })
  }

  function recordManual(kind: string, text: string): void {
    stage.core.progress.recordFault()
    trace.note(scheduler.nowUs(), 'by hand', kind, text)
    recorder?.mark('note', undefined, `by hand: ${kind} ${text}`)
  }

  return {
    byHand: {
      partition(source, target, options = {}) {
        recordManual('partition', `${source}${options.oneWay === true ? '>' : '|'}${target}`)
        weather.cut(source, target)
        if (options.oneWay !== true) weather.cut(target, source)
      },
      heal() {
        trace.note(scheduler.nowUs(), 'by hand', 'heal', '')
        levels.clear()
        weather.clear()
      },
      loss(share) {
        recordManual('loss', `${share}`)
        weather.datagramLoss = share
        weather.hintLoss = share
      },
      hangDisk(machine) {
        recordManual('disk-hang', machine)
        return weather.hangDisk(stage.machine(machine).name)
      },
      stepWallClock(machine, byMs) {
        recordManual('step of the wall clock', `${machine} ${byMs}`)
        stage.machine(machine).clock.stepWall(byMs)
      },
    },
    plan(fault) {
      scheduler.after(nature, Math.ceil(fault.atMs * 1_000), 'fault due', () => onDue(fault))
    },
    healAll() {
      levels.clear()
      weather.clear()
      for (const machine of stage.machines.values()) {
        machine.clock.correct()
        machine.restart()
        for (const process of machine.processes.values()) {
          process.resume()
          process.start()
        }
      }
    },
  }
}
