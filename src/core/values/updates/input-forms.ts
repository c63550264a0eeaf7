/**
 * Turns a changed output of a schema back into an input. A schema cannot be inverted, so only what has changed is taken from
 * the output. The rest keeps its stored form, and no transform is applied to it twice.
 *
 * For example, a schema turns the stored `{ cents: 250, note: 'a' }` into `{ cents: 2.5, note: 'a' }`, and an update changes
 * the note. Storing the output would divide the cents again at the next read. So the `Restorer` walks the changed value beside
 * its `Origin`: a member that equals the earlier output gets the earlier input, and any other is stored as it is.
 *
 * Which input belongs to which output is a guess where the schema reorders, renames or adds members. `inputForms` yields one
 * candidate for each combination of the guesses that mattered, and the caller takes one that reads back as the changed value.
 * Equal values have the same `id` in their `Shape`.
 */
import { pairElements } from './pairing.ts'
import { build, isKeyed, isSequence, type Shape } from './shape.ts'

/** A stored value or one of its members, before and after the schema. */
export interface Origin {
  readonly input: Shape
  readonly output: Shape
}

interface RenamedMember extends Origin {
  readonly inputKey: unknown
}

type Entry = [key: unknown, value: unknown]

/** Assumptions that hold for most schemas. The caller tests each result by reading it back. */
interface Guess {
  /** The schema leaves each element of a list in its place. */
  readonly keepsOrder: boolean
  /** An object that was moved to another member is converted there in the same way. */
  readonly followsMoves: boolean
  /** An object that is only in the output is one of those that are only in the input, under another key. */
  readonly followsRenames: boolean
  /** A default is a valid input that means the same, so it can be stored. */
  readonly storesDefaults: boolean
  /** Members that the schema strips are still needed, by a newer schema or as the source of renamed ones. */
  readonly keepsStripped: boolean
}

/** The inputs that may give `changed`, the likeliest first. */
export function* inputForms(
  changed: Shape,
  origins: readonly Origin[],
  keepsStripped: boolean,
): Generator<unknown> {
  const usual = {
    keepsOrder: true,
    followsMoves: true,
    followsRenames: true,
    storesDefaults: true,
    keepsStripped,
  }
  // Only an assumption that a result depends on is worth reversing.
  const guesses: Guess[] = [usual]
  const tried = new Set([JSON.stringify(usual)])
  for (const guess of guesses) {
    const restorer = new Restorer(origins, guess)
    yield restorer.restoreAll(changed, origins)
    for (const name of restorer.assumed) {
      const other = { ...guess, [name]: !guess[name] }
      if (!tried.has(JSON.stringify(other))) guesses.push(other)
      tried.add(JSON.stringify(other))
    }
  }
}

export const strippedKeys = ({ input, output }: Origin): unknown[] =>
  [...input.members.keys()].filter((key) => !output.members.has(key))

export function originsOfMember(origins: readonly Origin[], key: unknown): Origin[] {
  return origins.flatMap((origin) => {
    const input = origin.input.members.get(key)
    const output = origin.output.members.get(key)
    return input && output ? [{ input, output }] : []
  })
}

class Restorer {
  readonly assumed = new Set<keyof Guess>()
  readonly #guess: Guess
  /** The origin of each object that the schema gave, to recognise it in another place. */
  readonly #byObject = new Map<unknown, Origin>()
  /** The outputs that the changed value still has. */
  readonly #kept = new Set<Shape>()
  /** Objects without a converted member of what was in their place. They are new, or edited copies from another place. */
  readonly #strays: Shape[] = []

  constructor(origins: readonly Origin[], guess: Guess) {
    this.#guess = guess
    for (const origin of origins) this.#remember(origin)
  }

  /**
   * An edited copy of an object that was moved has neither its place nor its identity. So the first pass collects the strays
   * and the outputs that are gone. If some of them pair up, a second pass restores those strays from their origins.
   */
  restoreAll(changed: Shape, origins: readonly Origin[]): unknown {
    const restored = this.#restore(changed, origins)
    const gone = [...this.#byObject.values()].filter(({ output }) => !this.#kept.has(output))
    const sources = pairWithOrigins(this.#strays, gone)
    let hasMoves = false
    for (const [at, stray] of this.#strays.entries()) {
      const origin = sources[at]
      if (origin === undefined || !hasConvertedMember(stray, origin)) continue
      this.#byObject.set(stray.value, origin)
      hasMoves = true
    }
    return hasMoves ? this.#restore(changed, origins) : restored
  }

  /** @param origins what was stored in this place. */
  #restore(changed: Shape, origins: readonly Origin[]): unknown {
    const own = this.#byObject.get(changed.value)
    const hasMoved = own !== undefined && !origins.some(({ output }) => output === own.output)
    const from = hasMoved && this.#assume('followsMoves') ? [own] : origins
    const alike = from.filter(({ input, output }) => isAlike(changed, input, output))
    const matching = alike.filter((origin) => hasConvertedMember(changed, origin))
    for (const { output } of matching) this.#kept.add(output)
    if (isKeyed(changed) && matching.length === 0) this.#strays.push(changed)
    // Before the test for equality, because defaults and stripped members are decided there.
    if (isKeyed(changed) && alike.length > 0) return this.#restoreMembers(changed, alike)
    const untouched = from.find(({ output }) => output.id === changed.id)
    if (untouched !== undefined) {
      this.#keepAll(untouched.output)
      return untouched.input.value
    }
    if (isSequence(changed)) return this.#restoreElements(changed, alike)
    return isKeyed(changed) ? this.#restoreMembers(changed, []) : changed.value
  }

  #restoreMembers(changed: Shape, origins: readonly Origin[]): unknown {
    const renamed = new Map(origins.flatMap((origin) => this.#renamedMembers(origin)))
    const renamedKeys = new Set(Array.from(renamed.values(), ({ inputKey }) => inputKey))
    const stripped = origins.flatMap((origin) =>
      strippedKeys(origin).map((key): Entry => [key, origin.input.members.get(key)?.value]),
    )
    const unknown = stripped.filter(([key]) => !renamedKeys.has(key))
    const entries = unknown.length > 0 && this.#assume('keepsStripped') ? unknown : []
    for (const [key, member] of changed.members) {
      const source = renamed.get(key)
      if (source !== undefined) {
        entries.push([source.inputKey, this.#restore(member, [source])])
        continue
      }
      const stored = originsOfMember(origins, key)
      const isAddedBySchema =
        stored.length === 0 &&
        origins.some(({ output }) => output.members.get(key)?.id === member.id)
      if (!isAddedBySchema) entries.push([key, this.#restore(member, stored)])
      // Beside stripped members it may be a renamed one, which would become a stale copy.
      else if (stripped.length === 0 && this.#assume('storesDefaults'))
        entries.push([key, member.value])
    }
    return rebuild(changed, entries)
  }

  #restoreElements(changed: Shape, origins: readonly Origin[]): unknown {
    const elements = [...changed.members.values()]
    const stored = origins.flatMap((origin) => this.#originsOfElements(origin))
    const sources = pairWithOrigins(elements, stored)
    const entries = elements.map((element, at): Entry => {
      const origin = sources[at]
      return [at, this.#restore(element, origin ? [origin] : [])]
    })
    return rebuild(changed, entries)
  }

  /** By their key in the output. */
  #renamedMembers({ input, output }: Origin): [unknown, RenamedMember][] {
    const objectsOnlyIn = (one: Shape, other: Shape) =>
      [...one.members].filter(([key, { kind }]) => kind !== 'leaf' && !other.members.has(key))
    const inputs = objectsOnlyIn(input, output)
    const outputs = objectsOnlyIn(output, input)
    if (inputs.length === 0 || outputs.length === 0 || !this.#assume('followsRenames')) return []
    const isOnlyChoice = inputs.length === 1 && outputs.length === 1
    const shapesOf = (members: [unknown, Shape][]) => members.map(([, shape]) => shape)
    const sources = isOnlyChoice ? [0] : pairElements(shapesOf(outputs), shapesOf(inputs))
    return outputs.flatMap(([key, member], at): [unknown, RenamedMember][] => {
      const source = inputs[sources[at] ?? -1]
      return source ? [[key, { inputKey: source[0], input: source[1], output: member }]] : []
    })
  }

  #originsOfElements({ input, output }: Origin): Origin[] {
    const inputs = [...input.members.values()]
    const outputs = [...output.members.values()]
    const isInOrder =
      input.id === output.id || (inputs.length === outputs.length && this.#assume('keepsOrder'))
    const sources = isInOrder ? [...outputs.keys()] : pairElements(outputs, inputs)
    return outputs.flatMap((element, at) => {
      const source = inputs[sources[at] ?? -1]
      return source ? [{ input: source, output: element }] : []
    })
  }

  #remember(origin: Origin): void {
    const { input, output } = origin
    const isObject = typeof output.value === 'object' && output.value !== null
    if (!isObject || input.id === output.id || this.#byObject.has(output.value)) return
    this.#byObject.set(output.value, origin)
    if (!isAlike(output, input, output)) return
    const members = isSequence(output)
      ? this.#originsOfElements(origin)
      : [...output.members.keys()].flatMap((key) => originsOfMember([origin], key))
    for (const member of members) this.#remember(member)
  }

  #keepAll(output: Shape): void {
    this.#kept.add(output)
    for (const member of output.members.values()) this.#keepAll(member)
  }

  /** Records that the result depends on this guess, so that its opposite is tried too. */
  #assume(name: keyof Guess): boolean {
    this.assumed.add(name)
    return this.#guess[name]
  }
}

/** Whether the schema has changed this member. */
function isConverted({ input, output }: Origin, key: unknown): boolean {
  const member = output.members.get(key)
  return member !== undefined && input.members.has(key) && input.members.get(key)?.id !== member.id
}

/** Whether `changed` still has a member as the schema converted it, which is evidence that it comes from this origin. */
const hasConvertedMember = (changed: Shape, origin: Origin): boolean =>
  [...changed.members].some(
    ([key, { id }]) => origin.output.members.get(key)?.id === id && isConverted(origin, key),
  )

function pairWithOrigins(
  shapes: readonly Shape[],
  origins: readonly Origin[],
): (Origin | undefined)[] {
  const outputs = origins.map(({ output }) => output)
  const pairs = pairElements(shapes, outputs, (at, key) => isConverted(origins[at] as Origin, key))
  return pairs.map((at) => origins[at ?? -1])
}

/** Whether the members of the three correspond. */
const isAlike = (...shapes: Shape[]): boolean => shapes.every(isKeyed) || shapes.every(isSequence)

/** Keeps the object itself if it has these members, so that an instance keeps its class. */
function rebuild(changed: Shape, entries: readonly Entry[]): unknown {
  const isUnchanged =
    entries.length === changed.members.size &&
    entries.every(([key, member]) => {
      const present = changed.members.get(key)
      return present !== undefined && Object.is(present.value, member)
    })
  return isUnchanged ? changed.value : build(changed.kind, entries)
}
