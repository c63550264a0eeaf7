/**
 * Compares what an update asked for with what readers would get.
 *
 * No input may read back exactly as wanted, because a schema may round, sort or derive members. That is harmless where the
 * user has changed them. `findDamage` looks for the two cases that are not: a change that is ignored, and an untouched member
 * that the schema converts a second time.
 */
import { type Origin, originsOfMember, strippedKeys } from './input-forms.ts'
import { pairElements } from './pairing.ts'
import { isKeyed, isSequence, type Shape } from './shape.ts'

/** How many members differ, at any depth. The order of a list does not count, because a schema may sort it. */
export function countDifferences(wanted: Shape | undefined, read: Shape | undefined): number {
  if (wanted?.id === read?.id) return 0
  if (wanted === undefined || read === undefined) return 1
  let count = 0
  if (isKeyed(wanted) && isKeyed(read)) {
    for (const key of new Set([...wanted.members.keys(), ...read.members.keys()])) {
      count += countDifferences(wanted.members.get(key), read.members.get(key))
    }
    return count
  }
  if (!isSequence(wanted) || !isSequence(read)) return 1
  const elements = [...wanted.members.values()]
  const found = [...read.members.values()]
  const pairs = pairElements(elements, found)
  for (const [at, element] of elements.entries()) {
    const pair = found[pairs[at] ?? -1]
    count += pair ? countDifferences(element, pair) : 1 + element.members.size
  }
  return count
}

export interface Comparison {
  readonly origins: readonly Origin[]
  /** What the function of the update got. */
  readonly given: Shape | undefined
  /** What it returned. */
  readonly changed: Shape
  readonly read: Shape | undefined
}

export interface Damage {
  /** A change has no effect, or something that was not changed has another value. */
  readonly kind: 'ignored' | 'converted'
  readonly path: readonly unknown[]
}

/** What a write would do that the update did not ask for. */
export function findDamage(comparison: Comparison): Damage | undefined {
  const { origins, given, changed, read } = comparison
  if (given === undefined || read === undefined || changed.id === read.id) return undefined
  // The stored form is kept. Its output may follow another member, as a total does.
  if (origins.some(({ output }) => output.id === changed.id)) return undefined
  if ([given, changed, read].every(isKeyed)) return findDamagedMember(comparison)
  const isConverted = [given, changed, read].every(isSequence)
    ? hasConvertedElements(origins, given, changed, read)
    : changed.id === given.id
  return isConverted ? { kind: 'converted', path: [] } : undefined
}

function findDamagedMember({ origins, given, changed, read }: Comparison): Damage | undefined {
  const mayRename = origins.some((origin) => strippedKeys(origin).length > 0)
  for (const [key, member] of changed.members) {
    const inner = {
      origins: originsOfMember(origins, key),
      given: given?.members.get(key),
      changed: member,
      read: read?.members.get(key),
    }
    if (inner.origins.length === 0) {
      const hasOldValue = inner.given !== undefined && inner.given.id === inner.read?.id
      if (mayRename && hasOldValue && member.id !== inner.given?.id)
        return { kind: 'ignored', path: [key] }
      continue
    }
    const damage = findDamage(inner)
    if (damage !== undefined) return { ...damage, path: [key, ...damage.path] }
  }
  return undefined
}

/** Each element that is read must be one that the update left alone, or stand for one that it added or edited. */
function hasConvertedElements(
  origins: readonly Origin[],
  given: Shape,
  changed: Shape,
  read: Shape,
): boolean {
  const storedKeys = new Set(
    origins
      .flatMap(({ input }) => [...input.members.values()])
      .flatMap((element) => [...element.members.keys()]),
  )
  // Members that the schema adds, such as a rank, may change with the list.
  const contentOf = (element: Shape): unknown =>
    isKeyed(element)
      ? [...element.members]
          .filter(([key]) => storedKeys.has(key))
          .map(([key, { id }]) => `${String(key)}=${id}`)
          .sort()
          .join()
      : element.id
  const contentsOf = (list: Shape): unknown[] => Array.from(list.members.values(), contentOf)
  const untouched = intersection(contentsOf(changed), contentsOf(given))
  const unexplained = read.members.size - intersection(contentsOf(read), untouched).length
  return unexplained > changed.members.size - untouched.length
}

/** Of two multisets. */
function intersection(one: readonly unknown[], other: readonly unknown[]): unknown[] {
  const counts = new Map<unknown, number>()
  for (const item of other) counts.set(item, (counts.get(item) ?? 0) + 1)
  return one.filter((item) => {
    const count = counts.get(item) ?? 0
    counts.set(item, count - 1)
    return count > 0
  })
}
