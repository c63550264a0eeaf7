import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../src/codecs/index.ts'
import { type Cache, cache } from '../../src/data/index.ts'
import type { HoldfastNode } from '../../src/ports/node.ts'

declare const node: HoldfastNode
const freshMs = 1
const load = async (key: string) => ({ key, at: new Date() })
interface User {
  name: string
  tags: string[]
}

const json = cache(node, 'a', { freshMs, load: async (key) => ({ key, at: new Date() }) })
expectTypeOf(await json.get('')).toEqualTypeOf<{ key: string; at: string }>()
expectTypeOf(await cache<Date>(node, 'a', { freshMs }).get('')).toEqualTypeOf<string | undefined>()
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
  save: async (_, { at }) => void expectTypeOf(at).toEqualTypeOf<string>(),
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
