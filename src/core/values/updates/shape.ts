/**
 * Snapshots of values, in which equal parts have equal ids. Comparing two parts, or finding one in a list, then takes
 * constant time, and a later mutation of the value does not affect its snapshot.
 */

export interface Shape {
  readonly id: number
  readonly kind: 'record' | 'map' | 'list' | 'set' | 'leaf'
  /** The value itself, which may have been mutated since. */
  readonly value: unknown
  /** By property, key or index. A property that is `undefined` counts as absent. */
  readonly members: ReadonlyMap<unknown, Shape>
}

const noMembers: ReadonlyMap<unknown, Shape> = new Map()

export const isKeyed = (shape: Shape): boolean => shape.kind === 'record' || shape.kind === 'map'
export const isSequence = (shape: Shape): boolean => shape.kind === 'list' || shape.kind === 'set'

/** Ids are comparable only among the snapshots of one instance. */
export class Snapshots {
  readonly #idsByIdentity = new Map<unknown, number>()
  readonly #idsByContent = new Map<unknown, number>()
  #nextId = 0

  take(value: unknown, taken: Map<object, Shape> = new Map()): Shape {
    if (typeof value !== 'object' || value === null) {
      return leaf(value, this.#idOf(this.#idsByIdentity, value))
    }
    const known = taken.get(value)
    if (known !== undefined) return known
    // What a cycle finds.
    taken.set(value, leaf(value, this.#idOf(this.#idsByContent, 'cycle')))
    const shape = this.#takeObject(value, taken)
    taken.set(value, shape)
    return shape
  }

  #takeObject(value: object, taken: Map<object, Shape>): Shape {
    const [kind, entries] = entriesOf(value)
    if (kind === 'leaf') {
      const text = textOf(value)
      if (text === undefined) return leaf(value, this.#idOf(this.#idsByIdentity, value))
      return leaf(value, this.#idOf(this.#idsByContent, `${value.constructor?.name}:${text}`))
    }
    const members = new Map<unknown, Shape>()
    for (const [key, member] of entries) members.set(key, this.take(member, taken))
    const parts = Array.from(members, ([key, member]) =>
      kind === 'list' || kind === 'set' ? member.id : `${this.take(key, taken).id}=${member.id}`,
    )
    if (kind !== 'list') parts.sort()
    return { id: this.#idOf(this.#idsByContent, `${kind} ${parts}`), kind, value, members }
  }

  #idOf(ids: Map<unknown, number>, key: unknown): number {
    const id = ids.get(key) ?? this.#nextId++
    ids.set(key, id)
    return id
  }
}

const leaf = (value: unknown, id: number): Shape => ({
  id,
  kind: 'leaf',
  value,
  members: noMembers,
})

function entriesOf(value: object): [Shape['kind'], Iterable<readonly [unknown, unknown]>] {
  if (Array.isArray(value)) return ['list', value.entries()]
  if (value instanceof Set) return ['set', [...value].entries()]
  if (value instanceof Map) return ['map', value]
  if (Object.prototype.toString.call(value) !== '[object Object]') return ['leaf', []]
  const fields = Object.entries(value).filter(([, member]) => member !== undefined)
  const prototype: unknown = Object.getPrototypeOf(value)
  // Not a comparison with `Object.prototype`: values also come from other realms, such as Jest's.
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null
  return [isPlain || (fields.length > 0 && !('toJSON' in value)) ? 'record' : 'leaf', fields]
}

/** `undefined` for an instance that hides its state, which equals only itself. */
function textOf(value: object): string | undefined {
  if (ArrayBuffer.isView(value)) {
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).join()
  }
  if ('toJSON' in value) return JSON.stringify(value)
  const text = String(value)
  return text.startsWith('[object ') ? undefined : text
}

/** A value of the shape's kind with these members. */
export function build(kind: Shape['kind'], entries: readonly [unknown, unknown][]): unknown {
  if (kind === 'record') return Object.fromEntries(entries)
  if (kind === 'map') return new Map(entries)
  const elements = entries.map(([, element]) => element)
  return kind === 'set' ? new Set(elements) : elements
}
