import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../src/api/codecs.ts'
import {
  aggregate,
  type Cache,
  cache,
  dht,
  type Keyspace,
  keyspace,
  lwwMap,
  type Sessions,
  searchIndex,
  sessions,
} from '../../../src/api/data.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'

declare const node: HoldfastNode
const freshMs = 1
const load = async (key: string) => ({ key, at: new Date() })
interface User {
  name: string
  tags: string[]
}

const json = cache(node, 'a', { freshMs, load: async (key) => ({ key, at: new Date() }) })
expectTypeOf(await json.get('')).toEqualTypeOf<{ key: string; at: Date }>()
expectTypeOf(
  await cache(node, 'a', { freshMs, load: async () => ({ at: Temporal.Now.instant() }) }).get(''),
).toEqualTypeOf<{ at: Temporal.Instant }>()
expectTypeOf(await cache<Date>(node, 'a', { freshMs }).get('')).toEqualTypeOf<Date | undefined>()
expectTypeOf(
  (await cache(node, 'a', { freshMs, load, codec: lossless }).get('')).at,
).toEqualTypeOf<Date>()
expectTypeOf(cache<User>(node, 'a', { freshMs })).toEqualTypeOf<Cache<User, undefined>>()

cache(node, 'a', {
  freshMs,
  load,
  save: async (_, { at }) => void expectTypeOf(at).toEqualTypeOf<Date>(),
})
cache(node, 'a', {
  freshMs,
  load,
  saveEveryMs: 1,
  save: async (_, { at }) => void expectTypeOf(at).toEqualTypeOf<Date>(),
})

const lengths = cache(node, 'a', {
  freshMs,
  schema: z.string().transform((text) => text.length),
  load: async (key) => key,
})
expectTypeOf(lengths).toEqualTypeOf<Cache<number, never, string>>()

export function generic<Value>(read: (key: string) => Promise<Value>): Cache<Value, never> {
  cache(node, 'a', { freshMs, load: read }).get('') satisfies Promise<Value>
  return cache<Value>(node, 'a', { freshMs, load: read })
}

type Visit = { at: Date }
const idleMs = 1_000
const placed = { members: ['a'], copies: 1, folder: '.', consistency: 'causal' } as const
expectTypeOf(
  (await sessions<Visit>(node, 'a', { idleMs }).create({ at: new Date() })).data.at,
).toEqualTypeOf<Date>()
expectTypeOf(sessions<Visit>(node, 'a', { idleMs, codec: lossless })).toEqualTypeOf<
  Sessions<Visit>
>()
expectTypeOf(sessions<User>(node, 'a', { idleMs, owner: ({ name }) => name })).toEqualTypeOf<
  Sessions<User>
>()
expectTypeOf(sessions(node, 'a', { idleMs, schema: z.string().transform(Number) })).toEqualTypeOf<
  Sessions<number, string>
>()
expectTypeOf(await keyspace<Date>(node, 'a', placed).get('')).toEqualTypeOf<Date | undefined>()
expectTypeOf(await dht<Date>(node, 'a', { copies: 1 }).get('')).toEqualTypeOf<Date | undefined>()
expectTypeOf(lwwMap<Date>().create('a').get('')).toEqualTypeOf<Date | undefined>()
const found = await searchIndex<Visit>(node, 'a', { fields: { at: 'date' } }).find('', {
  where: { at: { min: new Date() } },
})
expectTypeOf(found.hits[0]?.document.at).toEqualTypeOf<Date | undefined>()

const visits = { initial: 0, apply: (_: number, { at }: Visit) => at.getTime() }
aggregate(node, 'a', visits).run('', () => [{ at: new Date() }])
aggregate(node, 'a', { ...visits, codec: lossless }).run('', () => [{ at: new Date() }])

export function genericKeyspace<Value>(): Keyspace<Value> {
  return keyspace<Value>(node, 'a', placed)
}

declare class Price {
  toJSON(): string
}
declare class Row {
  at: Date
  price: Price
  byName: Map<string, Price>
  bytes: Uint8Array
  save(): void
}
expectTypeOf(await cache<Row>(node, 'a', { freshMs }).get('')).toEqualTypeOf<
  { at: Date; price: string; byName: Map<string, string>; bytes: Uint8Array } | undefined
>()
type Tagged = { at: Date; tags: Set<string>; stock: Map<string, bigint> }
expectTypeOf(cache<Tagged>(node, 'a', { freshMs })).toEqualTypeOf<Cache<Tagged, undefined>>()
