import zlib from 'node:zlib'
import * as msgpackr from 'msgpackr'
import { describe, expect, it } from 'vitest'
import {
  type Call,
  type CallOptions,
  client,
  gzip,
  type Interceptor,
  msgpack,
  procedure,
  serve,
  service,
  streamOf,
} from '../../../../src/api/services.ts'
import { simulatedCertificate } from '../../../../src/api/testing/simulator.ts'
import { LimitExceededError } from '../../../../src/core/errors/application-errors.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const procedures = { echo: procedure<unknown, unknown>() }
const echo = service('echo', { procedures })
const once = { timeoutMs: 2_000, attemptsMax: 1 }

describe('interceptors and headers', () => {
  it(
    'RP-7: nest in order on both sides, and may change input, headers and answer',
    withNode(async ({ node }) => {
      const mark =
        <C>(name: string): Interceptor<C> =>
        async (call, next) =>
          `${await next({ ...call, input: `${call.input}${name}` })}${name}`
      const route: Interceptor<CallOptions> = (call, next) =>
        next({ ...call, headers: { ...call.headers, to: `${call.service}/${call.procedure}` } })
      const handler = (input: unknown, { headers, signal }: Call) =>
        `${input} ${headers.from} ${headers.to} ${signal.aborted} `
      serve(node, echo, { echo: handler }, { interceptors: [mark('3'), mark('4')] })
      await node.start()
      const caller = client(node, echo, { ...once, interceptors: [mark('1'), route, mark('2')] })
      expect(await caller.echo('0', { headers: { from: 'ada' } })).toBe(
        '01234 ada echo/echo false 4321',
      )
      for (const headers of [{ a: 1 as never }, { a: 'ü'.repeat(5_000) }]) {
        await expect(caller.echo('', { headers })).rejects.toMatchObject({
          code: 'invalid-argument',
        })
      }
    }),
  )

  it(
    'RP-2: what an interceptor throws is not-applied only if the handler never runs',
    withNode(async ({ node }) => {
      const ran: unknown[] = []
      const failing: Interceptor<Call> = async (call, next) => {
        if (call.input === 'after') await next(call)
        else node.runtime.timers.schedule(10, () => void next(call).catch(() => {}))
        throw new LimitExceededError('full')
      }
      serve(node, echo, { echo: (input) => ran.push(input) }, { interceptors: [failing] })
      await node.start()
      const caller = client(node, echo, once)
      await expect(caller.echo('before')).rejects.toMatchObject({ outcome: 'not-applied' })
      await expect(caller.echo('after')).rejects.toMatchObject({ outcome: 'unknown' })
      await sleep(node.runtime.timers, 100)
      expect(ran).toEqual(['after'])
    }),
  )

  it(
    'RP-7: a known id gets around no interceptor, and fetches no answer of other headers',
    withNode(async ({ node }) => {
      const users = new Set(['ada', 'bob'])
      const check: Interceptor<Call> = (call, next) =>
        users.delete(call.headers.user ?? '') ? next(call) : refuse('who?')
      serve(node, echo, { echo: (_, { headers }) => headers.user }, { interceptors: [check] })
      await node.start()
      const as = (user: string) =>
        client(node, echo, once).echo(1, { id: 'same', headers: { user } })
      expect([await as('ada'), await as('bob')]).toEqual(['ada', 'bob'])
      await expect(as('ada')).rejects.toMatchObject({ code: 'refused' })
    }),
  )
})

describe('one-way calls', () => {
  it(
    'RP-7, RP-5: resolve before the work, which outlives deadline and caller, and is drained',
    withNode(async ({ node, another }) => {
      const mail = service('mail', { procedures: { send: procedure({ oneWay: true }) } })
      let sent = false
      serve(node, mail, {
        async send(_, { signal }) {
          await sleep(node.runtime.timers, 5_000, { signal })
          sent = true
        },
      })
      await node.start()
      const other = another()
      await client(other, mail, once).send()
      await other.stop()
      expect(sent).toBe(false)
      await node.stop()
      expect(sent).toBe(true)
      expect(() => procedure({ oneWay: true, output: streamOf() })).toThrow('oneWay')
    }),
  )
})

it(
  'SC-3: allow covers streams and one-way calls, and no item leaves for a refused one',
  withNode(
    async ({ node, another }) => {
      const items = streamOf<number>()
      const bank = service('bank', {
        procedures: {
          down: procedure({ output: items }),
          up: procedure({ input: items }),
          both: procedure({ input: items, output: items }),
          tell: procedure({ oneWay: true }),
        },
      })
      const seen: unknown[] = []
      async function* source(name: string) {
        yield name === 'thief' ? seen.push('an item') : 0
      }
      const note = (_: unknown, { caller }: Call) => void seen.push(caller)
      const stream = (_: unknown, call: Call) => note(_, call) ?? source('bank')
      const allow = { down: ['order'], up: ['order'], both: ['order'], tell: ['order'] }
      serve(node, bank, { down: stream, up: note, both: stream, tell: note }, { allow })
      await node.start()
      for (const [name, end] of [
        ['thief', { reason: { code: 'refused' } }],
        ['order', { status: 'fulfilled' }],
      ] as const) {
        await using other = another({ tls: simulatedCertificate([name]) })
        const { down, up, both, tell } = client(other, bank, once)
        const ends = await Promise.allSettled([
          down(),
          up(source(name)),
          both(source(name)),
          tell(),
        ])
        expect(ends).toMatchObject([end, end, end, end])
      }
      expect(seen).toEqual(['order', 'order', 'order', 'order'])
    },
    { tls: simulatedCertificate(['bank']) },
  ),
)

describe('urgent calls', () => {
  it(
    'RP-9: go first, and in a full queue displace an ordinary call, which is not-applied',
    withNode(async ({ node }) => {
      const ran: unknown[] = []
      const handler = (input: unknown) => ran.push(input) === 1 && sleep(node.runtime.timers, 500)
      serve(node, echo, { echo: handler }, { concurrency: 1 })
      await node.start()
      const caller = client(node, echo, once)
      const ends = Promise.allSettled(
        Array.from({ length: 1_025 }, (_, index) => caller.echo(index)),
      )
      await sleep(node.runtime.timers, 300)
      await caller.echo('urgent', { urgent: true })
      const failed = (await ends).filter(({ status }) => status === 'rejected')
      expect(failed).toMatchObject([{ reason: { code: 'limit-exceeded', outcome: 'not-applied' } }])
      expect([ran[1], ran.length]).toEqual(['urgent', 1_025])
    }),
  )
})

describe('codec and compression', () => {
  const formats = { codec: msgpack(msgpackr), compression: gzip(zlib) }
  const binary = service('echo', { procedures, ...formats })

  it(
    'G-10: carry bytes and dates, while a caller without them is answered in plain JSON',
    withNode(async ({ node, another }) => {
      serve(node, binary, { echo: (input) => input })
      await node.start()
      const value = { at: new Date(5), big: 2n ** 60n, text: 'x'.repeat(50_000) }
      const caller = client(node, binary, once)
      expect(await caller.echo(value)).toEqual(value)
      expect([...((await caller.echo(Uint8Array.of(0, 255))) as Uint8Array)]).toEqual([0, 255])
      await expect(caller.echo('x'.repeat(4_200_000))).rejects.toMatchObject({
        code: 'invalid-argument',
      })
      await using old = another()
      expect(await client(old, echo, once).echo(value.text)).toBe(value.text)
    }),
  )

  it(
    'G-10: a server without them says so',
    withNode(async ({ node }) => {
      serve(node, echo, { echo: (input) => input })
      await node.start()
      await expect(client(node, binary, once).echo(1)).rejects.toMatchObject({
        code: 'capability-missing',
      })
    }),
  )
})
