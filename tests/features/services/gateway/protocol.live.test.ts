/** What RFC 9110, RFC 9112 and RFC 6455 ask of a proxy, on real sockets. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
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

it('DS-2: the head of a silent stream reaches the client before its body', async () => {
  const { address, next } = await holding()
  const { url } = await front([address])
  for (const download of [() => request(url).end(), () => http2To(url).request()]) {
    const requested = download()
    const response = await next()
    response.writeHead(200, { 'content-type': 'application/x-ndjson' }).flushHeaders()
    const [reply] = await once(requested, 'response')
    response.end('late')
    expect(await text('session' in requested ? requested : reply)).toBe('late')
  }
})

it('DS-2: a short response that has begun outlives timeoutMs', async () => {
  const { address, next } = await holding()
  const { url } = await front([address], { timeoutMs: 1_000, attemptsMax: 1 })
  const outgoing = request(url).end()
  const response = await next()
  response.writeHead(200, { 'content-length': 8 }).write('half')
  const [reply] = await once(outgoing, 'response')
  response.end('time')
  expect([reply.statusCode, await text(reply)]).toEqual([200, 'halftime'])
})

it('DS-2: non-ASCII bytes of headers pass unchanged, in both directions', async () => {
  const value = Buffer.from('attachment; filename="报告.txt"').toString('latin1')
  const held: Socket[] = []
  const address = await backend(({ socket, url, headers }) => {
    const framing = url === '/silent' ? '' : 'Content-Length: 2\r\n'
    const head = `HTTP/1.1 200 OK\r\nConnection: close\r\n${framing}Content-Disposition: ${headers['x-name']}`
    socket.write(`${head}\r\n\r\n${framing && 'ok'}`, 'latin1')
    held.push(socket)
  })
  const { url } = await front([address])
  for (const path of ['/whole', '/silent']) {
    const [response] = await once(
      request(url + path, { headers: { 'x-name': value } }).end(),
      'response',
    )
    const [head] = await once(http2To(url).request({ ':path': path, 'x-name': value }), 'response')
    expect([response.headers, head].map((one) => one['content-disposition'])).toEqual([
      value,
      value,
    ])
    for (const socket of held.splice(0)) socket.end()
    response.resume()
  }
})

it('DS-2: a target in absolute form is routed by its path, and its host overrides Host', async () => {
  const { url } = await front([await backend(echo)], {}, { hosts: ['shop.example'] })
  const get = (target: string, host: string) =>
    raw(url, `GET ${target} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`)
  expect(await get('HTTP://shop.example?a=1', 'other.example')).toContain(
    '"url":"/?a=1","headers":{"host":"shop.example"',
  )
  expect(await get('http://other.example/', 'shop.example')).toMatch(/^HTTP\/1.1 403/)
})

it('DS-2: 100 Continue is sent only for a body that will be read', async () => {
  const { url, list } = await front([await backend(echo)], { path: '/up' }, { bodyBytesMax: 10 })
  async function firstLine(path: string, length: number) {
    const socket = socketTo(url)
    socket.write(
      `PUT ${path} HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: ${length}\r\n\r\n`,
    )
    const [bytes] = await once(socket, 'data')
    socket.destroy()
    return String(bytes).slice(9, 12)
  }
  expect([
    await firstLine('/up', 10),
    await firstLine('/up', 11),
    await firstLine('/no', 10),
  ]).toEqual(['100', '413', '404'])
  const stream = http2To(url).request({ ':method': 'PUT', ':path': '/up', expect: '100-continue' })
  await once(stream, 'continue')
  expect(JSON.parse(await text(stream.end('soap'))).body).toBe('soap')
  list([dead])
  expect(await firstLine('/up', 10)).toBe('503')
})

it('DS-2: the client gets the answer of an endpoint that rejects an upload and closes', async () => {
  // In a process of its own, so that it closes while the gateway is still writing.
  const program = `require('node:http')
    .createServer((_, response) => response.writeHead(422, { connection: 'close' }).end('no'))
    .listen(0, '127.0.0.1', function () { console.log(this.address().port) })`
  const child = spawn(process.execPath, ['-e', program])
  onTestFinished(() => void child.kill())
  const { url } = await front([`127.0.0.1:${Number((await once(child.stdout, 'data'))[0])}`])
  const upload = Buffer.alloc(8_000_000)
  for (let round = 0; round < 10; round++) {
    expect(await sendRequest(url, upload)).toMatchObject({ status: 422, body: 'no' })
  }
})

it('DS-2: trailers pass through', async () => {
  const address = await backend((_, response) => {
    response.write('a')
    response.addTrailers({ checksum: '7' })
    response.end()
  })
  const [reply] = await once(request((await front([address])).url).end(), 'response')
  expect([await text(reply), reply.trailers]).toEqual(['a', { checksum: '7' }])
})

it('DS-2: a stop closes a WebSocket with 1001 at both ends, after the frame that is under way', async () => {
  const server = createServer()
  const accepted = once(new WebSocketServer({ server }), 'connection')
  const { url, gateway } = await front([await backend(server)])
  const client = new WebSocket(url)
  const [[endpoint, { socket }], [upgrade]] = await Promise.all([accepted, once(client, 'upgrade')])
  const begun = once(upgrade.socket, 'data')
  socket.write('\x81\x04ha', 'latin1')
  await begun
  const ends = Promise.all([
    once(client, 'message'),
    once(client, 'close'),
    once(endpoint, 'close'),
  ])
  const stopped = gateway.stop({ drainMs: 600_000 })
  await until(() =>
    sendRequest(url).then(
      () => false,
      () => true,
    ),
  )
  socket.write('lf\x81\x04more', 'latin1')
  expect((await ends).map(([first]) => String(first))).toEqual(['half', '1001', '1001'])
  await stopped
})

it('DS-2: each failure is one event with its route, endpoint and cause, and is counted', async () => {
  const { address, next } = await holding()
  const { url, failures, list, snapshot, inFlight } = await front([address], { path: '/a/*' })
  const broken = sendRequest(`${url}/a/secret`, 'pay')
  ;(await next()).destroy()
  await broken
  const download = request(`${url}/a`).end()
  const response = await next()
  response.write('half')
  const [reply] = await once(download, 'response')
  response.destroy()
  await expect(text(reply)).rejects.toThrow()
  for (const left of [[dead], []]) {
    list(left)
    await until(() => Object(snapshot()).routes[0].endpoints[0]?.address === left[0])
    await sendRequest(`${url}/a`)
  }
  const where = { gateway: 'front', route: '/a/*', service: 'web' }
  expect(failures).toMatchObject([
    {
      ...where,
      method: 'POST',
      endpoint: address,
      errorCode: 'ECONNRESET',
      next: 'the client got 502',
    },
    { ...where, endpoint: address, next: 'the response was cut off' },
    { ...where, endpoint: dead, errorCode: 'ECONNREFUSED', next: 'the client got 503' },
    { ...where, endpoint: undefined, error: 'no endpoint of "web" is available in a list' },
  ])
  await until(() => inFlight() === 0)
  expect(snapshot()).toMatchObject({
    routes: [{ path: '/a/*', to: 'web', requests: 4, failures: 4 }],
  })
})

it('DS-2: a response that stalls for idleMs is cut off and reported', async () => {
  const address = await backend((_, response) => void response.write('half'))
  const { url, failures } = await front([address], {}, { idleMs: 500 })
  await expect(sendRequest(url)).rejects.toThrow()
  expect(failures).toMatchObject([{ error: expect.stringContaining('idleMs') }])
})
