/** Request smuggling and fuzzing. The endpoint parses leniently, so only the gateway protects it. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import {
  backend,
  echo,
  front,
  http2To,
  mutations,
  raw,
  received,
  sendRequest,
  socketTo,
  until,
} from './fixture.ts'

const hidden = 'GET /admin HTTP/1.1\r\nHost: a\r\n\r\n'
const length = `Content-Length: ${hidden.length}`
const chunks = `${hidden.length.toString(16)}\r\n${hidden}\r\n0\r\n\r\n`
const message = (fields: string, body = `0\r\n\r\n${hidden}`, line = 'POST /public/a HTTP/1.1') =>
  `${line}\r\nHost: a\r\n${fields}\r\n\r\n${body}`
const last = message('Connection: close', '', 'GET /public/last HTTP/1.1')

async function guarded(idleMs = 600_000) {
  const strays: unknown[] = []
  const server = createServer(
    { insecureHTTPParser: true, maxHeaderSize: 65_536 },
    (request, response) => {
      const { url = '', headers } = request
      if (url.startsWith('/admin') || headers['x-forwarded-for'] !== '127.0.0.1') strays.push(url)
      echo(request, response)
    },
  )
  const { url, inFlight } = await front([await backend(server)], { path: '/public/*' }, { idleMs })
  async function expectUnharmed() {
    await until(() => inFlight() === 0)
    const mine = await until(() => sendRequest(`${url}/public/mine`).catch(() => undefined))
    expect(JSON.parse(Object(mine).body).url).toBe('/public/mine')
    expect(strays).toEqual([])
  }
  return { url, expectUnharmed }
}

const ambiguous = [
  message('Content-Length: 37\r\nTransfer-Encoding: chunked'),
  message('Transfer-Encoding: chunked\r\nContent-Length: 4', chunks),
  message('Content-Length: 5\r\nContent-Length: 37'),
  message('Content-Length: +5'),
  message('Transfer-Encoding : chunked'),
  message('Transfer-Encoding: xchunked'),
  message('Transfer-Encoding: gzip, chunked'),
  message('A: b\nTransfer-Encoding: chunked'),
  message('A: b\r\n Transfer-Encoding: chunked'),
  message('Transfer-Encoding: chunked', `2;\nxx\r\n${chunks}`),
  message('Transfer-Encoding: chunked', chunks, 'POST /public/a HTTP/1.0'),
  message('Host: b', ''),
  message('A: b', '', 'GET http://a/public/../admin HTTP/1.1'),
  message('A: b', '', 'GET http://a@b/public/a HTTP/1.1'),
  message('A: b', '', 'GET /public/%2e%2e/admin HTTP/1.1'),
  message('A: b', hidden, 'CONNECT a:80 HTTP/1.1'),
  message('Connection: upgrade\r\nUpgrade: websocket', hidden, 'GET /public/a HTTP/1.1'),
]
const unusual = [
  message(`Connection: content-length\r\n${length}`, hidden),
  message(`${'a:\r\n'.repeat(2_100)}${length}`, hidden),
  message('Transfer-Encoding: chunked', chunks, 'DELETE /public/a HTTP/1.1'),
  message(length, hidden, 'GET /public/a HTTP/1.1'),
  message(length, hidden, 'POST /public/a HTTP/2.0'),
  message(`Expect: 100-continue\r\n${length}`, hidden),
  message(`Connection: upgrade, close\r\nUpgrade: h2c\r\n${length}`, hidden),
]

it('DS-2: a request that can be read in two ways is refused', async () => {
  const { url, expectUnharmed } = await guarded()
  for (const bytes of ambiguous)
    expect(await raw(url, bytes + last), bytes).toMatch(/^(HTTP\/1.1 400|$)/)
  expect(await raw(url, message(`A: ${'b'.repeat(20_000)}`))).toMatch(/^(HTTP\/1.1 431|$)/)
  await expectUnharmed()
})

it('DS-2: a request within a body stays a body', async () => {
  const { url, expectUnharmed } = await guarded()
  for (const bytes of unusual) {
    const closing = bytes.replace('Host: a', 'Host: a\r\nConnection: close')
    expect(await raw(url, closing), bytes).toContain(`"body":${JSON.stringify(hidden)}`)
  }
  expect(await raw(url, message(length, hidden) + last)).toMatch(/public\/a.*public\/last/s)
  await expectUnharmed()
})

it('DS-2: an upgrade that the endpoint declines opens no tunnel', async () => {
  const { url, expectUnharmed } = await guarded()
  const socket = socketTo(url)
  socket.write(message('Connection: upgrade\r\nUpgrade: websocket', '', 'GET /public/a HTTP/1.1'))
  socket.once('data', () => socket.write(hidden))
  expect(await received(socket)).toMatch(/^HTTP\/1.1 200/)
  await expectUnharmed()
})

it('DS-2: HTTP/2 cannot write a second request into HTTP/1.1', async () => {
  const { url, expectUnharmed } = await guarded(2_000)
  for (const headers of [
    { 'content-length': '0' },
    { 'content-length': '1' },
    { 'content-length': '99' },
    { ':method': 'GET' },
    { ':method': 'GET /admin' },
    { ':path': `/public/a HTTP/1.1\r\n\r\n${hidden}` },
    { a: `b\r\n\r\n${hidden}` },
  ]) {
    const all = { ':method': 'POST', ':path': '/public/a', ...headers }
    const stream = http2To(url).request(all, { endStream: false }).end(hidden)
    await once(stream.resume(), 'close').catch(() => {})
  }
  await expectUnharmed()
})

it('mutated requests of HTTP/1.1 and HTTP/2 reach nothing else and hold no place', async () => {
  const { url, expectUnharmed } = await guarded(2_000)
  const frame = (type: number, flags: number, stream: number, payload: string) =>
    String.fromCharCode(0, 0, payload.length, type, flags, 0, 0, 0, stream) + payload
  const head = frame(1, 4, 1, '\x83\x86\x04\x09/public/a\x01\x01a')
  const http2 = `PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n${frame(4, 0, 0, '')}${head}${frame(0, 1, 1, hidden)}`
  const inputs = [
    ...(await mutations([...ambiguous, ...unusual], 600)),
    ...(await mutations([http2], 200)),
  ]
  async function send() {
    for (let bytes = inputs.pop(); bytes !== undefined; bytes = inputs.pop()) {
      const socket = socketTo(url)
      socket.write(bytes)
      await Promise.race([received(socket), sleep(40)])
      socket.destroy()
    }
  }
  await Promise.all(Array.from({ length: 16 }, send))
  await expectUnharmed()
})

it('mutated responses end their own request and no other', async () => {
  const inputs = await mutations(
    [
      `HTTP/1.1 200 OK\r\nEtag: a\r\n${length}\r\n\r\n${hidden}`,
      `HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n${chunks}`,
    ],
    200,
  )
  const sick = await backend(({ socket }) => void socket.end(inputs.pop() ?? ''))
  const { url, inFlight, list } = await front([sick])
  const session = http2To(url)
  while (inputs.length > 0)
    await Promise.allSettled([sendRequest(url), once(session.request().resume(), 'close')])
  await until(() => inFlight() === 0)
  list([await backend(echo)])
  expect((await sendRequest(url)).status).toBe(200)
})
