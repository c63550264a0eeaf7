/** Helpers for lists. A lazy one computes each element when it is read, so that a statement with a million rows needs no object for each. */

/** An array is one too. */
export interface List<Element> extends Iterable<Element> {
  readonly length: number
  at(index: number): Element | undefined
}

class LazyList<Element> implements List<Element> {
  readonly length: number
  readonly #compute: (index: number) => Element

  constructor(length: number, compute: (index: number) => Element) {
    this.length = length
    this.#compute = compute
  }

  at(index: number): Element | undefined {
    const position = index < 0 ? index + this.length : index
    return position >= 0 && position < this.length ? this.#compute(position) : undefined
  }

  *[Symbol.iterator](): Iterator<Element> {
    for (let index = 0; index < this.length; index++) yield this.#compute(index)
  }
}

export const lazyList = <Element>(
  length: number,
  compute: (index: number) => Element,
): List<Element> => new LazyList(length, compute)

/** The index of the first element that starts at this offset or later. */
export function firstFrom(sorted: readonly { readonly start: number }[], offset: number): number {
  let low = 0
  let high = sorted.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((sorted[middle]?.start as number) < offset) low = middle + 1
    else high = middle
  }
  return low
}

export function concatenated<Element>(lists: readonly List<Element>[]): List<Element> {
  const parts: { readonly start: number; readonly list: List<Element> }[] = []
  let length = 0
  for (const list of lists) {
    parts.push({ start: length, list })
    length += list.length
  }
  return lazyList(length, (index) => {
    const { start, list } = parts[firstFrom(parts, index + 1) - 1] as (typeof parts)[number]
    return list.at(index - start) as Element
  })
}

export function some<Element>(list: List<Element>, test: (element: Element) => boolean): boolean {
  for (const element of list) if (test(element)) return true
  return false
}

export function* pagesOf<Element>(list: Iterable<Element>, size: number): Generator<Element[]> {
  let page: Element[] = []
  for (const element of list) {
    page.push(element)
    if (page.length < size) continue
    yield page
    page = []
  }
  if (page.length > 0) yield page
}

/** The second is the longer one. */
export function halves<Element>(list: readonly Element[]): [Element[], Element[]] {
  const middle = list.length >> 1
  return [list.slice(0, middle), list.slice(middle)]
}

export const groupBy = <Element>(
  list: Iterable<Element>,
  keyOf: (element: Element) => string,
): Element[][] => [...Map.groupBy(list, keyOf).values()]
