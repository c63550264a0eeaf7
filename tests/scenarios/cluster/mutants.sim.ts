/**
 * Mistakes that are easily made in a replicated machine and its clock, each as a small change of the real
 * parts, to show that the checkers would find them.
 */

import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import type { LeaderClock } from '../../../src/drivers/cluster/leader-clock.ts'
import type { MemberOverrides } from '../../../src/drivers/cluster/member.ts'
import {
  type Command,
  decodeCommand,
  encodeCommand,
} from '../../../src/drivers/cluster/state-machine/command.ts'
import type { ClusterMachine } from '../../../src/drivers/cluster/state-machine/state-machine.ts'
import type { FaultKind } from '../../../src/testing/simulator/faults/fault-kind.ts'
import type { ClusterScenarioOptions } from './cluster.sim.ts'

export interface Mutant {
  readonly name: string
  /** Any of these is right. */
  readonly verdicts: readonly string[]
  readonly setup: ClusterScenarioOptions
  /** Default: all that a cluster must survive. */
  readonly faults?: readonly FaultKind[]
  /** Within how many seeds it must be found. */
  readonly seeds: number
  /** A little before the first seed that finds it. Default 1. */
  readonly firstSeed?: number
}

type Plant = (runtime: Runtime, machine: ClusterMachine) => MemberOverrides

/** Every snapshot is changed on its way back into the machine. */
function restoredThrough(change: (line: string) => string): Plant {
  return (_, machine) => ({
    machine: {
      ...machine,
      get state() {
        return machine.state
      },
      beginRestore() {
        const decoder = new TextDecoder()
        let text = ''
        return {
          add(piece) {
            text += decoder.decode(piece, { stream: true })
          },
          finish: () =>
            machine.restore([new TextEncoder().encode(text.split('\n').map(change).join('\n'))]),
        }
      },
    },
  })
}

/** Every command is changed before it is carried out. */
function appliedThrough(change: (command: Command, machine: ClusterMachine) => Command): Plant {
  return (_, machine) => ({
    machine: {
      ...machine,
      get state() {
        return machine.state
      },
      apply(index, bytes) {
        const command = decodeCommand(bytes)
        if (command === undefined) return machine.apply(index, bytes)
        return machine.apply(index, encodeCommand(change(command, machine)))
      },
    },
  })
}

function stampedBy(nowMs: (runtime: Runtime, real: number) => () => number): Plant {
  return (runtime) => ({
    clock(real): LeaderClock {
      let own: (() => number) | undefined
      return {
        close: () => real.close(),
        stamp() {
          const stamp = real.stamp()
          if (stamp === undefined) return undefined
          own ??= nowMs(runtime, stamp.nowMs)
          return { term: stamp.term, nowMs: own() }
        },
      }
    },
  })
}

const without = (line: string, word: string, change: (value: never) => unknown): string => {
  if (!line.startsWith(`["${word}"`)) return line
  const [, value] = JSON.parse(line) as [string, never]
  return JSON.stringify([word, change(value)])
}

/**
 * A member alone comes back from a snapshot after every death, and every command is soon in one; and a client
 * that is cut off asks again.
 */
const alone = {
  faults: ['partition', 'one-way-partition', 'kill', 'machine-crash', 'half-open'],
  setup: { members: 1, snapshotEveryEntries: 3, compared: false },
} as const

export const mutants: readonly Mutant[] = [
  {
    name: 'the numbers of commands are ignored',
    verdicts: ['linearizable(record)'],
    seeds: 60,
    ...alone,
    setup: {
      ...alone.setup,
      parts: ['records'],
      setup: appliedThrough(({ number: _, ...command }) => command),
    },
  },
  {
    name: 'the answers are missing from snapshots',
    verdicts: ['linearizable(record)'],
    seeds: 150,
    // The member must die after it has applied a command and taken a snapshot, and its reply must be lost.
    faults: ['one-way-partition', 'kill'],
    setup: {
      ...alone.setup,
      snapshotEveryEntries: 1,
      parts: ['records'],
      setup: restoredThrough((line) =>
        without(line, 'client', (client: object) => ({ ...client, answers: [] })),
      ),
    },
  },
  {
    name: 'tokens follow the clock alone after a snapshot is restored',
    verdicts: ['identity', 'order', 'exclusion', 'fence'],
    seeds: 200,
    firstSeed: 136,
    faults: [...alone.faults, 'wall-clock-step'],
    setup: {
      ...alone.setup,
      parts: ['leases'],
      setup: restoredThrough((line) =>
        without(line, 'machine', (counts: object) => ({
          ...counts,
          lastNumber: '~n0',
          wallOffsetMs: 0,
        })),
      ),
    },
  },
  {
    name: 'each leader stamps by its own clock',
    verdicts: ['exclusion', 'fence'],
    seeds: 20,
    setup: {
      parts: ['leases'],
      compared: false,
      setup: stampedBy((runtime) => () => Math.floor(runtime.clock.monotonicMs())),
    },
  },
  {
    name: 'a leader who leads again counts on from where it first began: leases get shorter',
    verdicts: ['exclusion', 'fence'],
    seeds: 40,
    setup: {
      parts: ['leases'],
      compared: false,
      setup: stampedBy((runtime, firstMs) => {
        const beganMs = runtime.clock.monotonicMs()
        return () => firstMs + Math.floor(runtime.clock.monotonicMs() - beganMs)
      }),
    },
  },
  {
    name: 'whoever registers takes the key from its living owner',
    verdicts: ['ghost'],
    seeds: 10,
    setup: {
      parts: ['registry'],
      compared: false,
      setup: appliedThrough((command, machine) => {
        const [, key] = command.with
        if (command.call === 'registry.register') {
          const { registry } = machine.keyspace(command.in ?? '')
          const [there] = registry.list(String(key))
          if (there) registry.deregister(there.incarnation, there.key)
        }
        return command
      }),
    },
  },
]
