/**
 * Convergence: once writes have stopped and the network has healed, all replicas hold the same data, including every
 * acknowledged write.
 */
import type { Value } from '../history.ts'
import { type CheckReport, createFindings } from './findings.ts'

export interface Replica {
  readonly name: string
  /** What it held at the end: elements of a set, or `key=value` of a map. In any order. */
  readonly holds: readonly Value[]
}

export interface Updates {
  /** Must be held at the end. Leave out what a later update may have replaced. */
  readonly acknowledged?: readonly Value[]
  /** All attempted writes, if known. Any other value is reported as a phantom. */
  readonly attempted?: readonly Value[]
}

export type ConvergenceFinding = 'diverged' | 'lost' | 'phantom'

/** Checks that all replicas end with the same data, and that no acknowledged write is missing. */
export function checkConvergence(
  replicas: readonly Replica[],
  { acknowledged = [], attempted }: Updates = {},
): CheckReport<ConvergenceFinding> {
  const found = createFindings<ConvergenceFinding>()
  const sets = replicas.map(({ name, holds }) => ({ name, held: new Set(holds) }))
  const allowed = attempted === undefined ? undefined : new Set(attempted)
  const [first] = sets
  for (const { name, held } of sets) {
    if (first !== undefined && differs(first.held, held)) {
      found.add('diverged', `${name} and ${first.name} do not hold the same`)
    }
    for (const value of acknowledged) {
      if (!held.has(value)) found.add('lost', `${name} lacks ${String(value)}`)
    }
    for (const value of held) {
      if (allowed?.has(value) === false) found.add('phantom', `${name} holds ${String(value)}`)
    }
  }
  return found.report(replicas.length > 0)
}

function differs(left: ReadonlySet<Value>, right: ReadonlySet<Value>): boolean {
  return left.size !== right.size || [...left].some((value) => !right.has(value))
}
