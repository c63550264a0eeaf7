/**
 * Turns a changed output of a schema back into an input. A schema cannot be inverted, so only what has changed is taken from
 * the output. The rest keeps its stored form, and no transform is applied to it twice.
 */
import { pairElements } from './pairing.ts'
import { build, isKeyed, isSequence, type Shape } from './shape.ts'

/** A stored value or one of its members, before and after the schema. */
export interface Origin {
  readonly input: Shape
  readonly output: Shape
}

/** Assumptions that hold for most schemas. The caller tests each result by reading it back. */
interface Guess {
  /** The schema leaves each element of a list in its place. */
  readonly keepsOrder: boolean
  /** An object that was moved to another member is converted there in the same way. */
  readonly followsMoves: boolean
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
  const usual = { keepsOrder: true, followsMoves: true, storesDefaults: true, keepsStripped }
  // Only an assumption that a result depends on is worth reversing.
  const guesses: Guess[] = [usual]
  const tried = new Set([JSON.stringify(usual)])
  for (const guess of guesses) {
    const restorer = new Restorer(origins, guess)
    yield restorer.restore(changed, origins)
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

  constructor(origins: readonly Origin[], guess: Guess) {
    this.#guess = guess
    for (const origin of origins) this.#remember(origin)
  }

  /** @param origins what was stored in this place. */
  restore(changed: Shape, origins: readonly Origin[]): unknown {
    const own = this.#byObject.get(changed.value)
    const hasMoved = own !== undefined && !origins.some(({ output }) => output === own.output)
    const from = hasMoved && this.#assume('followsMoves') ? [own] : origins
    const alike = from.filter(({ input, output }) => isAlike(changed, input, output))
    // Before the test for equality, because defaults and stripped members are decided there.
    if (isKeyed(changed) && alike.length > 0) return this.#restoreMembers(changed, alike)
    const untouched = from.find(({ output }) => output.id === changed.id)
    if (untouched !== undefined) return untouched.input.value
    if (isSequence(changed)) return this.#restoreElements(changed, alike)
    return isKeyed(changed) ? this.#restoreMembers(changed, []) : changed.value
  }

  #restoreMembers(changed: Shape, origins: readonly Origin[]): unknown {
    const stripped = origins.flatMap((origin) =>
      strippedKeys(origin).map((key): [unknown, unknown] => [
        key,
        origin.input.members.get(key)?.value,
      ]),
    )
    const entries = stripped.length > 0 && this.#assume('keepsStripped') ? [...stripped] : []
    for (const [key, member] of changed.members) {
      const stored = originsOfMember(origins, key)
      const isAddedBySchema =
        stored.length === 0 &&
        origins.some(({ output }) => output.members.get(key)?.id === member.id)
      if (!isAddedBySchema) entries.push([key, this.restore(member, stored)])
      // Beside stripped members it may be a renamed one, which would become a stale copy.
      else if (stripped.length === 0 && this.#assume('storesDefaults'))
        entries.push([key, member.value])
    }
    return rebuild(changed, entries)
  }

  #restoreElements(changed: Shape, origins: readonly Origin[]): unknown {
    const stored = origins.flatMap((origin) => this.#originsOfElements(origin))
    const elements = [...changed.members.values()]
    const sources = pairElements(
      elements,
      stored.map(({ output }) => output),
    )
    const entries = elements.map((element, at): [unknown, unknown] => {
      const origin = stored[sources[at] ?? -1]
      return [at, this.restore(element, origin ? [origin] : [])]
    })
    return rebuild(changed, entries)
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

  #assume(name: keyof Guess): boolean {
    this.assumed.add(name)
    return this.#guess[name]
  }
}

/** Whether the members of the three correspond. */
const isAlike = (...shapes: Shape[]): boolean => shapes.every(isKeyed) || shapes.every(isSequence)

/** Keeps the object itself if it has these members, so that an instance keeps its class. */
function rebuild(changed: Shape, entries: readonly [unknown, unknown][]): unknown {
  const isUnchanged =
    entries.length === changed.members.size &&
    entries.every(([key, member]) => {
      const present = changed.members.get(key)
      return present !== undefined && Object.is(present.value, member)
    })
  return isUnchanged ? changed.value : build(changed.kind, entries)
}
