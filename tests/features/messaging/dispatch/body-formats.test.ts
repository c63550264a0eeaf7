/**
 * Bodies that are not JSON, and messages that other programs have written.
 */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { nullBody, textOfBytes } from '../../../../src/core/ports/data/byte-text.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { plainText, rawBytes } from '../../../../src/core/values/codecs/bytes.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

const kinds = {
  queue(node, options = {}) {
    const made = queue(node, 'orders', options)
    const write = async (message) => (await node.port('queues')).publish('orders', message)
    return { sender: made, reader: made, write }
  },
  topic(node, options = {}) {
    const made = topic(node, 'orders', { ...options, partitions: 1 })
    const write = async (message) => (await node.port('logs')).append('orders', message)
    return { sender: made, reader: made.group('mail'), write }
  },
}

const binary = Buffer.from([0, 0xff, 0xfe, 0x0a, 0x22])
const secrets = ['a secret of at least thirty-two characters']
const pass = (node, ms = 5_000) => sleep(node.runtime.timers, ms)
const json = {
  serialize: (value) => Buffer.from(JSON.stringify(value)),
  deserialize: (bytes) => JSON.parse(bytes.toString()),
}

async function lettersOf(reader) {
  const letters = []
  for await (const letter of reader.deadLetters()) letters.push(letter)
  return letters
}

/** Fails, refuses, and succeeds after a redrive. */
function failingTwice(reader) {
  const got = []
  reader.consume(
    (payload, { key, headers }) => {
      got.push({ payload, key, headers })
      if (got.length === 1) throw new Error('busy')
      return got.length === 2 ? refuse('not yet') : undefined
    },
    { concurrency: 1 },
  )
  return got
}

describe.each(Object.entries(kinds))('%s', (_, make) => {
  it.each([
    ['binary', binary, {}],
    ['binary under encryption', binary, { secrets }],
    ['JSON with its spaces and digits', Buffer.from('{ "n": 12345678901234567890 }'), {}],
    ['empty', Buffer.alloc(0), {}],
    ['text that looks encrypted', Buffer.from('hf1.abc'), { secrets }],
    ['null', null, {}],
  ])(
    'keeps a body that is %s, and its headers, through retry, dead letter and redrive',
    (_, payload, options) =>
      withNode(async ({ node }) => {
        const { sender, reader } = make(node, { codec: rawBytes })
        const got = failingTwice(reader)
        await node.start()
        await sender.send(payload, { key: 'k', headers: { 'x-request-id': 'r1' } })
        await pass(node)
        const headers = { 'x-request-id': 'r1', 'content-type': 'application/octet-stream' }
        const expected = { payload, key: 'k', headers }
        expect(await lettersOf(reader)).toMatchObject([expected])
        await reader.redrive('all')
        await pass(node)
        expect(got).toMatchObject([expected, expected, expected])
      }, options)(),
  )

  it.each([[{}], [{ 'x-tenant': 'eu' }], [{ 'group-reason': 'mine', 'group-key': 'other' }]])(
    'adds nothing to the headers %j in a dead letter or after a redrive',
    (headers) =>
      withNode(async ({ node }) => {
        const { sender, reader } = make(node)
        const got = failingTwice(reader)
        await node.start()
        await sender.send(1, { key: 'k', headers })
        await pass(node)
        expect((await lettersOf(reader)).map((letter) => letter.headers)).toEqual([headers])
        await reader.redrive('all')
        await pass(node)
        expect(got).toEqual(Array(3).fill({ payload: 1, key: 'k', headers }))
      })(),
  )

  it('reports each failed attempt once, also the last', async () => {
    const failures = []
    const event = (name, fields) => name === 'messageFailed' && failures.push(fields)
    await withNode(
      async ({ node }) => {
        const { sender, reader } = make(node)
        reader.consume(() => Promise.reject(new Error('down')), { concurrency: 1, attemptsMax: 2 })
        await node.start()
        await sender.send(1)
        await pass(node)
        expect(failures.map(({ attempt }) => attempt)).toEqual([1, 2])
        await reader.redrive('all')
        await pass(node)
        expect(failures.map(({ attempt }) => attempt)).toEqual([1, 2, 1, 2])
      },
      { observe: [{ event }] },
    )()
  })

  it(
    'reads JSON with a byte order mark and a missing body, and names the codec for a binary one',
    withNode(async ({ node }) => {
      const { reader, write } = make(node)
      const got = []
      reader.consume((payload) => void got.push(payload), { concurrency: 1 })
      await node.start()
      for (const [id, body] of ['\ufeff{"a":1}', nullBody, textOfBytes(binary)].entries())
        await write({ id: `m${id}`, body })
      await pass(node)
      expect(got).toEqual([{ a: 1 }, null])
      const reason = expect.stringContaining('set a codec')
      expect(await lettersOf(reader)).toMatchObject([{ payload: binary, reason, attempts: 1 }])
    }),
  )

  it(
    'retries while an asynchronous codec rejects, and gives up at once if a codec throws',
    withNode(async ({ node }) => {
      let calls = 0
      const deserialize = (bytes) => {
        const value = json.deserialize(bytes)
        return ++calls < 3 ? Promise.reject(new Error('registry is down')) : Promise.resolve(value)
      }
      const serialize = async (value) => json.serialize(value)
      const schema = z.object({ n: z.number() })
      const { sender, reader, write } = make(node, { schema, codec: { serialize, deserialize } })
      const got = []
      reader.consume((payload, { attempt }) => void got.push([payload, attempt]), {
        concurrency: 1,
      })
      await node.start()
      await expect(sender.send({ n: 'one' })).rejects.toMatchObject({ code: 'schema-mismatch' })
      await sender.send({ n: 1 })
      await write({ id: 'broken', body: '{' })
      await pass(node)
      expect(got).toEqual([[{ n: 1 }, 3]])
      expect(await lettersOf(reader)).toMatchObject([{ id: 'broken', attempts: 1, payload: '{' }])
    }),
  )

  it(
    'stores nothing that the codec cannot serialize',
    withNode(async ({ node }) => {
      const { sender, reader } = make(node, { codec: plainText })
      const messages = [{ payload: 'fine' }, { payload: 7 }]
      await expect(sender.sendAll(messages)).rejects.toMatchObject({ outcome: 'invalid' })
      expect(await reader.stats()).toMatchObject({ waiting: 0 })
    }),
  )

  it.each([
    ['synchronous', rawBytes, binary],
    ['asynchronous', { ...json, serialize: async (value) => json.serialize(value) }, { n: 1 }],
  ])('gets the payload of an outbox with a %s codec', (_, codec, payload) => {
    const database = userDatabase()
    return withNode(
      async ({ node }) => {
        const { sender, reader } = make(node, { codec })
        const mail = outbox(node, 'mail')
        const got = []
        reader.consume((one, { headers }) => void got.push([one, headers.a]), { concurrency: 1 })
        await node.start()
        database.transact((tx) => mail.send(tx, sender, payload, { headers: { a: 'b' } }))
        await pass(node)
        expect(got).toEqual([[payload, 'b']])
      },
      { database: sqlite(database) },
    )()
  })
})

it.each([{}, { secrets }])(
  "keeps in a topic's dead letter what is too large for a queue (%j)",
  (options) =>
    withNode(async ({ node }) => {
      const { reader } = kinds.topic(node, { codec: rawBytes })
      const payload = Buffer.alloc(400_000, binary)
      const headers = Object.fromEntries(
        Array.from({ length: 50 }, (_, n) => [`h${n}`, 'v'.repeat(300)]),
      )
      const entry = { id: 'large', key: 'k'.repeat(300), body: textOfBytes(payload), headers }
      // No store of ours accepts it, so it takes the place of a small one when it is read.
      const logs = await node.port('logs')
      const { join } = logs
      logs.join = (log, group, options, work) =>
        join(log, group, options, (part) =>
          work({
            ...part,
            async read(page) {
              const read = await part.read(page)
              return { ...read, entries: read.entries.map((one) => ({ ...one, ...entry })) }
            },
          }),
        )
      const got = failingTwice(reader)
      await node.start()
      await logs.append('orders', { id: 'large', body: '1' })
      await pass(node)
      const [letter] = await lettersOf(reader)
      await reader.redrive('all')
      await pass(node)
      for (const one of [letter, got[2]]) {
        expect(payload.equals(one.payload)).toBe(true)
        expect({ key: one.key, headers: one.headers }).toMatchObject({ key: entry.key, headers })
      }
      expect(await reader.stats()).toMatchObject({ waiting: 0, dead: 0 })
    }, options)(),
)
