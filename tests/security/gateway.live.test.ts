/** The gateway against untrusted clients: callers without permission at each endpoint, other spellings of a path, and web pages. */
import { createServer } from 'node:http'
import { Client, credentials, Metadata } from '@grpc/grpc-js'
import { expect, it, onTestFinished } from 'vitest'
import { WebSocketServer } from 'ws'
import { limiter, tokenBucket } from '../../src/api/resilience.ts'
import { bearerTokens, serve } from '../../src/api/services.ts'
import { backend, echo, front, sendRequest } from '../features/services/gateway/fixture.ts'
import { openBrowser } from '../tools/console/browser.ts'
import { bank, bearer, handlers, trusted } from './issuer.ts'

const tokens = bearerTokens(trusted)
const web = { path: '/*', to: 'web', timeoutMs: 600_000 }
const exposed = { service: bank, procedures: ['read', 'pay'], timeoutMs: 600_000 }
const post = (url: string, headers: object) =>
  sendRequest(url, '{}', { headers: { 'content-type': 'application/json', ...headers } })

it('SC-3: each door refuses callers without a token or a right, and ten refusals raise the alert', async () => {
  const callers: unknown[] = []
  const { url, gateway, events } = await front([], {}, (node) => {
    // The service lets all tokens in, so the refusals are those of the endpoints.
    const allow = { read: ['token:*'], pay: ['token:*'] }
    serve(
      node,
      bank,
      { ...handlers, pay: (_, { caller }) => void callers.push(caller) },
      { tokens, allow },
    )
    const protocols = ['http', 'connect', 'grpc'] as const
    return { routes: [{ ...exposed, doors: protocols, tokens, allow: { pay: ['scope:pay'] } }] }
  })
  const grpc = new Client(String(gateway.address), credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
  })
  onTestFinished(() => grpc.close())
  const same = (bytes: Buffer) => bytes
  const path = '/bank.v1.Bank/Pay'
  const statuses = async (headers: { authorization?: string }) => [
    (await post(`${url}/bank/v1/pay`, headers)).status,
    (await post(url + path, headers)).status,
    await new Promise((resolve) =>
      grpc.makeUnaryRequest(
        path,
        same,
        same,
        Buffer.of(),
        Metadata.fromHttp2Headers(headers),
        (error) => resolve(error?.code),
      ),
    ),
  ]
  expect(await statuses({})).toEqual([401, 401, 16])
  expect(await statuses({ authorization: await bearer({ scope: 'pay', aud: 'other' }) })).toEqual([
    401, 401, 16,
  ])
  expect(await statuses({ authorization: await bearer() })).toEqual([403, 403, 7])
  const authorization = await bearer({ scope: 'pay' })
  expect((await post(`${url}/bank/v1/read`, { authorization })).status).toBe(403)
  expect(await statuses({ authorization })).toEqual([200, 200, undefined])
  expect(callers).toEqual(Array(3).fill('token:ada'))
  expect(events).not.toContain('callerRefusedOften')
  await Promise.all(Array.from({ length: 10 }, () => post(`${url}/bank/v1/pay`, {})))
  expect(events).toContain('callerRefusedOften')
})

it('SC-3: an idempotency key belongs to its caller, whichever token that shows', async () => {
  const { url } = await front([], {}, (node) => {
    serve(node, bank, { ...handlers, read: (_, { id }) => id })
    return { routes: [{ ...exposed, tokens, allow: { read: ['token:*'] } }] }
  })
  const idOf = async (sub: string) =>
    (
      await post(`${url}/bank/v1/read`, {
        authorization: await bearer({ sub }),
        'idempotency-key': '1',
      })
    ).body
  expect(await idOf('ada')).toBe(await idOf('ada'))
  expect(await idOf('bob')).not.toBe(await idOf('ada'))
})

it('no other spelling of a path goes round the limit of its route', async () => {
  const { url } = await front([await backend(echo)], {}, (node) => {
    const rate = tokenBucket({ count: 1, everyMs: 3_600_000 })
    return {
      routes: [
        web,
        { ...web, path: '/login', limiter: limiter(node, 'login', { rate, outage: 'refuse' }) },
      ],
    }
  })
  await sendRequest(`${url}/login`)
  for (const path of ['/login', '/LOGIN', '/login/', '/login;a=1', '/;/login']) {
    expect((await sendRequest(url + path)).status, path).toBe(429)
  }
  const headers = { 'x-original-url': '/login', 'x-rewrite-url': '/login' }
  expect(await sendRequest(`${url}/Other`, '', { headers })).toMatchObject({
    status: 200,
    body: expect.not.stringContaining('/login'),
  })
})

it("SC-1: a stranger's web page can neither read nor change anything, and our own page can", async () => {
  const changes: string[] = []
  const server = createServer(({ method }, response) => {
    if (method === 'POST') changes.push('post')
    response.setHeader('content-type', 'text/html').end('private')
  })
  new WebSocketServer({ server }).on('connection', (socket) => {
    changes.push('socket')
    socket.on('error', () => {}).send('private')
  })
  const { url } = await front([await backend(server)], {}, (node) => {
    serve(node, bank, { ...handlers, pay: () => void changes.push('call') })
    return {
      routes: [web, { ...web, path: '/hook', origins: ['https://partner.example'] }, exposed],
    }
  })
  const strange = await backend((_, response) =>
    response.setHeader('content-type', 'text/html').end('a prize'),
  )
  const browser = await openBrowser()
  onTestFinished(() => browser.close(), 120_000)
  const page = await browser.newPage()
  async function attackFrom(origin: string): Promise<unknown> {
    await page.goto(origin, { timeout: 0 })
    return page.evaluate(`(async (url) => {
      const json = { headers: { 'content-type': 'application/json' } }
      for (const path of ['/', '/bank/v1/pay']) {
        for (const how of [json, { mode: 'no-cors' }, { mode: 'no-cors', referrerPolicy: 'no-referrer' }]) {
          await fetch(url + path, { method: 'POST', body: '{}', ...how }).catch(() => {})
        }
      }
      const socket = new WebSocket(url.replace('http', 'ws'))
      const event = await new Promise((resolve) => (socket.onmessage = socket.onerror = resolve))
      return [event.data, await fetch(url).then((answer) => answer.text(), () => {})]
    })('${url}')`)
  }
  for (const host of [strange, strange.replace('127.0.0.1', 'localhost')]) {
    expect(await attackFrom(`http://${host}`)).toEqual([undefined, undefined])
  }
  // After DNS rebinding the browser takes the gateway for the attacker's own server.
  expect((await sendRequest(url, undefined, { headers: { host: 'evil.example' } })).status).toBe(
    403,
  )
  expect(changes).toEqual([])
  expect(await attackFrom(url)).toEqual(['private', 'private'])
  expect(changes).toEqual(['post', 'post', 'post', 'socket'])
  expect((await post(`${url}/hook`, { origin: 'https://partner.example' })).status).toBe(200)
}, 300_000)
