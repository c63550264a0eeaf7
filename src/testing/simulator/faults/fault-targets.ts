/**
 * Chooses the target of a fault.
 */
import type { SimulatedMachine, SimulatedProcess } from '../machines/types.ts'
import type { RunState } from '../run-state.ts'
import { hashText, mix } from '../seeded-random.ts'
import type { Fault } from '../world.ts'

/**
 * The target `any:123` selects the name with the smallest hash under the salt 123, so a fault keeps its target when shrinking
 * removes other faults. Any other target is a literal name.
 */
function choose(names: readonly string[], target: string): string | undefined {
  if (!target.startsWith('any:')) return names.includes(target) ? target : undefined
  const salt = Number(target.slice(4)) | 0
  const rank = (name: string): number => mix(salt, hashText(name))
  return [...names].sort((left, right) => rank(left) - rank(right))[0]
}

export function chooseProcess({ machines }: RunState, fault: Fault): SimulatedProcess | undefined {
  const processes = [...machines.values()]
    .flatMap((machine) => [...machine.processes.values()])
    .filter((process) => !process.role.protected)
  const name = choose(
    processes.map((process) => process.name),
    fault.target,
  )
  return processes.find((process) => process.name === name)
}

export function chooseMachine(
  { machines }: RunState,
  fault: Fault,
  isEligible: (machine: SimulatedMachine) => boolean,
): SimulatedMachine | undefined {
  const names = [...machines.values()].filter(isEligible).map((machine) => machine.name)
  return machines.get(choose(names, fault.target) ?? '')
}

/** Random faults never crash a machine that runs a client or a protected process. */
export function mayCrash({ processes }: SimulatedMachine): boolean {
  const all = [...processes.values()]
  return all.length > 0 && all.every((process) => !process.role.protected)
}

/** The directions that a partition cuts. A target `a|b` names the two machines. */
export function chooseLinks(
  { machines }: RunState,
  fault: Fault,
): readonly (readonly [string, string])[] {
  const names = [...machines.keys()]
  const [named, other] = fault.target.split('|')
  const source = choose(names, other === undefined ? fault.target : (named ?? ''))
  const rest = names.filter((name) => name !== source)
  const target = other ?? choose(rest, fault.target)
  if (source === undefined || target === undefined) return []
  const targets = fault.amount === 1 && other === undefined ? rest : [target]
  return targets.flatMap((name): (readonly [string, string])[] =>
    fault.kind === 'partition'
      ? [
          [source, name],
          [name, source],
        ]
      : [[source, name]],
  )
}
