/** The gateway as a reverse proxy, on real sockets. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { get } from 'node:https'
import type { Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, it, onTestFinished } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import { limiter, tokenBucket } from '../../../../src/api/resilience.ts'
import { certificateAuthority } from '../../../../src/api/testing/engines.ts'
import {
  backend,
  dead,
  echo,
  front,
  holding,
  http2To,
  raw,
  sendRequest,
  socketTo,
  until,
} from './fixture.ts'

const named = (name: string) => backend((_, response) => void response.end(name))
const json = async (...args: Parameters<typeof sendRequest>) =>
  JSON.parse((await sendRequest(...args)).body)

describe('DS-2: forwarding', () => {
  it('drops hop-by-hop headers and the claims of the client, and keeps the rest', async () => {
    const { url } = await front([await backend(echo)], {}, { hosts: ['shop.example'] })
    const headers = {
      host: 'shop.example',
      kept: '1',
      connection: 'secret, content-length',
      secret: '1',
      te: 'trailers',
      forwarded: 'for=a',
      'x-forwarded-for': '6.6.6.6',
      x_real_ip: '6.6.6.6',
    }
    expect(await json(`${url}/a%20b?c`, 'soap', { headers })).toEqual({
      method: 'POST',
      url: '/a%20b?c',
      body: 'soap',
      headers: {
        host: 'shop.example',
        kept: '1',
        connection: 'keep-alive',
        'content-length': '4',
        via: '1.1 holdfast',
        'x-forwarded-for': '127.0.0.1',
        'x-forwarded-host': 'shop.example',
        'x-forwarded-namespace': 'gateway',
        'x-forwarded-proto': 'http',
      },
    })
  })

  it('adds itself to the Via of earlier proxies', async () => {
    const { url } = await front([await backend(echo)])
    const { headers } = await json(url, undefined, { headers: { via: '1.0 edge' } })
    expect(headers.via).toBe('1.0 edge, 1.1 holdfast')
  })

  it('keeps the Upgrade of a 426, except on HTTP/2', async () => {
    const headers = { connection: 'upgrade', upgrade: 'websocket' }
    const { url } = await front([
      await backend((_, reply) => void reply.writeHead(426, headers).end()),
    ])
    expect(await sendRequest(url)).toMatchObject({ status: 426, headers })
    const [head] = await once(http2To(url).request().end().resume(), 'response')
    expect([head[':status'], head.upgrade]).toEqual([426, undefined])
  })

  it('answers OPTIONS * itself, and no other method with that target', async () => {
    const { url } = await front([await backend(echo)])
    const ask = (method: string) =>
      raw(url, `${method} * HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n`)
    expect(await ask('OPTIONS')).toMatch(/^HTTP\/1.1 204/)
    expect(await ask('GET')).toMatch(/^HTTP\/1.1 400/)
  })

  it('IH-1: believes only what its own proxies have appended', async () => {
    const { url } = await front([await backend(echo)], {}, { proxyHops: 2 })
    const headers = { 'x-forwarded-for': '6.6.6.6, 1.2.3.4, 10.0.0.1' }
    expect((await json(url, '', { headers })).headers['x-forwarded-for']).toBe('1.2.3.4')
  })

  it('uses one connection for request after request, also without bodies', async () => {
    const ports = new Set<unknown>()
    const address = await backend(({ socket, url }, response) => {
      ports.add(socket.remotePort)
      response.writeHead(Number(url?.slice(1))).end()
    })
    const { url } = await front([address])
    for (const method of ['GET', 'HEAD', 'POST', 'DELETE']) {
      for (const status of [200, 204, 304, 500]) {
        expect((await sendRequest(`${url}/${status}`, undefined, { method })).status).toBe(status)
      }
    }
    expect(ports.size).toBeLessThan(8)
  })

  it('closes idle connections to endpoints', async () => {
    const { address, next } = await holding()
    const response = sendRequest((await front([address])).url)
    const { socket } = (await next()).end().req
    await response
    await until(() => socket.destroyed)
  })

  it('speaks HTTP/2 on the same port, and both versions over TLS', async () => {
    const address = await backend(echo)
    const { ca, ...tls } = certificateAuthority().issue(['shop.example'])
    const trust = { ca, servername: 'shop.example' }
    const secure = (await front([address], {}, { tls })).url.replace('http', 'https')
    const body = 'x'.repeat(200_000)
    for (const url of [(await front([address], {}, { hosts: ['shop.example'] })).url, secure]) {
      const stream = http2To(url, trust).request({ ':method': 'POST' }).end(body)
      const headers = {
        'x-forwarded-proto': url.split(':')[0],
        host: `shop.example:${new URL(url).port}`,
      }
      expect(JSON.parse(await text(stream))).toMatchObject({ body, headers })
    }
    expect((await once(get(secure, trust), 'response'))[0].resume().statusCode).toBe(200)
  })

  it('tunnels a WebSocket past a dead endpoint, and closes both ends together', async () => {
    const server = createServer()
    const sockets = new WebSocketServer({ server }).on('connection', (socket) => {
      socket.on('message', (data) => socket.send(data)).send('hello')
    })
    const { url, inFlight } = await front([dead, await backend(server)])
    for (const leaves of ['client', 'endpoint']) {
      const socket = new WebSocket(url)
      expect(String((await once(socket, 'message'))[0])).toBe('hello')
      socket.send(Buffer.alloc(500_000))
      expect((await once(socket, 'message'))[0].length).toBe(500_000)
      for (const one of leaves === 'client' ? [socket] : sockets.clients) one.terminate()
      await until(
        () => sockets.clients.size + inFlight() === 0 && socket.readyState === socket.CLOSED,
      )
    }
  })

  it('holds back a fast sender in each direction, and loses no byte', async () => {
    const mebibyte = Buffer.alloc(2 ** 20)
    async function expectHeldBack(target: Writable, source: Promise<AsyncIterable<Buffer>>) {
      let sent = 0
      do {
        target.write(mebibyte)
        expect(++sent).toBeLessThan(200)
      } while (await Promise.race([once(target, 'drain'), sleep(200)]))
      target.end()
      let bytes = 0
      for await (const chunk of await source) bytes += chunk.length
      expect(bytes).toBe(sent * mebibyte.length)
    }
    const { address, next } = await holding()
    const { url } = await front([address], {}, { bodyBytesMax: 2 ** 30 })
    const upload = request(url, { method: 'POST' })
    const response = next()
    await expectHeldBack(
      upload,
      response.then(({ req }) => req),
    )
    await expectHeldBack(
      await response,
      once(upload, 'response').then(([reply]) => reply),
    )
  })

  it.each(['pipelining', 'WebSocket', 'GET', 'HEAD', 'connection'])(
    'a client that leaves stops the work behind: %s',
    async (kind) => {
      const { address, next } = await holding()
      const { url, inFlight } = await front([address])
      const socket = socketTo(url)
      const head = 'GET / HTTP/1.1\r\nHost: a\r\n'
      let client: { destroy(): void } = socket
      if (kind === 'pipelining') socket.write(`${head}\r\n`.repeat(3))
      else if (kind === 'WebSocket')
        socket.write(`${head}Connection: upgrade\r\nUpgrade: websocket\r\n\r\n`)
      else if (kind !== 'connection') client = http2To(url).request({ ':method': kind })
      else
        http2To(url, { createConnection: () => socket })
          .request()
          .on('error', () => {})
      const response = await next()
      client.destroy()
      await until(() => response.destroyed && inFlight() === 0)
    },
  )

  it('half a body does not arrive as a whole one, in either direction', async () => {
    const { address, next } = await holding()
    const { url } = await front([address])
    const upload = http2To(url).request({ ':method': 'POST' })
    upload.on('error', () => {}).write('half')
    const body = text((await next()).req)
    upload.destroy(new Error('gone'))
    await expect(body).rejects.toThrow('aborted')

    for (const download of [() => request(url).end(), () => http2To(url).request()]) {
      const requested = download()
      const response = await next()
      response.write('half')
      const [reply] = await once(requested, 'response')
      response.destroy()
      await expect(text('session' in requested ? requested : reply)).rejects.toThrow()
    }
  })
})

describe('DS-2: endpoints that fail', () => {
  it.each([
    '',
    'SSH-2.0-OpenSSH\r\n',
    'HTTP/1.1 099 Odd\r\nContent-Length: 0\r\n\r\n',
    'HTTP/1.1 101 Unasked\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n',
    'HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf',
    'HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n',
    'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n',
    'HTTP/1.1 200 OK\r\nA: \0\r\n\r\n',
  ])('after %j only a request that is safe to repeat goes to another', async (garbage) => {
    const sick = await backend(
      (incoming) => void incoming.resume().on('end', () => incoming.socket.end(garbage)),
    )
    const both = [sick, await backend(echo)]
    const { url } = await front(both)
    const posts = [await json(url, 'pay'), await json(url, 'pay')]
    expect(posts.map(({ body, outcome }) => body ?? outcome).sort()).toEqual(['pay', 'unknown'])
    const repeating = await front(both, { idempotent: true })
    for (const _ of both) {
      expect((await sendRequest(url)).status).toBe(200)
      expect((await json(repeating.url, 'pay')).body).toBe('pay')
    }
  })

  it('a long POST goes past endpoints that cannot be reached, and is not applied if there are no others', async () => {
    const { url, list } = await front([dead, 'no address', await backend(echo)])
    const body = 'x'.repeat(300_000)
    for (const _ of [1, 2, 3]) expect((await json(url, body)).body).toBe(body)
    for (const left of [[dead], []]) {
      list(left)
      expect(await json(url, body)).toMatchObject({ status: 503, outcome: 'not-applied' })
    }
  })

  it.each(['SIGKILL', 'SIGSTOP'] as const)(
    'no GET fails when a process gets %s',
    async (signal) => {
      const code = `const server = http.createServer((_, response) => response.end('child'))
      server.listen(0, '127.0.0.1', () => process.stdout.write('127.0.0.1:' + server.address().port))`
      const child = spawn(process.execPath, ['-e', code])
      onTestFinished(() => void child.kill('SIGKILL'))
      const both = [String(await once(child.stdout, 'data')), await named('parent')]
      const { url } = await front(both, { timeoutMs: 30_000, attemptsMax: 20 })
      await until(async () => (await sendRequest(url)).body === 'child')
      const burst = () => Array.from({ length: 16 }, async () => (await sendRequest(url)).status)
      const before = burst()
      await before[0]
      child.kill(signal)
      expect(new Set(await Promise.all([...before, ...burst()]))).toEqual(new Set([200]))
    },
  )

  it('HC-1: an endpoint that fails its checks gets no request until it passes, unless it is the last', async () => {
    let health = 500
    const sick = await backend(
      ({ url }, response) => void response.writeHead(url === '/health' ? health : 200).end('sick'),
    )
    const well = await named('well')
    const { url, events, list } = await front(
      [sick],
      {},
      { health: { path: '/health', everyMs: 50 } },
    )
    await until(() => events.includes('healthCheckFailed'))
    expect((await sendRequest(url)).body).toBe('sick')
    list([sick, well.replace('127.0.0.1', 'localhost')])
    const four = async () =>
      (await Promise.all([1, 2, 3, 4].map(() => sendRequest(url)))).map(({ body }) => body)
    await sleep(300)
    await until(async () => !(await four()).includes('sick'))
    health = 200
    await until(async () => new Set(await four()).size === 2)
  })
})

it('SS-5: a cookie keeps a browser on its endpoint at every gateway, and moves when that is gone', async () => {
  const all = await Promise.all(['0', '1', '2'].map(named))
  const first = await sendRequest((await front(all, { sticky: 'cookie' })).url)
  const [cookie = ''] = String(first.headers['set-cookie']).split(';')
  const { url, list } = await front(all, { sticky: 'cookie' })
  const visit = async (sent: string) => {
    const { body, headers } = await sendRequest(url, '', { headers: { cookie: `a=b; ${sent}` } })
    return { stays: body === first.body, isPinnedAgain: 'set-cookie' in headers }
  }
  for (const _ of all) expect(await visit(cookie)).toEqual({ stays: true, isPinnedAgain: false })
  expect((await visit(cookie.replace(/.$/, 'x'))).isPinnedAgain).toBe(true)
  list(all.toSpliced(Number(first.body), 1))
  expect(await visit(cookie)).toEqual({ stays: false, isPinnedAgain: true })
})

it('SS-5: no shared cache may store the response that sets the sticky cookie', async () => {
  const caching = {
    'cache-control': 'Public, max-age=5, s-maxage=60, private="a, b"',
    'surrogate-control': 'max-age=60',
  }
  const pages = await backend((_request, response) => void response.writeHead(200, caching).end())
  const { url } = await front([pages], { sticky: 'cookie' })
  const { headers } = await sendRequest(url)
  expect(headers['cache-control']).toBe('private, max-age=5')
  expect(headers).not.toHaveProperty('surrogate-control')
  const [cookie = ''] = String(headers['set-cookie']).split(';')
  expect((await sendRequest(url, '', { headers: { cookie } })).headers).toMatchObject(caching)
})

it('a limiter counts each client, however the path is spelled', async () => {
  const { url } = await front([await backend(echo)], {}, (node) => {
    const rate = tokenBucket({ count: 1, everyMs: 3_600_000, burst: 1 })
    const logins = limiter(node, 'logins', { rate, outage: 'allow' })
    return { proxyHops: 1, routes: [{ path: '/login', to: 'web', limiter: logins }] }
  })
  const from = (address: string) =>
    sendRequest(`${url}//l%6fgin`, '', { headers: { 'x-forwarded-for': address } })
  expect((await from('1.1.1.1')).status).toBe(200)
  await until(async () => {
    const { status, headers } = await from('1.1.1.1')
    return status === 429 && Number(headers['retry-after']) > 3_000
  })
  expect((await from('2.2.2.2')).status).toBe(200)
})

it('a limiter refuses a request from a proxy that is not configured', async () => {
  const { url } = await front([await backend(echo)], {}, (node) => {
    const rate = tokenBucket({ count: 1, everyMs: 3_600_000, burst: 1 })
    const logins = limiter(node, 'logins', { rate, outage: 'allow' })
    return { routes: [{ path: '/login', to: 'web', limiter: logins }] }
  })
  const headers = { 'x-forwarded-for': '198.51.100.8' }
  expect((await sendRequest(`${url}/login`, '', { headers })).status).toBe(500)
  expect((await sendRequest(`${url}/login`, '')).status).toBe(200)
})

it('refuses what is over a limit or has no route, and a port that is taken', async () => {
  const { address, next } = await holding()
  const limits = { requestsMax: 1, bodyBytesMax: 10, hosts: ['127.0.0.1'] }
  const { url, inFlight } = await front([address], { path: '/' }, limits)
  const held = sendRequest(url)
  const response = await next()
  expect(await json(url)).toMatchObject({ status: 503, code: 'limit-exceeded' })
  response.end()
  await held
  await until(() => inFlight() === 0)
  expect((await sendRequest(`${url}/other`)).status).toBe(404)
  expect((await sendRequest(url, '', { headers: { host: 'evil.example' } })).status).toBe(403)
  for (const headers of [{}, { 'transfer-encoding': 'chunked' }]) {
    expect((await sendRequest(url, 'x'.repeat(11), { headers })).status).toBe(413)
  }
  await expect(front([], {}, { listen: address })).rejects.toMatchObject({ code: 'configuration' })
})

it('DS-2: requests in flight outlive their endpoint on the list and the stop, but not drainMs', async () => {
  const { address, next } = await holding()
  const { url, gateway, list } = await front([address])
  const responses = Promise.all([sendRequest(url), text(http2To(url).request())])
  const held = [await next(), await next()]
  list([])
  const stopped = gateway.stop({ drainMs: 600_000 })
  await expect(sendRequest(url)).rejects.toThrow()
  for (const response of held) response.end('done')
  expect(await responses).toMatchObject([
    { body: 'done', headers: { connection: 'close' } },
    'done',
  ])
  await stopped

  const hasty = await front([address])
  const interrupted = sendRequest(hasty.url).catch(({ code }) => code)
  const response = await next()
  await hasty.gateway.stop({ drainMs: 20 })
  expect(await interrupted).toBe('ECONNRESET')
  await until(() => response.destroyed)
})
