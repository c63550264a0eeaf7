/**
 * What an idempotency says and remembers when its work fails, and which requests it takes for the same.
 */
import { DatabaseSync } from 'node:sqlite'
import { describe, expect, it } from 'vitest'
import { lossless } from '../../../../src/api/codecs.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  ConfigurationError,
  CorruptDataError,
  FormatTooNewError,
  InvalidArgumentError,
  refuse,
  UnavailableError,
} from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { idempotency } from '../../../../src/features/transactions/idempotency/idempotency.ts'
import { responseTables } from '../../../../src/features/transactions/idempotency/response-table.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { openUnreliableRecords } from '../../../scenarios/decision/unreliable-store.sim.ts'
import { nodeOnRecords } from '../../../scenarios/saga/node-on-records.sim.ts'

const ttlMs = 1_000
const thrower = (error) => () => Promise.reject(error)
const crash = thrower(new Error('reset'))

it.each([
  new FormatTooNewError('upgrade'),
  new ConfigurationError('no table'),
  new CorruptDataError('no key'),
  new InvalidArgumentError('the database refused the statement', { cause: new Error('no column') }),
  new UnavailableError('down'),
])('%s keeps its class, has an unknown outcome, and leaves the id free', (error) =>
  withNode(async ({ node }) => {
    const charges = idempotency(node, 'charge', { ttlMs })
    const thrown = await charges.run('1', 1, thrower(error)).catch((one) => one)
    expect(thrown).toBeInstanceOf(error.constructor)
    expect(thrown).toMatchObject({ code: error.code, outcome: 'unknown' })
    expect(await charges.run('1', 1, async ({ attempt }) => attempt)).toEqual({
      status: 'executed',
      response: 2,
    })
  })(),
)

it(
  'a store that fails after the work does not say not-applied',
  withNode(async ({ node: { runtime } }) => {
    const records = await openUnreliableRecords(runtime)
    let isDown = false
    const put = (write) =>
      isDown ? Promise.reject(new UnavailableError('down')) : records.put(write)
    const charges = idempotency(nodeOnRecords(runtime, { ...records, put }), 'charge', { ttlMs })
    const run = (id) =>
      charges.run(id, 1, async () => {
        isDown = true
      })
    await expect(run('1')).rejects.toMatchObject({ code: 'unavailable', outcome: 'unknown' })
    await expect(run('2')).rejects.toMatchObject({ code: 'unavailable', outcome: 'not-applied' })
  }),
)

it.each([
  [false, 'unknown'],
  [true, 'not-applied'],
])('with refusalIsFinal %s, a refusal after a failed attempt is %s', (refusalIsFinal, outcome) =>
  withNode(async ({ node }) => {
    const charges = idempotency(node, 'charge', { ttlMs, refusalIsFinal })
    await expect(charges.run('1', 1, crash)).rejects.toThrow('reset')
    for (const _ of [1, 2]) {
      await expect(charges.run('1', 1, async () => refuse('no cover'))).rejects.toMatchObject({
        code: 'refused',
        outcome,
      })
    }
  })(),
)

describe.each(['node', 'option'])('an answer kept in the database of the %s', (place) => {
  const withBank = (body) =>
    withNode(async ({ another }) => {
      const own = new DatabaseSync(':memory:')
      own.exec([...responseTables.sqlite, 'CREATE TABLE paid (cents)'].join(';'))
      const database = sqlite(own)
      const nodes = [1, 2].map(() => another(place === 'node' ? { database } : {}))
      const [first, second] = nodes.map((node) =>
        idempotency(node, 'pay', { ttlMs, ...(place === 'option' && { database }) }),
      )
      const pay = (attempt) =>
        database.transaction((tx) => {
          tx.exec('INSERT INTO paid VALUES (5)')
          return attempt.keep(tx, 'receipt')
        })
      await body({ first, second, pay, paid: () => own.prepare('SELECT * FROM paid').all().length })
      await Promise.all(nodes.map((node) => node.stop()))
    })
  const replayed = { status: 'replayed', response: 'receipt' }

  it(
    'is found before a later attempt runs',
    withBank(async ({ first, second, pay }) => {
      await expect(first.run('1', 1, (attempt) => pay(attempt).then(crash))).rejects.toThrow(
        'reset',
      )
      expect(await second.run('1', 1, () => expect.unreachable())).toEqual(replayed)
    }),
  )

  it(
    'wins over a refusal that follows the commit',
    withBank(async ({ first, pay }) => {
      expect(
        await first.run('1', 1, (attempt) => pay(attempt).then(() => refuse('no mail'))),
      ).toEqual(replayed)
    }),
  )

  it.each(['before', 'after'])(
    'agrees with a late commit %s the refusal of a later attempt',
    (when) =>
      withBank(async ({ first, second, pay, paid }) => {
        let late: unknown
        await first
          .run('1', 1, (attempt) => {
            late = attempt
            return crash()
          })
          .catch(() => {})
        const response = await second
          .run('1', 1, async () => {
            if (when === 'before') await pay(late)
            return refuse('no cover')
          })
          .catch(({ code }) => code)
        if (when === 'after') await expect(pay(late)).rejects.toMatchObject({ code: 'lease-lost' })
        expect([response, paid()]).toEqual(when === 'before' ? [replayed, 1] : ['refused', 0])
      })(),
  )
})

describe('fingerprints', () => {
  function form(n) {
    const data = new FormData()
    data.set('scan', new Blob([`${n}`]), 'scan.txt')
    return data
  }
  it.each(
    Object.entries({
      URLSearchParams: (n) => new URLSearchParams({ cents: `${n}` }),
      'FormData with a file': form,
      Headers: (n) => new Headers({ cents: `${n}` }),
      'a Map': (n) => new Map([['cents', n]]),
      'a Set in a list': (n) => ({ all: [new Set([n])] }),
      'an ArrayBuffer': (n) => Uint8Array.of(n).buffer,
      'a DataView': (n) => new DataView(Uint8Array.of(n).buffer),
      'a Buffer': (n) => Buffer.of(n),
      'a bigint': (n) => ({ cents: BigInt(n) }),
      'NaN and null': (n) => [n === 1 ? Number.NaN : null],
      'a Map and {}': (n) => (n === 1 ? {} : new Map()),
    }),
  )('tell apart %s', (_, request) =>
    withNode(async ({ node }) => {
      const run = (n) => idempotency(node, 'charge', { ttlMs }).run('1', request(n), async () => n)
      expect([(await run(1)).status, (await run(1)).status]).toEqual(['executed', 'replayed'])
      await expect(run(2)).rejects.toMatchObject({ code: 'id-reused' })
    })(),
  )

  it(
    'match the records of 0.2',
    withNode(async ({ node }) => {
      // SHA-256 of "{}".
      const request = '44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a'
      const value = JSON.stringify({
        v: 1,
        request,
        attempts: 1,
        answer: { kind: 'response', response: 7 },
      })
      await (await node.port('records')).put({
        space: 'idempotency',
        key: '6:charge/1',
        expected: 'absent',
        value,
      })
      for (const requested of [{}, new Map([[1, 2]])]) {
        expect(await idempotency(node, 'charge', { ttlMs }).run('1', requested, crash)).toEqual({
          status: 'replayed',
          response: 7,
        })
      }
    }),
  )

  it(
    'refuse unread content, which would get the response of another request',
    withNode(async ({ node }) => {
      const charges = idempotency(node, 'charge', { ttlMs })
      for (const request of [
        new ReadableStream(),
        { body: Promise.resolve(1) },
        new Request('http://localhost/'),
      ]) {
        await expect(charges.run('1', request, crash)).rejects.toThrow('read it first')
      }
    }),
  )
})

it(
  'a codec keeps responses and progress, and no attempt can change what was saved',
  withNode(async ({ node }) => {
    const charges = idempotency(node, 'charge', { ttlMs, codec: lossless })
    const saved = new Set([new Date(5)])
    await charges.run('1', 1, ({ save }) => save(saved).then(crash)).catch(() => {})
    await charges.run('1', 1, (attempt) => crash(attempt.saved.clear())).catch(() => {})
    await sleep(node.runtime.timers, 10)
    for (const _ of [1, 2])
      expect((await charges.run('1', 1, async (attempt) => attempt.saved)).response).toEqual(saved)
  }),
)
