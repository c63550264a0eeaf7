import { joinedKinds } from './program/joined-kinds.mjs'
import { storeKinds } from './program/store-kinds.mjs'

const kinds = { ...storeKinds, ...joinedKinds }

/** What the reader must find of the kinds that were written. */
export function expectedOf(facts) {
  const names = Object.keys(facts)
  if (names.length === 0) throw new Error('nothing was written')
  return Object.fromEntries(names.map((name) => [name, kinds[name]?.expected]))
}
