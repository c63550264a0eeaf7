/** Who a request is from, and what its handler still gets, where the frameworks differ. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { serve } from '@hono/node-server'
import express from 'express'
import fastify from 'fastify'
import { Hono } from 'hono'
import { HTTPException } from 'hono/http-exception'
import { expect, it, onTestFinished, vi } from 'vitest'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import * as forExpress from '../../src/api/express.ts'
import * as forFastify from '../../src/api/fastify.ts'
import * as forHono from '../../src/api/hono.ts'
import { limiter, tokenBucket } from '../../src/api/resilience.ts'
import { idempotency } from '../../src/api/transactions.ts'
import { holdfast } from '../../src/node/index.ts'

function parts() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-callers-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const node = holdfast({
    namespace: 'web',
    otherwise: sqlite(join(folder, 'web.db')),
    observe: [],
  })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const rate = tokenBucket({ count: 1, everyMs: 86_400_000 })
  return {
    limit: limiter(node, 'logins', { rate, outage: 'allow' }),
    charges: idempotency(node, 'charges', { ttlMs: 600_000 }),
  }
}

async function urlOf(server: Server): Promise<string> {
  if (!server.listening) await once(server, 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}
const ofExpress = (app: express.Express) => urlOf(app.listen(0, '127.0.0.1'))
const ofHono = (app: Hono) =>
  urlOf(serve({ fetch: app.fetch, port: 0, hostname: '127.0.0.1' }) as Server)

async function post(url: string, headers: Record<string, string>, body = '') {
  const response = await fetch(url, { method: 'POST', headers, body })
  return [response.status, await response.text()] as const
}

const hop = { proxyHops: 1 }
const behindProxy: Record<string, (limit: ReturnType<typeof parts>['limit']) => Promise<string>> = {
  'Express with proxyHops': (limit) =>
    ofExpress(
      express().use(forExpress.limited(limit, hop), (request, response) => {
        response.send(forExpress.clientAddress(request, hop))
      }),
    ),
  'Express with trust proxy and request.ip': (limit) =>
    ofExpress(
      express()
        .set('trust proxy', 1)
        .use(forExpress.limited(limit, ({ ip }) => ip ?? ''))
        .use((request, response) => void response.send(forExpress.clientAddress(request))),
    ),
  async 'Fastify with trustProxy'(limit) {
    const app = fastify({ trustProxy: '127.0.0.1' }).addHook('onRequest', forFastify.limited(limit))
    app.post('/', async (request) => forFastify.clientAddress(request))
    await app.listen({ port: 0, host: '127.0.0.1' })
    return urlOf(app.server)
  },
  Hono: (limit) =>
    ofHono(
      new Hono().post(forHono.limited(limit, hop), (c) => c.text(forHono.clientAddress(c, hop))),
    ),
}

it.each(Object.entries(behindProxy))('IH-1: %s limits a client, not its port', async (_, start) => {
  const url = await start(parts().limit)
  const from = (client: string) => post(url, { 'x-forwarded-for': client })
  expect(await from('198.51.100.8:5001')).toEqual([200, '198.51.100.8'])
  expect((await from('203.0.113.1, 198.51.100.8:5002'))[0]).toBe(429)
  expect(await from('[2001:db8::1]:5001')).toEqual([200, '2001:db8::1'])
})

it('IH-1: a proxy that is not trusted fails the request, unless its header is to be ignored', async () => {
  const { limit } = parts()
  for (const [options, status] of [
    [undefined, 500],
    [{ proxyHops: 0 }, 200],
  ] as const) {
    const inHono = new Hono().onError((_, c) => c.text('', 500))
    const urls = [
      await ofHono(inHono.post((c) => c.text(forHono.clientAddress(c, options)))),
      await ofExpress(
        express().use(forExpress.limited(limit, options), (_, response) => void response.end()),
      ),
    ]
    for (const url of urls)
      expect((await post(url, { 'x-forwarded-for': '198.51.100.8' }))[0]).toBe(status)
  }
  const headers = { 'x-forwarded-for': '198.51.100.8' }
  const socket = { remoteAddress: '203.0.113.1' }
  expect(forExpress.clientAddress({ socket, headers })).toBe('203.0.113.1')
})

it.each([
  [500, undefined, 1],
  [503, undefined, 2],
  [500, { rerunAfterError: true }, 2],
])(
  'IK-2: two requests that get %s with the options %o run %s times',
  async (status, options, runs) => {
    const handle = vi.fn((_, response) => void response.sendStatus(status))
    const url = await ofExpress(
      express().use(forExpress.idempotent(parts().charges, options), handle),
    )
    for (const _ of [1, 2]) expect((await post(url, { 'idempotency-key': 'a' }))[0]).toBe(status)
    expect(handle).toHaveBeenCalledTimes(runs)
  },
)

const rawReaders: Record<
  string,
  (charges: ReturnType<typeof parts>['charges']) => Promise<string>
> = {
  'c.req.raw': (charges) =>
    ofHono(
      new Hono().post(forHono.idempotent(charges), async (c) => c.text(await c.req.raw.text())),
    ),
  'the stream of Express': (charges) =>
    ofExpress(
      express().use(forExpress.idempotent(charges), async (request, response) => {
        response.send(await text(request))
      }),
    ),
  'a later parser of Express': (charges) =>
    ofExpress(
      express().use(
        forExpress.idempotent(charges),
        express.text({ limit: '1mb' }),
        ({ body }, response) => {
          response.send(body)
        },
      ),
    ),
}

it.each(Object.entries(rawReaders))(
  'IK-6: behind idempotent, %s has the body',
  async (_, start) => {
    const url = await start(parts().charges)
    const send = (key: string, body: string) => post(url, { 'idempotency-key': key }, body)
    expect(await send('a', 'soap')).toEqual([200, 'soap'])
    expect(await send('a', 'soap')).toEqual([200, 'soap'])
    expect((await send('a', 'salt'))[0]).toBe(422)
    const long = 'grüße'.repeat(50_000)
    expect(await send('b', long)).toEqual([200, long])
    expect((await send('c', 'x'.repeat(9_000_000)))[0]).toBe(413)
  },
)

it.each(['status', 'statusCode'])('an error keeps its %s', async (field) => {
  const fail = (): never => {
    throw Object.assign(new Error('no such order'), { [field]: 404 })
  }
  const app = fastify().setErrorHandler(forFastify.problems()).post('/', fail)
  await app.listen({ port: 0, host: '127.0.0.1' })
  const urls = [
    await urlOf(app.server),
    await ofExpress(express().use(fail, forExpress.problems())),
    await ofHono(new Hono().onError((_, c) => c.text('', 500)).post(forHono.problems(), fail)),
  ]
  for (const url of urls) expect((await post(url, {}))[0]).toBe(404)
})

it("Hono's HTTPException keeps its own response, also with status 500", async () => {
  const app = new Hono().post(forHono.problems(), () => {
    throw new HTTPException(500, { message: 'our own words' })
  })
  expect(await post(await ofHono(app), {})).toEqual([500, 'our own words'])
})

it('Fastify without a logger prints the stack of a bug', async () => {
  const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
  vi.stubEnv('NODE_ENV', 'production')
  onTestFinished(() => void vi.unstubAllEnvs().restoreAllMocks())
  const app = fastify().setErrorHandler(forFastify.problems())
  app.get('/', function priceOf() {
    throw new TypeError('no price')
  })
  expect((await app.inject('/')).statusCode).toBe(500)
  expect(printed.mock.calls).toEqual([[expect.stringMatching(/no price\n.*priceOf/)]])
})
