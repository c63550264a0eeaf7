import * as msgpackr from 'msgpackr'
import { expect, expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import type { HoldfastNode } from '../../ports/node.ts'
import { withNode } from '../../testing/with-node.ts'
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
} from '../index.ts'

interface Booking {
  readonly at: Date
  readonly cents: bigint
}
interface Plain {
  readonly id: string
  readonly tags?: readonly string[]
}

const length = z.string().transform((text) => text.length)
const procedures = {
  book: procedure<Booking, Booking>({ idempotent: true }),
  when: procedure<void, Date>(),
  plain: procedure<Plain, Plain>(),
  measure: procedure({ input: length, output: length }),
  lengths: procedure({ output: streamOf(length) }),
}
const booking = { at: new Date(5), cents: 7n }
const options = { timeoutMs: 1_000 }

async function* words(): AsyncGenerator<string> {
  yield 'four'
}

it(
  'the types of a client and its handlers say what arrives over JSON',
  withNode(async ({ node }) => {
    const desk = service('desk', { procedures })
    serve(node, desk, {
      book: ({ at, cents }) => ({ at: new Date(at.toUpperCase()), cents }),
      when: () => new Date(5),
      plain: (given) => given,
      measure: (count) => 'x'.repeat(count * 2),
      lengths: words,
    })
    await node.start()
    const calls = client(node, desk, options)
    const booked = await calls.book(booking)
    expectTypeOf(booked).toEqualTypeOf<{ readonly at: string; readonly cents: bigint }>()
    expect(booked).toEqual({ at: booking.at.toJSON(), cents: 7n })
    expectTypeOf(await calls.when()).toEqualTypeOf<string>()
    expectTypeOf(await calls.plain({ id: '1' })).toEqualTypeOf<Plain>()
    expect((await calls.measure('abc')).toFixed()).toBe('6')
    for await (const count of await calls.lengths()) expect(count.toFixed()).toBe('4')
  }),
)

it(
  'with MessagePack a Date stays a Date, in its type too',
  withNode(async ({ node }) => {
    const { book } = procedures
    const desk = service('desk', { procedures: { book }, codec: msgpack(msgpackr) })
    serve(node, desk, { book: (given) => given })
    await node.start()
    expect((await client(node, desk, options).book(booking)).at.getTime()).toBe(5)
  }),
)

it(
  'generic wrappers keep their type parameters',
  withNode(async ({ node }) => {
    const echoOf = <Value>(): Procedure<Value, Value> => procedure<Value, Value>()
    const serviceOf = <P extends Procedures>(given: P): Service<P> =>
      service('echo', { procedures: given })
    const clientOf = <P extends Procedures>(on: HoldfastNode, of: Service<P>): Client<P> =>
      client(on, of, options)
    function serveEcho<Value>(on: HoldfastNode): void {
      const generic = service('echo', { procedures: { echo: procedure<Value, Value>() } })
      serve(on, generic, { echo: (given): Value => given })
    }
    serveEcho<Plain>(node)
    await node.start()
    const answer: Plain = await clientOf(node, serviceOf({ echo: echoOf<Plain>() })).echo({
      id: '1',
    })
    expect(answer).toEqual({ id: '1' })
  }),
)
