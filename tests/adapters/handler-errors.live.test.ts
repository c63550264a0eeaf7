/** Whose fault the error of a handler is, in each framework. */
import type { AddressInfo } from 'node:net'
import * as nest from '@nestjs/common'
import { APP_FILTER, NestFactory } from '@nestjs/core'
import { sealedCookie, sessions, store } from 'holdfast/data'
import { queue, verifyWebhook } from 'holdfast/messaging'
import { HoldfastModule } from 'holdfast/nestjs'
import { parseWith } from 'holdfast/ports'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { client, procedure, serve, service } from 'holdfast/services'
import { idempotency } from 'holdfast/transactions'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { signedHeaders } from '../../src/features/messaging/webhook/signature.ts'
import { front, sendRequest } from '../features/services/gateway/fixture.ts'
import { type Call, decorate, frameworks, type Login } from './frameworks.ts'

const schema = z.object({ cents: z.number() })
const till = service('till', {
  procedures: {
    pay: procedure({ input: schema }),
    quote: procedure({ input: z.unknown(), output: schema }),
  },
})
const gone = (): Error => Object.assign(new Error('a secret'), { status: 410 })

it.each(Object.entries(frameworks))('%s blames the caller only for its input', async (_, start) => {
  const { node } = await front([], {}, (node) => {
    serve(node, till, { pay() {}, quote: (input) => input as never })
    client(node, till, { timeoutMs: 600_000 })
    return {}
  })
  const orders = queue(node, 'orders', { schema })
  const { pay, quote } = client(node, till, { timeoutMs: 600_000 })
  let handler: (call: Call) => Promise<unknown>
  const rate = tokenBucket({ count: 1, everyMs: 1_000 })
  const server = await start({
    node,
    ready: () => true,
    handle: async (call) => ({ result: await handler(call) }),
    logins: sessions<Login>(node, 'logins', { idleMs: 600_000 }),
    limit: limiter(node, 'all', { rate, outage: 'allow' }),
    charges: idempotency(node, 'charges', { ttlMs: 600_000 }),
  })
  onTestFinished(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/plain`
  async function responseOf(next: typeof handler) {
    handler = next
    const headers = { 'content-type': 'application/json' }
    const { status, body } = await sendRequest(url, '{"cents":"five"}', { headers })
    return [status, body.includes('cents')]
  }
  for (const send of [orders.send, pay] as ((value: unknown) => Promise<unknown>)[]) {
    expect(await responseOf(() => send({ cents: null }))).toEqual([500, false])
    expect(await responseOf(({ body }) => send(body))).toEqual([400, true])
  }
  expect((await responseOf(({ body }) => quote(body)))[0]).toBeGreaterThanOrEqual(500)
  expect(await responseOf(() => parseWith(schema, {}, 'query'))).toEqual([400, true])
  expect(await responseOf(() => Promise.reject(gone()))).toEqual([410, false])

  handler = ({ body }) => queue(node, 'anything').send(body)
  for (const route of ['plain', 'once']) {
    for (const [depth, expected] of [
      [1_000, 201],
      [1_001, 400],
      [10_000, 400],
    ] as const) {
      const headers = { 'content-type': 'application/json', 'idempotency-key': `key-${depth}` }
      const deep = '['.repeat(depth) + ']'.repeat(depth)
      const { status, body } = await sendRequest(url.replace('plain', route), deep, { headers })
      expect([route, depth, status]).toEqual([route, depth, expected])
      if (expected === 400) expect(body).toContain('1000 levels deep')
    }
  }

  async function problemOf(next: typeof handler, sent: object = {}, query = '') {
    handler = next
    const headers = { 'content-type': 'application/json' }
    return JSON.parse((await sendRequest(url + query, JSON.stringify(sent), { headers })).body)
  }

  const secrets = [`whsec_${'A'.repeat(32)}`]
  const signed = (text: string) => signedHeaders(secrets, 'a', Date.now(), text)
  const nested = '['.repeat(1_002) + ']'.repeat(1_002)
  for (const [status, headers, body] of [
    [400, {}, '{}'],
    [401, signed('[]'), '{}'],
    [413, { ...signed('{}'), 'content-length': '20000000' }, '{}'],
    [400, signed(nested), nested],
  ] as const) {
    const request = new Request(url, { method: 'POST', headers, body })
    const problem = await problemOf(() => verifyWebhook(request, { secrets }))
    expect(problem).toMatchObject({ status, code: 'invalid-argument', outcome: 'invalid' })
  }
  const misconfigured = () => verifyWebhook(new Request(url), { secrets: ['short'] })
  expect((await problemOf(misconfigured)).status).toBe(500)

  const notes = store(node, 'notes')
  const sealed = sessions(node, 'sealed', { idleMs: 600_000, store: sealedCookie({ secrets }) })
  // The handler may have written before the call that failed.
  const tooLarge = {
    status: 400,
    outcome: 'unknown',
    detail: expect.stringMatching(/(at most|1 to) \d+/),
  }
  for (const [length, write] of [
    [90_000, ({ session }, text) => session.create({ user: text, cart: [] })],
    [5_000, (_, text) => sealed.create({ text })],
    [20_000, (_, text) => notes.set(text, 1)],
    [2_000, (_, text) => orders.send({ cents: 1 }, { id: text })],
  ]) {
    const text = 'x'.repeat(length)
    expect(await problemOf((call) => write(call, call.body.text), { text })).toMatchObject(tooLarge)
    expect((await problemOf((call) => write(call, text))).status).toBe(500)
  }
  const key = 'k'.repeat(2_000)
  expect(
    await problemOf(() => orders.send({ cents: 1 }, { id: key }), {}, `?key=${key}`),
  ).toMatchObject(tooLarge)
  expect(
    (await problemOf(() => orders.send({ cents: 1 }, { id: key }), { text: 'x'.repeat(9_000) }))
      .status,
  ).toBe(500)
})

it("in NestJS, the application's own filter gets an error with a status first", async () => {
  const { node } = await front([])
  class Orders {
    get(): never {
      throw gone()
    }
  }
  decorate(Orders.prototype, 'get', nest.Get())
  nest.Controller()(Orders)
  const useValue: nest.ExceptionFilter = {
    catch: (_, host) => host.switchToHttp().getResponse().status(418).end(),
  }
  const imports = [HoldfastModule.forRoot({ node, autoStart: false })]
  const providers = [{ provide: APP_FILTER, useValue }]
  const root = { module: class {}, imports, providers, controllers: [Orders] }
  const server = await (await NestFactory.create(root, { logger: false })).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  expect((await sendRequest(`http://127.0.0.1:${server.address().port}`)).status).toBe(418)
})
