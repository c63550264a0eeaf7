import { EventEmitter, on } from 'node:events'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  client,
  type Handlers,
  procedure,
  roundRobin,
  type ServeOptions,
  serve,
  service,
  streamOf,
} from '../../../../../src/api/services.ts'
import { refuse, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../../src/core/ports/node.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { streamWindowBytes } from '../../../../../src/features/services/rpc/streaming/flow-control.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'

const texts = streamOf(z.string())
const files = service('files', {
  procedures: {
    download: procedure({ output: texts }),
    upload: procedure({ input: texts, output: z.string(), idempotent: true }),
    echo: procedure({ input: texts, output: texts }),
    ping: procedure(),
  },
})
type Files = typeof files.procedures
const kilobyte = 'x'.repeat(1_000)
const unknown = { outcome: 'unknown' }

async function* from(...items: unknown[]): AsyncGenerator<string> {
  for (const item of items) {
    if (item instanceof Error) throw item
    yield item as string
  }
}

async function all(items: AsyncIterable<string>, into: string[] = []): Promise<string[]> {
  for await (const item of items) into.push(item)
  return into
}

function endless() {
  const source = {
    made: 0,
    closed: 0,
    async *items() {
      try {
        for (; ; source.made++) yield kilobyte
      } finally {
        source.closed += 1
      }
    },
  }
  return source
}

async function served(
  node: HoldfastNode,
  own: Partial<Handlers<Files>> = {},
  options: ServeOptions<Files> = {},
) {
  const handlers: Handlers<Files> = {
    download: () => from('a', 'b'),
    upload: async (items) => (await all(items)).join(''),
    echo: (items) => items,
    ping() {},
  }
  serve(node, files, { ...handlers, ...own }, options)
  await node.start()
  return client(node, files, { timeoutMs: 2_000, balancer: roundRobin() })
}

const pass = (node: HoldfastNode, ms: number) => sleep(node.runtime.timers, ms)

describe('streams', () => {
  it(
    'RP-7: go down, up and both ways, in order, whatever the size of an item',
    withNode(async ({ node }) => {
      const caller = await served(node)
      expect(await all(await caller.download())).toEqual(['a', 'b'])
      expect(await caller.upload(from('c', 'd'))).toBe('cd')
      expect(await caller.upload(from())).toBe('')
      const items = [0, 16_380, 16_381, 16_382, 400_000, 1, 32_765].map((size) => 'y'.repeat(size))
      expect(await all(await caller.echo(from(...items)))).toEqual(items)
    }),
  )

  it(
    'RP-7: are full duplex, and outlive timeoutMs once they are open',
    withNode(async ({ node }) => {
      const caller = await served(node)
      const heard: string[] = []
      async function* replies() {
        for (let round = 0; round < 3; round++) {
          yield `heard ${heard.length}`
          await pass(node, 5_000)
        }
      }
      await all(await caller.echo(replies()), heard)
      expect(heard).toEqual(['heard 0', 'heard 1', 'heard 2'])
    }),
  )

  it(
    'RP-3: a caller that does not read costs one window, holds up nobody, and is let go',
    withNode(async ({ node }) => {
      const source = endless()
      const limits = { concurrency: 1, streamsMax: 1, stallMaxMs: 5_000 }
      const caller = await served(node, { download: source.items }, limits)
      const unread = await caller.download()
      await pass(node, 1_000)
      expect(source.made).toBeGreaterThan(100)
      expect(source.made).toBeLessThan(streamWindowBytes / 1_000)
      await caller.ping()
      await expect(caller.upload(from())).rejects.toMatchObject({ code: 'limit-exceeded' })
      await pass(node, 5_000)
      expect(source.closed).toBe(1)
      await expect(all(unread)).rejects.toMatchObject({ code: 'deadline-exceeded', ...unknown })
      await caller.upload(from())
    }),
  )

  it(
    'RP-3: a caller that reads slowly is kept',
    withNode(async ({ node }) => {
      const source = endless()
      const caller = await served(node, { download: source.items }, { stallMaxMs: 3_000 })
      let read = 0
      for await (const _ of await caller.download()) {
        await pass(node, 700)
        expect(source.closed).toBe(0)
        if (++read === 15) break
      }
    }),
  )

  it(
    'RP-3, RP-7: a slow handler slows the input, and its early answer closes it',
    withNode(async ({ node }) => {
      const source = endless()
      const caller = await served(node, {
        async upload(items) {
          await items[Symbol.asyncIterator]().next()
          await pass(node, 1_000)
          return 'enough'
        },
      })
      expect(await caller.upload(source.items())).toBe('enough')
      await pass(node, 1)
      expect(source.made).toBeLessThan(streamWindowBytes / 1_000)
      expect(source.closed).toBe(1)
    }),
  )

  it.each(['return', 'signal', 'stop'])(
    'RP-1: %s at the caller closes a source that waits',
    (how) =>
      withNode(async ({ node, another }) => {
        const emitter = new EventEmitter()
        let handlerSignal: AbortSignal | undefined
        await served(node, {
          download(_, { signal }) {
            handlerSignal = signal
            return on(emitter, 'never') as AsyncIterable<never>
          },
        })
        await using other = another()
        const stop = new AbortController()
        const items = await client(other, files, { timeoutMs: 2_000 }).download(undefined, {
          signal: stop.signal,
        })
        const end = all(items).catch((error: unknown) => error)
        if (how === 'return') await items[Symbol.asyncIterator]().return?.()
        else if (how === 'signal') stop.abort()
        else await other.stop()
        expect(await end).toMatchObject(how === 'return' ? [] : unknown)
        await pass(node, 100)
        expect([handlerSignal?.aborted, emitter.listenerCount('never')]).toEqual([true, 0])
      })(),
  )

  it.each([
    ['outcome-unknown', new UnavailableError('a database')],
    ['refused', refuse('no more')],
    ['schema-mismatch', 5],
    ['outcome-unknown', 'x'.repeat(4_200_000)],
  ])('RP-6: %s comes after the items before it', (code, last) =>
    withNode(async ({ node }) => {
      const items = Array.from({ length: 60 }, () => kilobyte)
      const caller = await served(node, { download: () => from(...items, last) })
      const read: string[] = []
      await expect(all(await caller.download(), read)).rejects.toMatchObject({ code })
      expect(read).toEqual(items)
    })(),
  )

  it(
    'RP-2: an input that fails does not pass for complete',
    withNode(async ({ node }) => {
      let end: unknown
      const caller = await served(node, {
        async upload(items) {
          end = await all(items).catch((error: unknown) => error)
          return ''
        },
      })
      const cause = new Error('disk')
      await expect(caller.upload(from('a', cause))).rejects.toMatchObject({ ...unknown, cause })
      await pass(node, 100)
      expect(end).toMatchObject({ code: 'cancelled' })
      await expect(caller.upload('a' as never)).rejects.toThrow(
        'is a string; expected an async iterable',
      )
    }),
  )

  it(
    'RP-2: an input is tried again while it is untouched, and never after',
    withNode(async ({ node }) => {
      const attempts: string[][] = []
      const caller = await served(node, {
        async upload(items, { attempt }) {
          attempts.push(attempt === 1 ? [] : await all(items))
          throw new Error('broken')
        },
      })
      await expect(caller.upload(from('a', 'b'))).rejects.toMatchObject(unknown)
      expect(attempts).toEqual([[], ['a', 'b']])
    }),
  )

  it(
    'RP-5: a server that stops finishes a stream, and breaks an endless one after drainMs',
    withNode(async ({ node, another }) => {
      const server = another()
      await served(server, { download: endless().items })
      const caller = client(node, files, { timeoutMs: 2_000 })
      async function* late() {
        await pass(node, 1_000)
        yield 'late'
      }
      const [finite, infinite] = [await caller.echo(late()), await caller.download()]
      await server.stop({ drainMs: 3_000 })
      expect(await all(finite)).toEqual(['late'])
      await expect(all(infinite)).rejects.toMatchObject(unknown)
    }),
  )

  it(
    'RP-6: a caller that expects no stream is refused',
    withNode(async ({ node, another }) => {
      await served(node)
      await using other = another()
      const old = service('files', { procedures: { download: procedure() } })
      const call = client(other, old, { timeoutMs: 2_000 }).download()
      await expect(call).rejects.toMatchObject({ code: 'capability-missing' })
    }),
  )
})
