/**
 * Module-level state that the ES module build and the CommonJS build of one release share. Both can be loaded in one
 * process, on a Node without `require(esm)`, and an object made by one is then passed to the other.
 */

/** `scripts/build/transpile.mjs` puts in the version, because other releases may keep other data under the same name. */
const key = Symbol.for('holdfast.state@source')

export function processWide<State>(name: string, create: () => State): State {
  if (!Object.hasOwn(globalThis, key)) Object.defineProperty(globalThis, key, { value: new Map() })
  const states: Map<string, State> = Reflect.get(globalThis, key)
  const state = states.get(name) ?? create()
  states.set(name, state)
  return state
}
