/** The kinds of argument in the tables of `public-api.ts`: a good value, and the hostile ones that are legal. */

export const absent = { good: undefined, legal: [], either: ['undefined'] }
/** `{}` trusts Node's default authorities. */
export const clientTls = { ...absent, either: ['undefined', 'an object'] }

/** One place among the arguments of a call, or one field of its options. */
export interface Place {
  readonly good: unknown
  /** Hostile values that must work here. */
  readonly legal: readonly string[]
  /** Hostile values that are not tried: they may work or not. */
  readonly either?: readonly string[]
  readonly fields?: Readonly<Record<string, Place>>
}

export const everything: readonly string[] = [
  'null',
  'undefined',
  'NaN',
  '-1',
  '1e300',
  'empty text',
  '"__proto__"',
  '10 MB of text',
  'a lone surrogate',
  'an object',
  'a list',
]
/** Takes whatever there is, as payloads do; what is no JSON or too long may be refused. */
export const any = (good: unknown): Place => ({ good, legal: [], either: everything })
/** A value that code makes, as functions are: nothing else will do. */
export const only = (good: unknown): Place => ({ good, legal: [] })
/** Keys and ids: any text within a length. */
export const text = (good = 'a'): Place => ({ good, legal: ['"__proto__"'] })
/** It is shortened and repaired, so the call goes on to its store. */
export const reason: Place = { ...text('why'), either: ['10 MB of text', 'a lone surrogate'] }
export const optional = (place: Place): Place => ({
  ...place,
  legal: [...place.legal, 'undefined'],
})
export const options = (fields: Readonly<Record<string, Place>>): Place => ({
  good: Object.fromEntries(Object.entries(fields).map(([name, { good }]) => [name, good])),
  legal: Object.values(fields).every(({ legal, either = [] }) =>
    [...legal, ...either].includes('undefined'),
  )
    ? ['undefined', 'an object']
    : [],
  fields,
})
/** Where legal values wait for what never comes. */
export const notYet = (place: Place): Place => ({ ...place, legal: [], either: place.legal })
export const signal: Place = optional(only(new AbortController().signal))
export const waiting: Place = options({ signal })
