/** What the gateway makes of the responses, refusals and health of gRPC and Connect endpoints. */
import { once } from 'node:events'
import { constants, createServer, type ServerHttp2Stream } from 'node:http2'
import { connect, createServer as createTcpServer, type Socket } from 'node:net'
import { gzipSync } from 'node:zlib'
import { status } from '@grpc/grpc-js'
import { expect, it, onTestFinished } from 'vitest'
import { type Balancer, type Route, roundRobin } from '../../../../src/api/services.ts'
import { RpcResponse } from '../../../../src/features/services/http/rpc-response.ts'
import { backend, echo, type Front, front, http2To, sendRequest, until } from './fixture.ts'
import {
  grpcClient,
  grpcServer,
  healthCheck,
  notServing,
  serving,
  stringField,
} from './grpc-fixture.ts'

const http2 = { protocol: 'http/2' } as const
const routesOf = (made: Front) => Object(made.snapshot()).routes

/** A gateway whose balancer notes how each attempt has ended. */
async function judging(addresses: string[], route: Partial<Route> = {}) {
  const results: string[] = []
  const balancer: Balancer = {
    balancer: 'noting',
    picker(runtime) {
      const inner = roundRobin().picker(runtime)
      return {
        ...inner,
        pick(...given) {
          const endpoint = inner.pick(...given)?.endpoint
          return endpoint && { endpoint, finish: (result) => void results.push(result) }
        },
      }
    },
  }
  const made = await front(addresses, { ...http2, balancer, ...route })
  let before = 0
  /** The results since the last call, with "error" if the route has counted a failure. */
  async function judged(): Promise<string> {
    await until(() => made.inFlight() === 0 && results.length > 0)
    const { failures } = routesOf(made)[0]
    if (failures > before) results.push('error')
    before = failures
    return results.splice(0).join(' ')
  }
  return { ...made, judged }
}

async function streaming(
  take: (stream: ServerHttp2Stream) => void,
  settings = {},
): Promise<string> {
  const server = createServer({ settings }).on('stream', (stream) =>
    take(stream.on('error', () => {})),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return `127.0.0.1:${Object(server.address()).port}`
}

function frame(flags: number, content: string | Buffer): Buffer {
  const bytes = Buffer.concat([Buffer.of(flags, 0, 0, 0, 0), Buffer.from(content)])
  bytes.writeUInt32BE(bytes.length - 5, 1)
  return bytes
}

it('judges a gRPC call by its status, in trailers or in the only headers', async () => {
  const address = await grpcServer({
    '/t.T/Fail': (call, done) => {
      if (call.metadata.get('late').length > 0) call.sendMetadata(call.metadata)
      done(
        String(call.request) === 'OK' ? null : { code: Object(status)[String(call.request)] },
        'OK',
      )
    },
  })
  const { url, judged } = await judging([address])
  const { call } = grpcClient(url)
  for (const [result, names] of Object.entries({
    'failed error': ['UNKNOWN', 'INTERNAL', 'UNAVAILABLE', 'DATA_LOSS', 'DEADLINE_EXCEEDED'],
    'succeeded error': ['UNIMPLEMENTED'],
    succeeded: ['OK', 'NOT_FOUND', 'INVALID_ARGUMENT', 'RESOURCE_EXHAUSTED'],
  })) {
    for (const name of names) {
      for (const headers of [{}, { late: 'yes' }]) {
        expect([await call('/t.T/Fail', name, headers), await judged()]).toEqual([name, result])
      }
    }
  }
})

const item = frame(0, 'grpc-status: 13'.repeat(30))
const internal = '{"error":{"code":"internal"}}'
const inText = (...frames: Buffer[]) => frames.map((one) => Buffer.from(one.toString('base64')))
const bodies: [type: string, frames: Buffer[], result: string][] = [
  ['grpc', [item], 'failed error'],
  ['grpc-web+proto', [item, frame(0, ''), frame(128, 'grpc-status:0\r\n')], 'succeeded'],
  ['grpc-web', [item, frame(128, 'a: b\r\nGrpc-Status: 14\r\n')], 'failed error'],
  ['grpc-web', [item], 'failed error'],
  ['grpc-web-text', inText(item, frame(128, 'grpc-status: 12')), 'succeeded error'],
  ['grpc-web-text', [Buffer.from('!!!!')], 'failed error'],
  ['connect+json', [item, frame(2, '{}')], 'succeeded'],
  ['connect+json', [frame(2, '{"error":{"code":"canceled"}}')], 'succeeded'],
  ['connect+json', [item, frame(2, internal)], 'failed error'],
  ['connect+json', [frame(2, 'null')], 'failed error'],
  ['connect+proto', [item.subarray(0, 9)], 'failed error'],
]

it('judges HTTP, gRPC-Web and Connect, and a stream that ends without a status', async () => {
  const address = await backend((request, response) => {
    const headers = {
      'content-type': request.headers['content-type'],
      'connect-content-encoding': 'gzip',
    }
    request.pipe(response.writeHead(Number(request.url?.slice(1)), headers))
  })
  const { url, judged } = await judging([address], { protocol: 'http/1.1' })
  async function judge(code: number, type: string, frames: Buffer[] = [], more = {}) {
    const headers = { 'content-type': `application/${type}`, ...more }
    await sendRequest(`${url}/${code}`, Buffer.concat(frames), { headers })
    return judged()
  }
  for (const [type, frames, result] of bodies)
    expect(await judge(200, type, frames), type).toBe(result)
  expect(await judge(200, 'connect+json', [frame(3, gzipSync(internal))])).toBe('failed error')
  expect(await judge(500, 'json')).toBe('failed error')
  expect(await judge(501, 'json')).toBe('succeeded error')
  const unary = { 'connect-protocol-version': '1' }
  expect(await judge(200, 'proto', [], unary)).toBe('succeeded')
  expect(await judge(500, 'json', [], unary)).toBe('failed error')
  expect(await judge(404, 'json', [], unary)).toBe('succeeded')
  expect(await judge(404, 'xml', [], unary)).toBe('succeeded error')
})

it('finds the status in a body that arrives byte by byte', () => {
  for (const [type, frames, result] of bodies) {
    const response = new RpcResponse(
      200,
      { 'content-type': `application/${type}` },
      () => undefined,
    )
    for (const byte of Buffer.concat(frames)) response.read(Uint8Array.of(byte))
    response.end(undefined)
    expect(`${response.result?.result}${response.result?.isError ? ' error' : ''}`).toBe(result)
  }
})

it("blames a silent endpoint for a caller's deadline, but not for its cancellation", async () => {
  let received = 0
  const address = await streaming((stream) => stream.resume().on('end', () => received++))
  const { url, judged } = await judging([address])
  for (const [timeout, result] of [
    ['1H', 'cancelled'],
    ['1n', 'failed error'],
  ]) {
    received = 0
    const headers = {
      ':method': 'POST',
      'content-type': 'application/grpc',
      'grpc-timeout': timeout,
    }
    const call = http2To(url).request(headers).end(item)
    await until(() => received)
    call.close(constants.NGHTTP2_CANCEL)
    expect(await judged()).toBe(result)
  }
})

it('ends a gRPC stream over bodyBytesMax with RESOURCE_EXHAUSTED', async () => {
  const { url } = await front([await grpcServer({})], http2, { bodyBytesMax: 1_000 })
  const stream = grpcClient(url).stream('/t.T/Echo')
  stream.write('short')
  await once(stream, 'data')
  stream.resume().write('x'.repeat(2_000))
  const [error] = await once(stream, 'error')
  expect(error).toMatchObject({ code: status.RESOURCE_EXHAUSTED })
  expect(error.details).toContain('bodyBytesMax')
})

it('ends a gRPC stream whose endpoint breaks off with an unknown outcome', async () => {
  const held: ServerHttp2Stream[] = []
  const address = await streaming((stream) => {
    stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true })
    held.push(stream)
  })
  const stream = grpcClient((await front([address], http2)).url).stream('/t.T/Echo')
  stream.resume().write('hello')
  await once(stream, 'metadata')
  held[0].destroy(new Error('crashed'))
  const [error] = await once(stream, 'error')
  expect([error.code, error.metadata.get('holdfast-outcome')]).toEqual([
    status.UNKNOWN,
    ['unknown'],
  ])
})

it('sends a refused stream again on a new connection, and blames nobody', async () => {
  const sessions = new Set()
  let refusals = 3
  const address = await streaming((stream) => {
    sessions.add(stream.session)
    if (refusals-- > 0) return stream.close(constants.NGHTTP2_REFUSED_STREAM)
    stream.respond()
    stream.pipe(stream)
  })
  const { url, judged, failures, list } = await judging([address], { attemptsMax: 1 })
  const body = 'x'.repeat(200_000)
  expect((await sendRequest(url, body)).body === body).toBe(true)
  expect([await judged(), sessions.size, failures]).toEqual([
    'cancelled cancelled cancelled succeeded',
    4,
    [],
  ])
  list([address, await backend(echo)])
  refusals = 2
  expect((await sendRequest(url, 'pay')).body).toBe('pay')
  refusals = 1_000
  expect(JSON.parse((await sendRequest(url, 'pay')).body).outcome).toBe('not-applied')
})

it('spreads a first burst over connections, by the limit that the endpoint then names', async () => {
  const held: ServerHttp2Stream[] = []
  const { url } = await front(
    [await streaming((one) => held.push(one), { maxConcurrentStreams: 2 })],
    http2,
  )
  const session = http2To(url)
  for (let count = 0; count < 6; count++) session.request().on('error', () => {})
  await until(() => held.length === 6)
})

it('repeats only the streams past a GOAWAY, also if it has an error code', async () => {
  const held: ServerHttp2Stream[] = []
  const address = await streaming((stream) => {
    if (held.push(stream.resume()) > 2) stream.end('served')
  })
  const { url } = await front([address], http2)
  const first = sendRequest(url, 'pay')
  await until(() => held.length === 1)
  const second = sendRequest(url, 'pay')
  await until(() => held.length === 2)
  held[0]?.session?.on('error', () => {}).goaway(constants.NGHTTP2_ENHANCE_YOUR_CALM, held[0].id)
  expect([(await first).status, (await second).body, held.length]).toEqual([502, 'served', 3])
})

it('breaks a response whose connection is reset after a GOAWAY, but not one that ends', async () => {
  const held: ServerHttp2Stream[] = []
  const [, port] = (await streaming((stream) => void held.push(stream))).split(':')
  const sockets: Socket[] = []
  const relay = createTcpServer((socket) => {
    const inner = connect(Number(port), '127.0.0.1').on('error', () => {})
    sockets.push(socket.on('error', () => {}).on('close', () => inner.destroy()))
    socket.pipe(inner).pipe(socket)
  })
  await once(relay.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void relay.close())
  const { url } = await front([`127.0.0.1:${Object(relay.address()).port}`], http2)

  async function download(finish: (stream: ServerHttp2Stream) => void) {
    const responding = fetch(url)
    const stream = (await until(() => held.shift())) as ServerHttp2Stream
    stream.respond()
    stream.session?.on('error', () => {}).goaway()
    stream.write('half')
    const response = await responding
    finish(stream)
    return response.text()
  }
  await expect(download((stream) => stream.end(' and half'))).resolves.toBe('half and half')
  await expect(download(() => sockets.at(-1)?.resetAndDestroy())).rejects.toThrow()
})

it('serves a client that cancels many downloads, and then closes its connection gracefully', async () => {
  const body = Buffer.alloc(200_000)
  const { url } = await front([await backend((_, response) => response.end(body))])
  const session = http2To(url, { maxSessionMemory: 1_024 })
  const codes: number[] = []
  session.on('goaway', (code) => codes.push(code))
  for (let count = 0; count < 1_000 && codes.length === 0; count++) {
    const stream = session.request().on('error', () => {})
    await once(stream, 'response').catch((error) => {
      if (codes.length === 0) throw error
    })
    if (codes.length > 0) break
    await new Promise((resolve) => session.ping(resolve))
    stream.close(constants.NGHTTP2_CANCEL)
    stream.destroy()
  }
  expect(codes[0]).toBe(constants.NGHTTP2_NO_ERROR)
})

it('passes a 204 with a Content-Length to a client of HTTP/2', async () => {
  const address = await backend((_, response) =>
    response.writeHead(204, { 'content-length': 4 }).end(),
  )
  const stream = http2To((await front([address])).url).request({ ':method': 'DELETE' })
  expect((await once(stream, 'response'))[0][':status']).toBe(204)
})

it.each([
  ['HEAD', 200, '88'],
  ['GET', 304, '8b'],
])('accepts a %s with %i that an empty DATA frame ends', async (method, code, encodedCode) => {
  // Node's server would end the stream with its headers, so these frames are written by hand.
  const settings = '000000040000000000'
  const headersWithLength = `000005010400000001${encodedCode}0f0d0134`
  const emptyData = '000000000100000001'
  const requestHeaders = /010500000001/
  const server = createTcpServer((socket) => {
    socket.on('error', () => {}).write(settings, 'hex')
    socket.on('data', (bytes) => {
      if (requestHeaders.test(bytes.toString('hex')))
        socket.write(headersWithLength + emptyData, 'hex')
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const made = await judging([`127.0.0.1:${Object(server.address()).port}`])
  expect((await fetch(made.url, { method })).status).toBe(code)
  expect(await made.judged()).toBe('succeeded')
})

it('checks the health of each route in its own way', async () => {
  const address = await grpcServer({
    [healthCheck]: ({ request }, done) =>
      done(null, String(request) === stringField(1, 't.Down') ? notServing : serving),
  })
  const everyMs = 200
  const checks: Partial<Route>[] = [
    {},
    { health: { grpc: true, everyMs } },
    { health: { grpc: 't.Down', everyMs } },
    { health: false },
    { health: { path: '/ready', everyMs }, protocol: 'http/1.1' },
  ]
  const routes = checks.map((check, at) => ({ path: `/${at}`, to: 'web', ...http2, ...check }))
  const addresses = [address, await grpcServer({}), await backend(echo)]
  const made = await front(addresses, {}, { routes, health: { path: '/health', everyMs } })
  const healthy = ({ endpoints }: { endpoints: { state: string }[] }) =>
    endpoints.map(({ state }) => Number(state === 'healthy')).join('')
  await expect
    .poll(() => routesOf(made).map(healthy), { timeout: 60_000 })
    .toEqual(['110', '100', '000', '111', '001'])
  for (const health of [{ grpc: true, everyMs }, { everyMs }, { path: '/a' }, null]) {
    await expect(
      made.gateway.reload([{ path: '/*', to: 'web', health: health as never }]),
    ).rejects.toMatchObject({ code: 'invalid-argument' })
  }
})
