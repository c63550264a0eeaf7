/**
 * What RabbitMQ refuses is reported as refused, and each role works with the permissions that the engine's page lists.
 */
import { readFileSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { type Delivery, queue } from '../../../src/api/messaging.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import {
  json,
  lettersOf,
  onBothVersions,
  type Permissions,
  patience,
  quickly,
  quorum,
  untilDead,
} from './fixture.ts'

const page = readFileSync(new URL('../../../docs/engines/rabbitmq.md', import.meta.url), 'utf8')

function permissionsOf(role: string): Permissions {
  const row = page.split('\n').find((line) => line.startsWith(`| ${role} |`)) ?? ''
  const [configure, write, read] = [...row.matchAll(/`(\^.*?)`/g)].map(([, pattern = '']) =>
    pattern.replaceAll('\\|', '|'),
  )
  if (!configure || !write || !read) throw new Error(`the page has no role "${role}"`)
  return { configure, write, read }
}

const users = {
  owner: permissionsOf('Own queues: everything'),
  sender: permissionsOf('Own queues that exist: send'),
  worker: permissionsOf('Own queues that exist: send and consume'),
  publisher: permissionsOf('Existing exchange: send'),
  reader: permissionsOf(
    "Existing queue: consume with `retries: 'hold'` and `deadLetters: 'reject'`",
  ),
  copier: permissionsOf('Existing queue: send and consume with `delayQueue` and `deadLetterQueue`'),
  tenant: permissionsOf(
    "Existing queue and exchange: everything, with Holdfast's delay and dead-letter queues",
  ),
  stranger: { configure: '^$', write: '^$', read: '^$' },
}
const setUp = { users, settings: { max_message_size: '100000' } }
const invalid = (pattern: RegExp) => ({
  outcome: 'invalid',
  message: expect.stringMatching(pattern),
})

/** Fails "flaky" once and refuses "bad". */
function handler(log: string[]) {
  return (payload: unknown, { attempt }: Delivery) => {
    log.push(`${payload} ${attempt}`)
    if (payload === 'flaky' && attempt === 1) throw new Error('not now')
    return payload === 'bad' ? refuse('no') : undefined
  }
}
const options = { concurrency: 1, backoff: quickly }
const handled = ['bad 1', 'fine 1', 'flaky 1', 'flaky 2']
const three = ['flaky', 'bad', 'fine'].map((payload) => ({ payload }))

onBothVersions('permissions and refusals', setUp, (rabbit) => {
  const { plain, open, urlOf, take, count, server } = rabbit

  async function declareIncoming(): Promise<void> {
    await plain().assertExchange('sales', 'topic')
    await plain().assertQueue('orders.dead', { arguments: quorum })
    await plain().assertQueue('orders.delay', {
      deadLetterExchange: '',
      deadLetterRoutingKey: 'orders.incoming',
    })
    await plain().assertQueue('orders.incoming', {
      deadLetterExchange: '',
      deadLetterRoutingKey: 'orders.dead',
      arguments: quorum,
    })
    await plain().bindQueue('orders.incoming', 'sales', '#')
  }

  const named = {
    queue: 'orders.incoming',
    delayQueue: 'orders.delay',
    deadLetterQueue: 'orders.dead',
  }
  test.each([
    ['owner', {}],
    ['copier', { orders: named }],
    ['tenant', { orders: { queue: 'orders.incoming', exchange: 'sales' } }],
  ])(
    'the %s sends, delays, retries, lists and redrives without a warning',
    async (user, existing) => {
      await declareIncoming()
      const { node, failures } = open({ existing }, urlOf(user))
      const orders = queue(node, 'orders')
      const log: string[] = []
      const consumer = orders.consume(handler(log), options)
      await node.start()
      await orders.sendAll(three.map((one) => ({ ...one, delayMs: 70 })))
      await expect.poll(() => log.toSorted(), patience).toEqual(handled)
      await untilDead(orders, 1)
      expect(await lettersOf(orders)).toMatchObject([{ payload: 'bad', reason: 'no' }])
      await consumer.stop()
      expect(await orders.redrive('all')).toBe(1)
      await take(user === 'owner' ? 'shop:orders' : 'orders.incoming')
      expect(failures).toEqual([])
    },
  )

  test('a publisher and a reader need one permission each', async () => {
    await declareIncoming()
    const sending = open({ existing: { orders: { exchange: 'sales' } } }, urlOf('publisher'))
    await queue(sending.node, 'orders').sendAll(three)
    const orders = { queue: 'orders.incoming', retries: 'hold', deadLetters: 'reject' } as const
    const { node, failures } = open({ existing: { orders } }, urlOf('reader'))
    const log: string[] = []
    queue(node, 'orders').consume(handler(log), options)
    await node.start()
    await expect.poll(() => log.toSorted(), patience).toEqual(handled)
    expect((await take('orders.dead')).content).toEqual(json('bad'))
    await node.stop()
    expect(await count('orders.incoming')).toBe(0)
    expect([...failures, ...sending.failures]).toEqual([])
  })

  test('a reader without options goes on, warns, and leaves the dead letter in the queue', async () => {
    await declareIncoming()
    for (const { payload } of three) plain().sendToQueue('orders.incoming', json(payload))
    const { node, failures } = open({ existing: { orders: 'orders.incoming' } }, urlOf('reader'))
    const log: string[] = []
    queue(node, 'orders').consume(handler(log), options)
    await node.start()
    await expect.poll(() => log.toSorted(), patience).toEqual(handled)
    expect(failures.join()).toMatch(/moving retries.*ACCESS_REFUSED.*amq\.default/)
    await node.stop()
    expect((await take('orders.incoming')).content).toEqual(json('bad'))
  })

  test('a worker that may create nothing retries from memory, and its other messages go on', async () => {
    await queue(open().node, 'jobs').stats()
    const sending = open({}, urlOf('sender'))
    await queue(sending.node, 'jobs').sendAll(three)
    const { node, failures } = open({}, urlOf('worker'))
    const jobs = queue(node, 'jobs')
    const log: string[] = []
    jobs.consume(handler(log), { concurrency: 1, backoff: { baseMs: 4_000, capMs: 4_000 } })
    await node.start()
    await expect.poll(() => log, patience).toEqual(['flaky 1', 'bad 1', 'fine 1', 'flaky 2'])
    expect(failures).toEqual([expect.stringMatching(/ACCESS_REFUSED.*:wait:\d+:shop:jobs/)])
    expect(await lettersOf(jobs)).toMatchObject([{ payload: 'bad' }])
    await expect(jobs.send(1, { delayMs: 500 })).rejects.toMatchObject(
      invalid(/:wait:384:shop:jobs/),
    )
    expect(sending.failures).toEqual([])
  })

  test('without permissions every send is invalid, and the consumer warns', async () => {
    await declareIncoming()
    const existing = { orders: { queue: 'orders.incoming', exchange: 'sales' } }
    const { node, failures } = open({ existing }, urlOf('stranger'))
    const orders = queue(node, 'orders')
    orders.consume(() => {}, options)
    await node.start()
    await expect(orders.sendAll(three)).rejects.toMatchObject(
      invalid(/exchange 'sales'.*permissions/),
    )
    await expect.poll(() => failures.join(), patience).toMatch(/consumer.*queue 'orders.incoming'/)
  })

  test('a routing key without topic permission is invalid, and what follows it is stored', async () => {
    await declareIncoming()
    await server().ctl('set_topic_permissions', 'publisher', 'sales', '^(order|$)', '^$')
    const orders = queue(
      open({ existing: { orders: { exchange: 'sales' } } }, urlOf('publisher')).node,
      'orders',
    )
    const send = (key: string) => orders.send(key, { headers: { 'amqp-routing-key': key } })
    expect(await Promise.allSettled([send('refund'), send('order')])).toMatchObject([
      { reason: invalid(/topic 'refund'/) },
      { status: 'fulfilled' },
    ])
    expect((await take('orders.incoming')).content).toEqual(json('order'))
  })

  test('a wrong password and an unknown virtual host fail the start, by name', async () => {
    for (const [url, pattern] of [
      [urlOf('unknown'), /user and the password/],
      [`${urlOf('guest')}/shpo`, /virtual host "shpo"/],
    ] as const) {
      const { node } = open({}, url)
      queue(node, 'orders')
      await expect(node.start()).rejects.toMatchObject(invalid(pattern))
    }
  })

  test('a message over max_message_size is invalid, and what follows it is stored once', async () => {
    const files = queue(open().node, 'files')
    const large = 'x'.repeat(100_000)
    expect(
      await Promise.allSettled([files.send(large), files.send('small'), files.send(large)]),
    ).toMatchObject([
      { reason: invalid(/100002 bytes.*max_message_size/) },
      { status: 'fulfilled' },
      { reason: invalid(/max_message_size/) },
    ])
    expect(await count('shop:files')).toBe(1)
  })

  test.each(['classic', 'quorum'])(
    'a full %s queue with reject-publish is a limit',
    async (type) => {
      const name = `full.${type}`
      await plain().assertQueue(name, {
        maxLength: 2,
        arguments: { 'x-queue-type': type, 'x-overflow': 'reject-publish' },
      })
      const { node, failures } = open({ existing: { full: name } })
      const full = queue(node, 'full')
      for (const _ of [1, 2]) await full.send(0)
      await Promise.allSettled([full.send(0)]) // a quorum queue takes one more
      const before = await count(name)
      const results = await Promise.allSettled([1, 2, 3].map((payload) => full.send(payload)))
      expect(results).toMatchObject(Array(3).fill({ reason: { code: 'limit-exceeded' } }))
      expect(await count(name)).toBe(before)
      expect(failures.join()).toContain('reject-publish')
      const waiting = full.send(4, { waitMs: 60_000 })
      await plain().purgeQueue(name)
      await waiting
      expect((await take(name)).content).toEqual(json(4))
    },
  )

  test('a handler outlasts consumer_timeout, or on 3.10 a warning names the setting', async () => {
    const set = (timeoutMs: number, tickMs: number) =>
      server().ctl(
        'eval',
        `application:set_env(rabbit, consumer_timeout, ${timeoutMs}), application:set_env(rabbit, channel_tick_interval, ${tickMs}).`,
      )
    await set(1_000, 200)
    onTestFinished(async () => void (await set(1_800_000, 60_000)))
    const { node, failures } = open()
    const videos = queue(node, 'videos')
    const aborted: boolean[] = []
    async function encode(_: unknown, { signal }: Delivery): Promise<void> {
      await new Promise((resolve) => setTimeout(resolve, 5_000))
      aborted.push(signal.aborted)
    }
    videos.consume(encode, { concurrency: 1 })
    await node.start()
    await videos.send('film')
    await expect.poll(() => aborted[0], patience).toBe(!rabbit.isVersion4)
    expect(failures.some((text) => text.includes('consumer_timeout'))).toBe(!rabbit.isVersion4)
  })

  test('during an alarm sends are refused, while consumers start and retry', async () => {
    const { node, failures } = open()
    const mails = queue(node, 'mails')
    await mails.sendAll(three)
    const limit = (bytes: string) => server().ctl('set_disk_free_limit', bytes)
    await limit('900000GB')
    onTestFinished(async () => void (await limit('50MB')))
    // RabbitMQ tells a connection of the alarm when it publishes, which `stats` does.
    const report = () => mails.stats().then(() => failures.join())
    await expect.poll(report, patience).toMatch(/alarm \(low on disk/)
    await expect(mails.send('late')).rejects.toMatchObject({
      outcome: 'not-applied',
      message: expect.stringContaining('alarm'),
    })

    const started = open()
    const log: string[] = []
    const same = queue(started.node, 'mails')
    same.consume(handler(log), options)
    await started.node.start()
    await expect.poll(() => log.toSorted(), patience).toEqual(handled)
    expect(await same.stats()).toMatchObject({ waiting: 0, dead: 0 })

    await limit('50MB')
    await untilDead(mails, 1)
    await mails.send('after')
    await expect.poll(() => log.toSorted(), patience).toEqual(['after 1', ...handled])
  })
})
