/**
 * Compares what an update asked for with what readers would get, when no input reads back exactly as wanted (see `update.ts`).
 *
 * An update has four values. Under a schema that turns cents into euros and derives `name` from `title`:
 *
 * | value | meaning | example |
 * | --- | --- | --- |
 * | an origin's `input` | what was stored | `{ price: 250, title: 'Soap' }` |
 * | its `output`, and `given` | what the function of the update got | `{ price: 2.5, name: 'Soap' }` |
 * | `changed` | what the function returned | `{ price: 2.5, name: 'Lye' }` |
 * | `read` | what readers would get after the write | `{ price: 2.5, name: 'Soap' }` |
 *
 * `read` may differ from `changed` in a member that the user has changed, because a schema may round, sort or trim new values.
 * `findDamage` looks for the two differences that are not acceptable, and the update is then refused:
 * - `ignored`: a changed member reads back with its old value, as `name` does above.
 * - `converted`: a member that the user left alone reads back with another value, such as `price: 0.025`.
 *
 * It does not notice a changed member that the schema converts, such as `price: 3` read as 0.03. That is the same as a `set` of that
 * value. Equal values have the same `id` in their `Shape`.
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
  /** The stored value, before and after the schema. There are several after concurrent writes to replicas. */
  readonly origins: readonly Origin[]
  /** What the function of the update got. */
  readonly given: Shape | undefined
  /** What it returned. */
  readonly changed: Shape
  /** What readers would get. */
  readonly read: Shape | undefined
}

export interface Damage {
  /** A change has no effect, or something that was not changed has another value. */
  readonly kind: 'ignored' | 'converted'
  readonly path: readonly unknown[]
}

/** What a write would do that the update did not ask for. It descends to the first member that is damaged. */
export function findDamage(comparison: Comparison): Damage | undefined {
  const { origins, given, changed, read } = comparison
  // A new member has no old value that could be converted again. One that the schema strips is not read at all.
  if (given === undefined || read === undefined) return undefined
  if (changed.id === read.id) return undefined
  // An unchanged member with an origin is written in its stored form. If it still reads differently, the schema computes it from
  // other members, as it does a total.
  const keepsStoredForm = origins.some(({ output }) => output.id === changed.id)
  if (keepsStoredForm) return undefined

  const shapes = [given, changed, read]
  if (shapes.every(isKeyed)) return findDamagedMember(comparison)
  const isConverted = shapes.every(isSequence)
    ? hasConvertedElements(origins, given, changed, read)
    : changed.id === given.id
  return isConverted ? { kind: 'converted', path: [] } : undefined
}

function findDamagedMember({ origins, given, changed, read }: Comparison): Damage | undefined {
  // A key that only the input has, such as `title`, may be the source of one that only the output has, such as `name`.
  const mayRename = origins.some((origin) => strippedKeys(origin).length > 0)
  for (const [key, member] of changed.members) {
    const inner = {
      origins: originsOfMember(origins, key),
      given: given?.members.get(key),
      changed: member,
      read: read?.members.get(key),
    }
    const isStoredUnderKey = inner.origins.length > 0
    if (isStoredUnderKey) {
      const damage = findDamage(inner)
      if (damage !== undefined) return { ...damage, path: [key, ...damage.path] }
      continue
    }
    // The schema has added this member. A purely computed one may ignore a change, but a renamed one would lose it.
    const wasChanged = member.id !== inner.given?.id
    const readsAsBefore = inner.given !== undefined && inner.given.id === inner.read?.id
    if (mayRename && wasChanged && readsAsBefore) return { kind: 'ignored', path: [key] }
  }
  return undefined
}

/**
 * A schema may sort or filter a list, so elements are counted instead of paired. Each element that is read must be one that the
 * update left alone, or stand for one that it added or edited.
 *
 * Given `[2.5, 4]` and changed to `[2.5, 4, 7]`, one element is new. Reading `[2.5, 4, 0.07]` leaves one unexplained, which
 * is that one. Reading `[0.025, 0.04, 0.07]` leaves three, so untouched elements were converted.
 */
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
  // Only stored members identify an element. Those that the schema adds, such as a rank, may change with the list.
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
  const addedOrEdited = changed.members.size - untouched.length
  const unexplained = read.members.size - intersection(contentsOf(read), untouched).length
  return unexplained > addedOrEdited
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
