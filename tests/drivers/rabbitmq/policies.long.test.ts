/**
 * An existing quorum queue whose dead letters are handled by an operator's policy, and users with few permissions.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { rabbitmq } from '../../../src/api/drivers/rabbitmq.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { type Delivery, queue } from '../../../src/api/messaging.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import { holdfast } from '../../../src/node/index.ts'
import { act, list } from '../../../src/tools/cli/work/work.ts'
import { json, lettersOf, onBothVersions, patience, quorum, untilDead } from './fixture.ts'

const setUp = {
  users: { reader: { configure: '^$', write: '^$', read: '^orders\\.' } },
  policies: { '^orders\\.': { 'dead-letter-exchange': '', 'dead-letter-routing-key': 'dead' } },
}

onBothVersions('a queue with a dead-letter policy', setUp, ({ plain, open, take, urlOf }) => {
  async function declare(name: string): Promise<void> {
    await plain().assertQueue('dead', { arguments: quorum })
    await plain().assertQueue(name, { arguments: quorum })
    await plain().bindQueue(name, 'amq.topic', `${name}.*`)
  }

  test('a rejected message keeps its exchange and routing key through listings and redrives', async () => {
    await declare('orders.eu')
    const entry = { queue: 'orders.eu', deadLetters: 'reject', deadLetterQueue: 'dead' } as const
    const { node } = open({ existing: { orders: entry } })
    const orders = queue(node, 'orders')
    const seen: object[] = []
    const handle = (_: unknown, { headers }: Delivery) =>
      seen.push(headers) < 3 ? refuse('no') : 0
    orders.consume(handle, { concurrency: 1 })
    await node.start()
    plain().publish('amq.topic', 'orders.eu.paid', json(1), { expiration: '600000' })
    const headers = {
      'amqp-exchange': 'amq.topic',
      'amqp-routing-key': 'orders.eu.paid',
      'amqp-expiration': '600000',
    }
    for (const count of [2, 3]) {
      await untilDead(orders, 1)
      expect(await lettersOf(orders)).toMatchObject([{ headers }])
      expect(await orders.redrive('all')).toBe(1)
      await expect.poll(() => seen.length, patience).toBe(count)
    }
    expect(seen).toMatchObject([headers, headers, headers])
  })

  test('without deadLetterQueue, a listing does not claim that there are no rejected messages', async () => {
    await declare('orders.us')
    const { node } = open({ existing: { us: { queue: 'orders.us', deadLetters: 'reject' } } })
    const orders = queue(node, 'us')
    orders.consume(() => refuse('no'), { concurrency: 1 })
    await node.start()
    await orders.send(1)
    expect((await take('dead')).content).toEqual(json(1))
    const error = { code: 'configuration', message: expect.stringContaining('deadLetterQueue') }
    await expect(lettersOf(orders)).rejects.toMatchObject(error)
    await expect(orders.redrive('all')).rejects.toMatchObject(error)
  })

  test("stats does not warn a user who may not read Holdfast's own queues", async () => {
    await declare('orders.uk')
    const existing = { uk: 'orders.uk' }
    await queue(open({ existing }).node, 'uk').send(1, { delayMs: 3_600_000 })
    const { node, failures } = open({ existing }, urlOf('reader'))
    expect(await queue(node, 'uk').stats()).toMatchObject({ waiting: 0, dead: 0 })
    expect(failures).toEqual([])
  })

  test('the command line lists and retries the dead letters of a broker', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-work-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const store = join(folder, 'shop.db')
    const queues = urlOf('guest')
    const node = holdfast({
      namespace: 'shop',
      queues: rabbitmq(queues),
      otherwise: sqlite(store),
      observe: [],
    })
    onTestFinished(() => node.stop())
    const mails = queue(node, 'mails')
    let calls = 0
    mails.consume(() => (++calls === 1 ? refuse('no address') : 0), { concurrency: 1 })
    await node.start()
    await mails.send('hello', { id: 'mail-1' })
    await untilDead(mails, 1)
    const printed = vi.spyOn(process.stdout, 'write').mockReturnValue(true)
    onTestFinished(() => printed.mockRestore())
    const request = { namespace: 'shop', store, queues, json: true, kind: 'message', name: 'mails' }
    expect(await list({ ...request, limit: 10 })).toBe(0)
    expect(printed.mock.calls.join()).toContain('"id":"mail-1"')
    expect(await act({ ...request, action: 'retry', ids: ['mail-1'] })).toBe(0)
    await expect.poll(() => calls, patience).toBe(2)
  })

  test('many held retries cause no warning of a listener leak', async () => {
    await declare('orders.ch')
    const warnings: string[] = []
    const note = ({ name }: Error): void => void warnings.push(name)
    process.on('warning', note)
    onTestFinished(() => void process.off('warning', note))
    const { node } = open({ existing: { ch: { queue: 'orders.ch', retries: 'hold' } } })
    let calls = 0
    const backoff = { baseMs: 60_000, capMs: 60_000 }
    const fail = () => Promise.reject(new Error(`${++calls}`))
    queue(node, 'ch').consume(fail, { concurrency: 4, backoff })
    await node.start()
    for (let count = 0; count < 30; count++) plain().sendToQueue('orders.ch', json(count))
    await expect.poll(() => calls, patience).toBe(30)
    await node.stop()
    expect(warnings).not.toContain('MaxListenersExceededWarning')
  })
})
