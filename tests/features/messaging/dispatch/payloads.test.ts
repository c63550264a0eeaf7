/**
 * What arrives of a payload, and what a dead letter keeps of a failure, for queues and topics alike.
 */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { refuse, SchemaMismatchError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { lossless } from '../../../../src/core/values/codecs/lossless.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const kinds = {
  queue(node, options = {}) {
    const made = queue(node, 'orders', options)
    return { sender: made, reader: made }
  },
  topic(node, options = {}) {
    const made = topic(node, 'orders', { ...options, partitions: 1 })
    return { sender: made, reader: made.group('mail') }
  },
}

const dated = z.object({ at: z.date() })
const pass = (node, ms = 5_000) => sleep(node.runtime.timers, ms)

async function lettersOf(reader) {
  const letters = []
  for await (const letter of reader.deadLetters()) letters.push(letter)
  return letters
}

describe.each(Object.entries(kinds))('%s', (_, make) => {
  it(
    'refuses to the sender a Date that its consumers would reject',
    withNode(async ({ node }) => {
      const { sender } = make(node, { schema: z.object({ at: z.iso.datetime() }) })
      const advice = { code: 'schema-mismatch', message: expect.stringContaining('kept as a Date') }
      await expect(sender.send({ at: new Date(7) })).rejects.toMatchObject(advice)
      await expect(sender.sendAll([{ payload: { at: new Date(7) } }])).rejects.toMatchObject(advice)
    }),
  )

  it(
    'keeps a value with a codec through retry, dead letter and redrive',
    withNode(async ({ node }) => {
      const { sender, reader } = make(node, { schema: dated, codec: lossless })
      const got = []
      reader.consume(
        (payload) => {
          got.push(payload.at.getTime())
          payload.at.setTime(0)
          if (got.length <= 2) throw new Error('not yet')
        },
        { concurrency: 1, attemptsMax: 2 },
      )
      await node.start()
      await sender.send({ at: new Date(7) })
      await pass(node)
      expect(await lettersOf(reader)).toMatchObject([{ payload: { at: new Date(7) } }])
      await reader.redrive('all')
      await pass(node)
      expect(got).toEqual([7, 7, 7])
    }),
  )

  it(
    'leaves a message that needs a codec to a process that has it, and warns',
    withNode(async ({ node, another }) => {
      const { events, observer } = eventRecorder()
      const without = another({ observe: [observer] })
      const got = []
      make(without).reader.consume((payload) => void got.push(['without', payload]), {
        concurrency: 1,
      })
      await without.start()
      const { sender, reader } = make(node, { codec: lossless })
      await sender.sendAll([{ payload: 'plain' }, { payload: new Set([1]) }])
      await pass(node)
      expect(events.map(({ name }) => name)).toContain('messageNeedsCodec')
      reader.consume((payload) => void got.push(['with', payload]), { concurrency: 1 })
      await node.start()
      await without.stop()
      await pass(node, 60_000)
      expect(got).toEqual([
        ['without', 'plain'],
        ['with', new Set([1])],
      ])
    }),
  )

  it(
    'stores what send was given, also while an asynchronous schema runs',
    withNode(async ({ node }) => {
      const { sender, reader } = make(node, { schema: z.any().refine(async () => true) })
      const got = []
      reader.consume((payload, { key }) => void got.push([payload, key]), { concurrency: 1 })
      await node.start()
      const message = { payload: { count: 1 }, key: 'a' }
      const sent = [sender.sendAll([message]), sender.send(message.payload, { key: 'a' })]
      message.payload.count = 2
      message.key = 'b'
      await Promise.all(sent)
      await pass(node)
      expect(got).toEqual([
        [{ count: 1 }, 'a'],
        [{ count: 1 }, 'a'],
      ])
    }),
  )

  it(
    'gives each attempt its own headers',
    withNode(async ({ node }) => {
      const { sender, reader } = make(node, { version: 2 })
      const attempts = []
      reader.consume(
        (_, { attempt, headers }) => {
          attempts.push(headers['holdfast-version'])
          headers['holdfast-version'] = '9'
          if (attempt === 1) throw new Error('not yet')
        },
        { concurrency: 1 },
      )
      await node.start()
      await sender.send(1)
      await pass(node)
      expect(attempts).toEqual(['2', '2'])
    }),
  )

  it(
    'retries a handler whose inner call failed with schema-mismatch',
    withNode(async ({ node }) => {
      const { sender, reader } = make(node)
      const other = queue(node, 'other', { schema: z.string() })
      const attempts = []
      reader.consume(
        async (_, { attempt }) => {
          attempts.push(attempt)
          await other.send(attempt === 1 ? 1 : 'one')
        },
        { concurrency: 1 },
      )
      await node.start()
      await sender.send(1)
      await pass(node)
      expect(attempts).toEqual([1, 2])
    }),
  )

  it.each([
    [
      () => new TypeError('fetch failed', { cause: new Error('ENOTFOUND') }),
      /^TypeError: fetch failed.*ENOTFOUND\n +at .*payloads\.test/,
    ],
    [() => new AggregateError([new Error('ECONNREFUSED')], ''), /ECONNREFUSED/],
    [() => ({ status: 402, message: 'expired' }), /status: 402.*expired/],
    [
      () => Object.assign(new Error('no'), { code: 'card-declined', status: 402, token: 'abc' }),
      /status: 402, token: …, code: "card-declined"/,
    ],
    [() => new SchemaMismatchError('inner'), /inner\n.*schema-mismatch.*\n +at .*payloads\.test/],
    [() => refuse('sold out'), /^sold out$/],
  ])('keeps failure %# in the dead letter', (thrown, reason) =>
    withNode(async ({ node }) => {
      const { sender, reader } = make(node)
      reader.consume(() => Promise.reject(thrown()), { concurrency: 1, attemptsMax: 1 })
      await node.start()
      await sender.send(1)
      await pass(node)
      expect(await lettersOf(reader)).toMatchObject([{ reason: expect.stringMatching(reason) }])
    })(),
  )

  it(
    'refuses unknown options, and uses none itself',
    withNode(async ({ node }) => {
      expect(() => make(node, { shema: dated })).toThrow('did you mean "schema"?')
      const { sender, reader } = make(node)
      await expect(sender.send(1, { jobId: 'a' })).rejects.toThrow('did you mean "id"?')
      await expect(sender.sendAll([{ data: 1 }])).rejects.toThrow('did you mean "payload"?')
      await expect(sender.send(new WeakMap())).rejects.toThrow('is a WeakMap')
      expect(() => reader.consume(() => {}, { concurrency: 1, attempts: 3 })).toThrow(
        '"attemptsMax"',
      )
      reader.consume(() => refuse('no'), { concurrency: 1 })
      await node.start()
      await sender.send(1)
      await pass(node)
      expect(await reader.redrive('all', { count: 1, everyMs: 1 })).toBe(1)
    }),
  )
})
