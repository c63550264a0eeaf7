/**
 * An append-only list reveals its version order: a read of `[1 2 3]` shows the order of three appends. The longest read of a
 * key therefore fixes that order, and shorter reads are prefixes of it. Elements are unique, so each identifies its writer.
 *
 * A transaction is identified by its index in the history. Version n of a list is its first n elements, so version 0 is empty.
 * Example: T0 appends 1, T1 appends 2 and 3, T2 reads [1], T3 reads [1 2 3], and T4 appends 4. Then `order` is [1 2 3],
 * `readers[1]` is [T2], `readers[3]` is [T3], `intermediate` is {2} and `unseen` is [4].
 */
import type { Budget } from '../budget.ts'
import type { ListTransaction, Scalar } from '../transaction.ts'

export interface ListKey {
  readonly key: Scalar
  /** The first of the longest reads of committed transactions, each element once. */
  order: readonly Scalar[]
  /** The index of each element in `order`. */
  readonly places: Map<Scalar, number>
  /** Who appended each element; also transactions that aborted. */
  readonly writers: Map<Scalar, number>
  /** Elements after which the same transaction appended another. */
  readonly intermediate: Set<Scalar>
  /** `readers[n]`: the committed transactions whose read ended with `order[n - 1]`, or was empty if n is 0. May have holes. */
  readonly readers: number[][]
  /** Whether every committed read is a prefix of `order`. It starts as true, and is valid only after `findListAnomalies`. */
  consistent: boolean
  /** Elements that no read contains, and whose writer did not abort. */
  readonly unseen: Scalar[]
}

export interface ListIndex {
  readonly keys: ReadonlyMap<Scalar, ListKey>
  /** Why nothing can be inferred: an element was appended twice. */
  readonly ambiguous: string | undefined
}

function emptyKey(key: Scalar): ListKey {
  return {
    key,
    order: [],
    places: new Map(),
    writers: new Map(),
    intermediate: new Set(),
    readers: [],
    consistent: true,
    unseen: [],
  }
}

/**
 * Whether a committed read contains the element. If all reads are prefixes of `order`, the length of the read decides that in
 * constant time. This relies on `consistent`, so `findListAnomalies` must have run.
 */
export function readContains(
  list: ListKey,
  read: readonly Scalar[] | null,
  element: Scalar,
): boolean {
  if (!list.consistent) return read?.includes(element) === true
  return (list.places.get(element) ?? Number.POSITIVE_INFINITY) < (read?.length ?? 0)
}

export function buildListIndex(history: readonly ListTransaction[], budget: Budget): ListIndex {
  const keys = new Map<Scalar, ListKey>()
  const getList = (key: Scalar): ListKey => {
    const existing = keys.get(key)
    if (existing !== undefined) return existing
    const created = emptyKey(key)
    keys.set(key, created)
    return created
  }
  for (const [index, { steps, status }] of history.entries()) {
    const lastAppended = new Map<Scalar, Scalar>()
    for (const step of steps) {
      budget.spend(1)
      const list = getList(step.key)
      if (step.kind === 'append') {
        const other = list.writers.get(step.value)
        if (other !== undefined) return { keys, ambiguous: duplicateText(step, other, index) }
        list.writers.set(step.value, index)
        const earlier = lastAppended.get(step.key)
        if (earlier !== undefined) list.intermediate.add(earlier)
        lastAppended.set(step.key, step.value)
      } else if (status === 'committed' && (step.value?.length ?? 0) > list.order.length) {
        list.order = step.value ?? []
      }
    }
  }
  for (const list of keys.values()) indexElements(list, history, budget)
  indexReaders(keys, history, budget)
  return { keys, ambiguous: undefined }
}

function duplicateText(
  step: { key: Scalar; value: Scalar },
  first: number,
  second: number,
): string {
  const what = `${String(step.value)} was appended to ${String(step.key)}`
  return `${what} by T${first} and by T${second}: elements must be unique for each key`
}

function indexElements(list: ListKey, history: readonly ListTransaction[], budget: Budget): void {
  budget.spend(list.order.length + list.writers.size)
  for (const element of list.order) {
    if (!list.places.has(element)) list.places.set(element, list.places.size)
  }
  // The longest read repeats an element. `findListAnomalies` reports that read, because it no longer matches `order`.
  if (list.places.size < list.order.length) list.order = [...list.places.keys()]
  for (const [element, writer] of list.writers) {
    if (!list.places.has(element) && history[writer]?.status !== 'aborted') {
      list.unseen.push(element)
    }
  }
}

function indexReaders(
  keys: ReadonlyMap<Scalar, ListKey>,
  history: readonly ListTransaction[],
  budget: Budget,
): void {
  for (const [index, { steps, status }] of history.entries()) {
    if (status !== 'committed') continue
    budget.spend(steps.length)
    for (const step of steps) {
      if (step.kind !== 'read') continue
      const list = keys.get(step.key)
      const last = step.value?.at(-1)
      // The version is -1 if the last element is not in `order`. Such a read is left to `linkStrayReads`.
      const version = last === undefined ? 0 : (list?.places.get(last) ?? -2) + 1
      if (list === undefined || version < 0) continue
      const readers = list.readers[version] ?? []
      list.readers[version] = readers
      if (readers.at(-1) !== index) readers.push(index)
    }
  }
}
