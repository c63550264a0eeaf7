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

export function createFaultController(runState: RunState): FaultController {
  const { scheduler, environment, trace, conditions, recorder } = runState.core
  // When faults of one kind overlap, the strongest applies.
  const levels = new Map<FaultKind, number[]>()

  function strongest(kind: FaultKind): number {
    return Math.max(0, ...(levels.get(kind) ?? []))
  }

  function applyLevels(): void {
    conditions.datagramLoss = strongest('datagram-loss')
    conditions.datagramDisorder = strongest('datagram-disorder')
    conditions.datagramCopies = Math.max(conditions.datagramLoss, conditions.datagramDisorder) / 2
    conditions.hintLoss = strongest('hint-loss')
    conditions.networkDelayUs = strongest('slow-network') * 1_000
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
      : injector(runState, fault)
  }

  function onDue(fault: Fault): void {
    if (runState.healed) return
    const injection = inject(fault)
    if (injection === undefined) return
    runState.core.progress.recordFault(fault.kind)
    trace.note(scheduler.nowUs(), 'fault', fault.kind, `${fault.id} ${injection.whom}`)
    const band = recorder?.band(fault.kind, `${fault.id} ${injection.whom}`)
    scheduler.after(environment, Math.ceil(fault.durationMs * 1_000), 'fault over', () => {
      if (runState.healed) return
      if (band !== undefined) recorder?.end(band)
      injection.end()
    })
  }

  function recordManual(kind: string, text: string): void {
    runState.core.progress.recordFault()
    trace.note(scheduler.nowUs(), 'by hand', kind, text)
    recorder?.mark('note', undefined, `by hand: ${kind} ${text}`)
  }

  return {
    byHand: {
      partition(source, target, options = {}) {
        recordManual('partition', `${source}${options.oneWay === true ? '>' : '|'}${target}`)
        conditions.cut(source, target)
        if (options.oneWay !== true) conditions.cut(target, source)
      },
      heal() {
        trace.note(scheduler.nowUs(), 'by hand', 'heal', '')
        levels.clear()
        conditions.clear()
      },
      loss(share) {
        recordManual('loss', `${share}`)
        conditions.datagramLoss = share
        conditions.hintLoss = share
      },
      hangDisk(machine) {
        recordManual('disk-hang', machine)
        return conditions.hangDisk(runState.machine(machine).name)
      },
      stepWallClock(machine, byMs) {
        recordManual('step of the wall clock', `${machine} ${byMs}`)
        runState.machine(machine).clock.stepWall(byMs)
      },
    },
    plan(fault) {
      scheduler.after(environment, Math.ceil(fault.atMs * 1_000), 'fault due', () => onDue(fault))
    },
    healAll() {
      levels.clear()
      conditions.clear()
      for (const machine of runState.machines.values()) {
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
