import { kindsOf } from './program/kinds.mjs'

const kinds = await kindsOf()

/** What the reader must find of the kinds that were written. */
export function expectedOf(facts) {
  const names = Object.keys(facts)
  if (names.length === 0) throw new Error('nothing was written')
  return Object.fromEntries(names.map((name) => [name, kinds[name]?.expected]))
}
