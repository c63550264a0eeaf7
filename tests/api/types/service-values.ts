/**
 * Compiled, not run: the types of calls, configurations and consensus say what arrives.
 */
import * as msgpackr from 'msgpackr'
import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../src/api/codecs.ts'
import {
  type Configuration,
  type Consensus,
  configuration,
  consensus,
  raft,
} from '../../../src/api/coordination.ts'
import {
  type Client,
  client,
  msgpack,
  type Procedure,
  type Procedures,
  procedure,
  type Service,
  serve,
  service,
  streamOf,
} from '../../../src/api/services.ts'
import type { HoldfastNode } from '../../../src/index.ts'

interface Booking {
  readonly at: Date
  readonly cents: bigint
}
interface Plain {
  readonly id: string
  readonly tags?: readonly string[]
}

declare const node: HoldfastNode
declare const words: () => AsyncGenerator<string>
const booking = { at: new Date(5), cents: 7n }
const options = { timeoutMs: 1_000 }
const length = z.string().transform((text) => text.length)
const procedures = {
  book: procedure<Booking, Booking>({ idempotent: true }),
  when: procedure<void, Date>(),
  plain: procedure<Plain, Plain>(),
  measure: procedure({ input: length, output: length }),
  lengths: procedure({ output: streamOf(length) }),
}

const desk = service('desk', { procedures })
serve(node, desk, {
  book: ({ at, cents }) => ({ at: new Date(at.getTime()), cents }),
  when: () => new Date(5),
  plain: (given) => given,
  measure: (count) => 'x'.repeat(count),
  lengths: words,
})
const calls = client(node, desk, options)
expectTypeOf(calls.book(booking)).resolves.toEqualTypeOf<{
  readonly at: Date
  readonly cents: bigint
}>()
expectTypeOf(calls.when()).resolves.toEqualTypeOf<Date>()
expectTypeOf(calls.plain({ id: '1' })).resolves.toEqualTypeOf<Plain>()
expectTypeOf(calls.measure('abc')).resolves.toEqualTypeOf<number>()
expectTypeOf(calls.lengths()).resolves.toEqualTypeOf<AsyncIterable<number>>()

const binary = service('desk', { procedures, codec: msgpack(msgpackr) })
expectTypeOf(client(node, binary, options).book(booking)).resolves.toEqualTypeOf<Booking>()

const protocol = raft({ members: ['a'] })
const at = new Date(5)
expectTypeOf(configuration(node, 'own', { initial: at }).current()).toEqualTypeOf<Date>()
expectTypeOf(
  configuration(node, 'own', { initial: at, codec: lossless }).current(),
).toEqualTypeOf<Date>()
expectTypeOf(configuration(node, 'own', { initial: { on: true } }).current()).toEqualTypeOf<{
  on: boolean
}>()
expectTypeOf(
  consensus<Date>(node, 'own', { protocol }).propose('1', at),
).resolves.toEqualTypeOf<Date>()
expectTypeOf(
  consensus(node, 'own', { protocol, schema: length }).propose('1', 'abc'),
).resolves.toEqualTypeOf<number>()

// Generic wrappers keep their type parameters.
export const echoOf = <Value>(): Procedure<Value, Value> => procedure<Value, Value>()
export const serviceOf = <P extends Procedures>(given: P): Service<P> =>
  service('own', { procedures: given })
export const clientOf = <P extends Procedures>(of: Service<P>): Client<P> =>
  client(node, of, options)
export const settingOf = <Value>(initial: Value): Configuration<Value> =>
  configuration(node, 'own', { initial })
export const choiceOf = <Value>(): Consensus<Value> => consensus<Value>(node, 'own', { protocol })
export function serveEcho<Value>(): void {
  serve(node, service('own', { procedures: { echo: procedure<Value, Value>() } }), {
    echo: (given): Value => given,
  })
}
