/** What a proxy in front of the gateway, and the pages behind that, depend on. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { backend, echo, front, holding, http2To, sendRequest, until } from './fixture.ts'

it.each(['HTTP/1.0', 'HTTP/1.1\r\nConnection: close'])(
  'DS-2: a client of %j can finish an upload that is refused, as nginx must',
  async (version) => {
    const { url } = await front([], {}, { bodyBytesMax: 1_000 })
    const port = Number(new URL(url).port)
    const socket = connect({ host: '127.0.0.1', port, allowHalfOpen: true })
    onTestFinished(() => void socket.destroy())
    const piece = Buffer.alloc(65_536)
    socket.write(`POST / ${version}\r\nHost: localhost\r\nContent-Length: ${64 * 65_536}\r\n\r\n`)
    expect(String(await once(socket, 'data'))).toMatch(/^HTTP\/1.1 413/)
    socket.on('error', () => {}) // the callbacks of the writes get it
    for (let count = 0; count < 64; count++) {
      expect(await new Promise((resolve) => socket.write(piece, resolve))).toBeFalsy()
      await new Promise(setImmediate)
    }
    await until(() => socket.readableEnded)
  },
)

it('DS-2: an empty body of HTTP/2 reaches the endpoint as no body, and any other as chunks', async () => {
  const session = http2To((await front([await backend(echo)])).url)
  const send = async (method: string, body: string) =>
    JSON.parse(await text(session.request({ ':method': method }, { endStream: false }).end(body)))
  for (const method of ['POST', 'DELETE']) {
    const { headers } = await send(method, '')
    expect([headers['content-length'], headers['transfer-encoding']]).toEqual(['0', undefined])
    const chunked = { body: 'a', headers: { 'transfer-encoding': 'chunked' } }
    expect(await send(method, 'a')).toMatchObject(chunked)
  }
})

it('DS-2: a page can read the 404 of a path without a route, and whether a response was replayed', async () => {
  const origin = 'https://shop.example'
  const cors = { origins: [origin] }
  const { url } = await front([await backend(echo)], { path: '/orders' }, { cors })
  const headers = { origin, 'access-control-request-method': 'POST' }
  expect((await sendRequest(`${url}/typo`, undefined, { method: 'OPTIONS', headers })).status).toBe(
    204,
  )
  expect((await sendRequest(`${url}/typo`, '', { headers: { origin } })).status).toBe(404)
  const response = await sendRequest(`${url}/orders`, '', { headers: { origin } })
  expect(response.headers['access-control-expose-headers']).toContain('idempotent-replayed')
})

it('DS-2: a stream that a shutdown cuts off is not blamed on its endpoint', async () => {
  const endpoint = await holding()
  const { url, node, events, failures } = await front([endpoint.address])
  const request = fetch(url)
  const stream = await endpoint.next()
  stream.write('data: 1\n\n')
  const interrupted = expect((await request).text()).rejects.toThrow()
  await Promise.all([node.stop({ drainMs: 0 }), interrupted, once(stream, 'close')])
  expect(failures).toEqual([])
  expect(events).toContain('gatewayRequestFailed')
})
