/**
 * Delivery on every broker of `brokers.mjs`: no message is lost and no effect is doubled, whichever process dies.
 * `HOLDFAST_VOLUME` gives the full size: 10,000 messages and 100 killed producers. Without `HOLDFAST_TEST_ENGINES=all`
 * the planted bug and the producers meet one broker each.
 */
import { once } from 'node:events'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { z } from 'zod'
import { queue, transactionalMessage } from '../../../../src/api/messaging.ts'
import * as kit from '../../../../src/api/testing/engines.ts'
import { type Address, brokers, type Kind } from './brokers.mjs'
import { type Fault, runUnderFaults } from './consumer-faults.ts'
import { childProcess, connected, newAddress, orders, patience } from './fixture.ts'

const engineSuite = kit.engineSuiteWith(describe, { controlled: true })
const isFull = process.env.HOLDFAST_TEST_ENGINES === 'all'
const each: readonly Fault[] = ['kill-after-commit', 'stop', 'kill-before-commit']
const size = process.env.HOLDFAST_VOLUME
  ? { messages: 10_000, consumers: 3, faults: [...each, ...each, ...each] }
  : { messages: 600, consumers: 2, faults: each }
const producerKills = process.env.HOLDFAST_VOLUME ? 100 : 5

async function deadLettersOf({ source }: ReturnType<typeof orders>): Promise<object[]> {
  const letters: object[] = []
  for await (const letter of source.deadLetters()) letters.push(letter)
  return letters
}

async function killProducers(address: Address): Promise<void> {
  const { node, ask } = await connected(address)
  await ask('create table payment (id varchar(40) primary key)')
  const to = queue<string>(node, 'orders')
  const received = new Set<string>()
  to.consume((id) => void received.add(id), { concurrency: 16 })
  transactionalMessage(node, 'paid', { to, timeoutMs: 2_000 })
  const payments = async () => (await ask('select id from payment')).map(({ id }) => id).sort()
  let halves = 0
  for (let life = 0; (await payments()).length < producerKills; life += 1) {
    const producer = childProcess('producer', { address, life })
    producer.stdout.on('data', (dots: Buffer) => {
      halves += dots.length
    })
    expect(await once(producer, 'close')).toEqual([null, 'SIGKILL'])
  }
  await node.start()
  // A check-back leaves a tombstone for each message that it rolls back. With the last one all are decided.
  const tombstones = () => ask("select 1 from holdfast_half_message where outcome = 'rolled-back'")
  await expect.poll(tombstones, patience).toHaveLength(halves - producerKills)
  await expect.poll(() => [...received].sort(), patience).toEqual(await payments())
}

async function refuseBadPayloads(address: Address, kind: Kind): Promise<void> {
  const { sink } = orders((await connected(address)).node, kind)
  await expect(sink.send('x'.repeat(262_145))).rejects.toMatchObject({
    outcome: 'invalid',
    message: expect.stringMatching(/262.?144/),
  })
  await sink.send('no address', { id: 'bad' })
  await sink.send('ada@example.com')
  const { node } = await connected(address)
  const strict = orders(node, kind, { schema: z.email() })
  const handled: string[] = []
  strict.source.consume((payload) => void handled.push(payload), { concurrency: 1 })
  await node.start()
  await expect
    .poll(() => deadLettersOf(strict), patience)
    .toMatchObject([{ id: 'bad', payload: 'no address', reason: expect.stringMatching(/email/) }])
  await expect.poll(() => handled, patience).toEqual(['ada@example.com'])
}

async function abandonPoison(address: Address, kind: Kind): Promise<void> {
  const ends = orders((await connected(address)).node, kind)
  await ends.sink.send('poison')
  const signals: unknown[] = []
  function start() {
    return childProcess('consumer', { address, kind, attemptsMax: 2 }).once('exit', (_, signal) => {
      signals.push(signal)
      consumer = start()
    })
  }
  let consumer = start()
  onTestFinished(() => void consumer.removeAllListeners('exit').kill('SIGKILL'))
  const reason = expect.stringContaining('ended without an answer')
  await expect
    .poll(() => deadLettersOf(ends), patience)
    .toMatchObject([{ payload: 'poison', reason }])
  // A delivery that outlives its `ttlMs` on a busy machine counts too.
  expect([['SIGKILL'], ['SIGKILL', 'SIGKILL']]).toContainEqual(signals)
}

for (const [name, broker] of Object.entries(brokers)) {
  engineSuite(broker.start ? (name as kit.EngineName) : [], `delivery on ${name}`, () => {
    let server: kit.EngineServer | undefined
    beforeAll(async () => {
      server = await broker.start?.(kit)
    })
    afterAll(() => server?.stop())
    const address = (): Address => newAddress(name, server?.url)

    describe.each(Object.keys(broker.carries) as Kind[])('%s', (kind) => {
      test('QU-1, KO-1, IB-1: each effect happens once through kills, stops and a restart', async () => {
        const run = { ...size, broker, kind, restarts: server }
        const { report, repeats } = await runUnderFaults(await connected(address()), run)
        expect(report).toEqual({ verdict: 'ok', findings: [], counts: {} })
        expect(repeats, 'repeats that the inbox refused').toBeGreaterThan(0)
      })

      test.runIf(isFull || name === 'sqlite')(
        'EO-2: a planted early acknowledgement is found',
        async () => {
          const { report } = await runUnderFaults(await connected(address()), {
            broker,
            kind,
            messages: 20,
            consumers: 1,
            acknowledgesEarly: true,
            faults: ['kill-before-commit'],
          })
          expect(report.findings).toContainEqual({
            kind: 'lost',
            words: '"order-10" was sent and never came',
          })
        },
      )

      test('DL-2: a body over the limit is refused, and a mismatch on receipt is a dead letter', () =>
        refuseBadPayloads(address(), kind))

      test('QU-3: a message that kills its process each time is given up after attemptsMax', () =>
        abandonPoison(address(), kind))

      if (broker.refusesLogin === undefined) return
      test('the error says that the broker refuses the credentials', async () => {
        const url = Object.assign(new URL(server?.url ?? ''), {
          username: 'stranger',
          password: 'guessed',
        })
        const { node } = await connected(newAddress(name, url.href))
        const error = await orders(node, kind)
          .sink.send('plain')
          .catch((thrown) => thrown)
        expect(error.message).toMatch(broker.refusesLogin ?? '')
        expect(error.message).not.toContain('guessed')
        expect(error.outcome).toBe('invalid')
      })
    })

    if (broker.carries.queue === undefined) return
    test.runIf(isFull || name === 'postgres')(
      'HM-2: the message of a killed producer arrives if and only if it was committed',
      () => killProducers({ ...address(), hasTablesInBroker: true }),
      600_000,
    )
  })
}
