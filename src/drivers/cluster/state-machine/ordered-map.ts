/**
 * A sorted map that is split into pages of bounded size, so that updates stay cheap as it grows. Snapshots share pages by
 * copy-on-write, and can be read while the map changes.
 *
 * Keys are compared by UTF-16 code units, which gives the same order on every machine.
 */
import type { Meter } from '../quota/sizes.ts'

export interface OrderedMap<Value> {
  get(key: string): Value | undefined
  set(key: string, value: Value): void
  /** @returns whether it was there. */
  delete(key: string): boolean
  /** Walks upwards from the first key that is `from` or above. The map must not change meanwhile. */
  from(from: string): IterableIterator<readonly [key: string, value: Value]>
  first(): readonly [key: string, value: Value] | undefined
  /** The values as they are now, in order of key. */
  snapshot(): Iterable<Value>
  clear(): void
  readonly size: number
}

interface Page<Value> {
  keys: string[]
  values: Value[]
  /** Whether a snapshot refers to this page, which must then be copied before a change. */
  shared: boolean
}

const pageMax = 256
const noBytes = (): number => 0

/** With a meter, the map keeps it up to date with the sizes of its values, which must be immutable. */
export function orderedMap<Value>(
  meter?: Meter,
  bytesOf: (value: Value) => number = noBytes,
): OrderedMap<Value> {
  // No page is empty, except the only one.
  let pages: Page<Value>[] = [{ keys: [], values: [], shared: false }]
  let size = 0

  function pageFor(key: string): number {
    let low = 0
    let high = pages.length - 1
    while (low < high) {
      const middle = (low + high + 1) >> 1
      if ((pages[middle]?.keys[0] ?? '') <= key) low = middle
      else high = middle - 1
    }
    return low
  }

  function writablePage(index: number): Page<Value> {
    const page = pages[index]
    if (page === undefined) throw new RangeError(`there is no page ${index}`)
    if (!page.shared) return page
    const copy = { keys: page.keys.slice(), values: page.values.slice(), shared: false }
    pages[index] = copy
    return copy
  }

  function split(index: number, { keys, values }: Page<Value>): void {
    const half = keys.length >> 1
    const upper = { keys: keys.splice(half), values: values.splice(half), shared: false }
    pages.splice(index + 1, 0, upper)
  }

  function* walk(from: string): IterableIterator<readonly [string, Value]> {
    for (let index = pageFor(from); index < pages.length; index += 1) {
      const { keys, values } = pages[index] as Page<Value>
      for (let at = lowerBound(keys, from); at < keys.length; at += 1) {
        yield [keys[at] as string, values[at] as Value]
      }
    }
  }

  return {
    get(key) {
      const page = pages[pageFor(key)]
      if (page === undefined) return undefined
      const at = lowerBound(page.keys, key)
      return page.keys[at] === key ? page.values[at] : undefined
    },
    set(key, value) {
      const index = pageFor(key)
      const page = writablePage(index)
      const at = lowerBound(page.keys, key)
      if (meter) meter.bytes += bytesOf(value)
      if (page.keys[at] === key) {
        if (meter) meter.bytes -= bytesOf(page.values[at] as Value)
        page.values[at] = value
        return
      }
      page.keys.splice(at, 0, key)
      page.values.splice(at, 0, value)
      size += 1
      if (page.keys.length > pageMax) split(index, page)
    },
    delete(key) {
      const index = pageFor(key)
      const at = lowerBound(pages[index]?.keys ?? [], key)
      if (pages[index]?.keys[at] !== key) return false
      const page = writablePage(index)
      if (meter) meter.bytes -= bytesOf(page.values[at] as Value)
      page.keys.splice(at, 1)
      page.values.splice(at, 1)
      size -= 1
      if (page.keys.length === 0 && pages.length > 1) pages.splice(index, 1)
      return true
    },
    from: walk,
    first() {
      const page = pages[0]
      const key = page?.keys[0]
      return page === undefined || key === undefined ? undefined : [key, page.values[0] as Value]
    },
    snapshot() {
      for (const page of pages) page.shared = true
      return valuesOf(pages.slice())
    },
    clear() {
      if (meter) for (const value of valuesOf(pages)) meter.bytes -= bytesOf(value)
      pages = [{ keys: [], values: [], shared: false }]
      size = 0
    },
    get size() {
      return size
    },
  }
}

function* valuesOf<Value>(pages: readonly Page<Value>[]): Generator<Value, void, undefined> {
  for (const { values } of pages) yield* values
}

/** Where `key` is, or would have to be put. */
function lowerBound(keys: readonly string[], key: string): number {
  let low = 0
  let high = keys.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((keys[middle] as string) < key) low = middle + 1
    else high = middle
  }
  return low
}
