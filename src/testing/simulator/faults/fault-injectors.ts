/**
 * The fault injectors: what each kind of fault does to its target, and how it is undone.
 */

import type { SimulatedMachine } from '../machines/types.ts'
import type { RunState } from '../run-state.ts'
import { createDraws, hashText, mix } from '../seeded-random.ts'
import type { Fault } from '../world.ts'
import type { FaultKind } from './fault-kind.ts'
import { chooseLinks, chooseMachine, chooseProcess, mayCrash } from './fault-targets.ts'

/** An injected fault's target and undo function, or `undefined` if the fault found no target. */
export type Injection = { readonly whom: string; readonly end: () => void } | undefined

type Injector = (runState: RunState, fault: Fault) => Injection

const noop = (): void => {}

/** Omits the kinds that set a shared level of loss or delay. `fault-control.ts` handles those. */
export const injectors: Readonly<Partial<Record<FaultKind, Injector>>> = {
  kill(runState, fault) {
    const process = chooseProcess(runState, fault)
    if (process?.alive() !== true) return undefined
    process.end('kill')
    return { whom: process.name, end: () => process.start() }
  },
  pause(runState, fault) {
    const process = chooseProcess(runState, fault)
    if (process?.alive() !== true) return undefined
    process.pause(fault.durationMs)
    return { whom: process.name, end: noop }
  },
  'machine-crash': powerLoss(() => ({})),
  'torn-write': powerLoss(() => ({ torn: true })),
  'machine-loss': powerLoss((runState) => {
    // A majority of machines must keep their disks, or no replicated system could recover.
    const machines = [...runState.machines.values()].filter(mayCrash)
    const lost = machines.filter((machine) => machine.hasLostDisk()).length
    return lost + 1 <= (machines.length - 1) / 2 ? { lost: true } : undefined
  }),
  suspend(runState, fault) {
    const machine = chooseMachine(runState, fault, mayCrash)
    if (machine?.isUp() !== true) return undefined
    machine.clock.freeze()
    for (const process of machine.processes.values()) process.pause(fault.durationMs)
    return { whom: machine.name, end: () => machine.clock.thaw() }
  },
  partition: partitionLinks,
  'one-way-partition': partitionLinks,
  'stream-break': onStreams('breakSome'),
  'half-open': onStreams('silenceSome'),
  'wall-clock-step': onMachine(({ clock }, amount) => {
    clock.stepWall(amount)
    return () => clock.stepWall(-amount)
  }),
  'wall-clock-drift': onMachine(({ clock }, amount) => {
    clock.driftWall(amount)
    return () => clock.driftWall(0)
  }),
  'wall-clock-freeze': onMachine(({ clock }) => {
    clock.driftWall(-1_000_000)
    return () => clock.driftWall(0)
  }),
  'monotonic-drift': onMachine(({ clock }, amount) => {
    clock.driftMonotonic(amount)
    return () => clock.driftMonotonic(0)
  }),
  'slow-disk': onDisk('factor', 1),
  'disk-full': onDisk('fullShare', 0),
  'sync-failure': onDisk('syncFailureShare', 0),
  'disk-hang'(runState, fault) {
    const machine = chooseMachine(runState, fault, () => true)
    if (machine === undefined) return undefined
    return { whom: machine.name, end: runState.core.conditions.hangDisk(machine.name) }
  },
  'bit-rot'(runState, fault) {
    const location = runState.rot(createDraws(mix(runState.core.key, hashText(fault.target))))
    return location === undefined ? undefined : { whom: location, end: noop }
  },
}

type CrashOptions = { readonly torn?: boolean; readonly lost?: boolean }

function powerLoss(getOptions: (runState: RunState) => CrashOptions | undefined): Injector {
  return (runState, fault) => {
    const machine = chooseMachine(runState, fault, mayCrash)
    const options = machine?.isUp() === true ? getOptions(runState) : undefined
    if (machine === undefined || options === undefined) return undefined
    machine.crash(options)
    return { whom: machine.name, end: () => machine.restart() }
  }
}

function onMachine(change: (machine: SimulatedMachine, amount: number) => () => void): Injector {
  return (runState, fault) => {
    const machine = chooseMachine(runState, fault, () => true)
    if (machine === undefined) return undefined
    const { amount = 0 } = fault
    return { whom: `${machine.name} ${amount}`, end: change(machine, amount) }
  }
}

function onDisk(field: 'factor' | 'fullShare' | 'syncFailureShare', healthy: number): Injector {
  return (runState, fault) => {
    const machine = chooseMachine(runState, fault, () => true)
    if (machine === undefined) return undefined
    const disk = runState.core.conditions.diskOf(machine.name)
    const { amount = 1 } = fault
    disk[field] = amount
    return {
      whom: `${machine.name} ${amount}`,
      end() {
        disk[field] = healthy
      },
    }
  }
}

function onStreams(method: 'breakSome' | 'silenceSome'): Injector {
  return ({ core, network }, fault) => {
    const draws = createDraws(mix(core.key, hashText(fault.target)))
    const count = network.streams[method](() => draws.happens(fault.amount ?? 1))
    return count === 0 ? undefined : { whom: `${count} streams`, end: noop }
  }
}

function partitionLinks(runState: RunState, fault: Fault): Injection {
  const { conditions } = runState.core
  const links = chooseLinks(runState, fault)
  if (links.length === 0) return undefined
  for (const [source, target] of links) conditions.cut(source, target)
  return {
    whom: links.map(([source, target]) => `${source}>${target}`).join(' '),
    end() {
      for (const [source, target] of links) conditions.restore(source, target)
    },
  }
}
