import { getEventListeners, once } from 'node:events'
import { createReadStream, openAsBlob, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { createServer as createTcpServer } from 'node:net'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { inspect } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync } from 'node:zlib'
import { expect, it, onTestFinished } from 'vitest'
import { circuitBreaker, policy, retry } from '../../../../src/api/resilience.ts'
import { client, procedure, service, upstream } from '../../../../src/api/services.ts'
import { certificateAuthority } from '../../../../src/api/testing/engines.ts'
import { remoteBranch } from '../../../../src/api/transactions.ts'
import { backend, echo, front, holding, sendRequest, until } from '../gateway/fixture.ts'
import { refusing, upstreamTo } from './fixture.ts'

const post = { method: 'POST', body: 'pay' }

it('sends every kind of body as the global fetch does, also after a refused connection', async () => {
  const address = await backend(echo)
  const { fetch: send } = upstreamTo([await refusing(), address]).users
  const url = `http://${address}/a b?é`
  const bodies = [
    () => null,
    () => 'é',
    () => Buffer.from('abc').subarray(1),
    () => new ArrayBuffer(2),
    () => new URLSearchParams({ a: 'b c' }),
    () => new Blob(['x'], { type: 'a/b' }),
    () => new Blob(['x']).stream(),
    () => Readable.from([Buffer.from('x')]),
  ]
  async function seen(response: Promise<Response>) {
    const { headers, ...rest } = await (await response).json()
    return [rest, headers['content-type'], headers['content-length'], headers.host, headers.a]
  }
  for (const body of bodies) {
    const init = () => ({ method: 'post', body: body(), duplex: 'half', headers: [['A', '1']] })
    const expected = await seen(fetch(url, init()))
    expect(await seen(send(new URL(url), init()))).toEqual(expected)
    expect(await seen(send(new Request(url, init())))).toEqual(expected)
  }
  const form = new FormData()
  const file = new URL('./fixture.ts', import.meta.url)
  form.set('a"b', 'one\ntwo')
  form.set('file', await openAsBlob(file), 'f.ts')
  const { headers, body } = await (await send('/', { method: 'POST', body: form })).json()
  const got = await new Response(body, { headers }).formData()
  expect([got.get('a"b'), await got.get('file').text()]).toEqual([
    'one\r\ntwo',
    readFileSync(file, 'utf8'),
  ])
})

it('returns a real, decoded Response for every status', async () => {
  const codings = {
    gzip: gzipSync,
    br: brotliCompressSync,
    deflate: deflateSync,
    DEFLATE: deflateRawSync,
    other: String,
  }
  const address = await backend(({ url }, response) => {
    const [, status, coding] = url.split('/')
    response
      .writeHead(Number(status), { 'content-encoding': coding, 'set-cookie': ['a=1', 'b=2'] })
      .end(codings[coding]('hello'))
  })
  const { users } = upstreamTo([address])
  for (const coding of Object.keys(codings)) {
    const response = await users.fetch(`/500/${coding}`)
    expect(response).toBeInstanceOf(Response)
    expect([
      response.status,
      response.clone().url,
      response.headers.getSetCookie(),
      await response.text(),
    ]).toEqual([500, `http://${address}/500/${coding}`, ['a=1', 'b=2'], 'hello'])
  }
  expect(await (await users.fetch('/200/gzip')).text()).toBe('hello')
  expect((await users.fetch('/204/gzip')).body).toBeNull()
  expect((await users.fetch('/200/gzip', { method: 'HEAD' })).body).toBeNull()
  expect((await users.fetch('/999/gzip')).status).toBe(999)
})

it('calls no other host, whatever the path, URL or redirect', async () => {
  let strays = 0
  const other = await backend((_, response) => response.end(String(++strays)))
  const address = await backend((request, response) => {
    const { location, status } = request.headers
    if (request.url === '/moved') response.writeHead(Number(status), { location }).end()
    else echo(request, response)
  })
  const { users } = upstreamTo([address])
  for (const start of ['//', '/\\', '\\\\', '@', 'http://', ' http:', '/.//', '/\t/']) {
    const response = await users.fetch(`${start}${other}/x`)
    expect((await response.json()).headers.host).toBe(address)
  }
  const moved = (status: number, location: string, more = {}) =>
    users.fetch('/moved', { ...post, headers: { status: String(status), location }, ...more })
  expect((await moved(302, `//${other}/`)).status).toBe(302)
  expect((await moved(302, '/here', { redirect: 'manual' })).status).toBe(302)
  expect(await (await moved(303, 'here')).json()).toMatchObject({
    method: 'GET',
    url: '/here',
    body: '',
  })
  expect(await (await moved(307, `http://${address}/here`)).json()).toMatchObject(post)
  await expect(moved(302, '/moved')).rejects.toMatchObject({ outcome: 'unknown' })
  await expect(users.fetch(`https://${other}/`)).rejects.toMatchObject({ outcome: 'invalid' })
  expect(strays).toBe(0)
})

it('names the host in requests, health checks and TLS, and still calls only its endpoints', async () => {
  const issued = certificateAuthority().issue(['users.internal'])
  const seen = new Set<string>()
  const address = await backend(
    createHttpsServer(issued, ({ socket, headers, url }, response) => {
      seen.add(`${url} ${socket.servername} ${headers.host}`)
      response.end()
    }),
  )
  const health = { path: '/health', everyMs: 600_000 }
  const { users } = upstreamTo([address], {
    host: 'users.internal:8443',
    tls: { ca: issued.ca },
    health,
  })
  await users.fetch('/option')
  await users.fetch('/header', { headers: { Host: 'tenant.internal' } })
  await users.fetch(new Request('https://front/received', { headers: { host: 'front' } }))
  await until(() => seen.size === 4)
  expect([...seen].sort()).toEqual([
    '/header users.internal tenant.internal',
    '/health users.internal users.internal:8443',
    '/option users.internal users.internal:8443',
    '/received users.internal users.internal:8443',
  ])
  await expect(users.fetch('/', { headers: { host: 'a/b' } })).rejects.toThrow(
    'expected a host name',
  )
  expect(() => upstreamTo([address], { host: 'http://users' })).toThrow('expected a host name')
})

it('the health checks of a gateway name their host', async () => {
  const hosts: unknown[] = []
  const address = await backend(({ headers }, response) =>
    response.end(String(hosts.push(headers.host))),
  )
  await front([address], { health: { path: '/', everyMs: 600_000, host: 'web.internal' } })
  await until(() => hosts.length > 0)
  expect(hosts).toEqual(['web.internal'])
})

it('its policy opens for failed responses, and repeats no POST', async () => {
  let arrived = 0
  const address = await backend((_, response) => response.writeHead(503).end(String(++arrived)))
  const { node } = upstreamTo([address])
  const rules = [
    retry({ attemptsMax: 2, idempotent: true }),
    circuitBreaker({ failureShareMax: 0.5, openMs: 600_000, callsMin: 3 }),
  ]
  const stock = upstream(node, 'stock', {
    endpoints: [address],
    policy: policy(node, 'stock', rules),
  })
  expect(await (await stock.fetch('/', post)).text()).toBe('1')
  expect(await (await stock.fetch('/')).text()).toBe('3')
  await expect(stock.fetch('/', post)).rejects.toMatchObject({
    code: 'circuit-open',
    outcome: 'not-applied',
  })
  expect(arrived).toBe(3)
})

it('a policy covers the body only if it runs around the request and the read', async () => {
  let cut = () => {}
  const address = await backend((_, response) => {
    response.write('x')
    cut = () => void response.destroy()
  })
  const { node, users } = upstreamTo([address])
  const guarded = policy(node, 'stock', [
    circuitBreaker({ failureShareMax: 0, openMs: 600_000, callsMin: 1 }),
  ])
  async function download(from: typeof users): Promise<string> {
    const response = await from.fetch('/')
    cut()
    return response.text()
  }
  const stock = upstream(node, 'stock', { endpoints: [address], policy: guarded })
  const isOpen = (error) => error.code === 'circuit-open'
  expect(await download(stock).catch(isOpen)).toBe(false)
  expect(await guarded.run(() => download(users)).catch(isOpen)).toBe(false)
  expect(await guarded.run(() => download(users)).catch(isOpen)).toBe(true)
})

it('does not show an invalid header value', async () => {
  const { users } = upstreamTo([await refusing()])
  const headers = { authorization: 'Bearer secret\nmore' }
  const error = await users.fetch('/', { headers }).catch((thrown) => thrown)
  expect(error.outcome).toBe('invalid')
  expect(inspect(error)).not.toContain('secret')
})

it.each([
  ['POST', {}, 1],
  ['PATCH', {}, 1],
  ['GET', { idempotent: false }, 1],
  ['PUT', { body: Readable.from(['x']) }, 1],
  ['PUT', { body: 'x' }, 3],
  ['POST', { idempotent: true }, 3],
])(
  'a %s whose kept-alive connection is reset is repeated only if that is safe (%#)',
  async (method, init, times) => {
    let arrived = 0
    const address = await backend(async (request, response) => {
      await text(request)
      if (request.url === '/warm') return response.end()
      arrived += 1
      request.socket.resetAndDestroy()
    })
    const { users, named } = upstreamTo([address])
    await (await users.fetch('/warm')).text()
    await expect(users.fetch('/', { method, ...init })).rejects.toMatchObject({
      outcome: 'unknown',
    })
    expect([arrived, named('upstreamCallRetried').length]).toEqual([times, times - 1])
  },
)

it('resends a POST after 421, and a GET whose short body breaks', async () => {
  const faulty = await backend(({ method }, response) => {
    if (method === 'POST') response.writeHead(421).end('not mine')
    else response.writeHead(200, { 'content-length': 9 }).write('half', () => response.destroy())
  })
  const prefer = ({ address }) => address === faulty
  const { users } = upstreamTo([faulty, await backend(echo)], { prefer })
  expect(await (await users.fetch('/', post)).json()).toMatchObject(post)
  expect(await (await users.fetch('/')).json()).toMatchObject({ method: 'GET' })
  expect((await users.fetch('/', { ...post, body: Readable.from(['pay']) })).status).toBe(421)
  const alone = upstreamTo([faulty, await refusing()], { prefer }).users
  expect(await (await alone.fetch('/', post)).text()).toBe('not mine')
  const dying = await backend(({ socket }) => socket.destroy())
  await expect(
    upstreamTo([faulty, dying], { prefer }).users.fetch('/', post),
  ).rejects.toMatchObject({ outcome: 'unknown' })
})

it('reads a short compressed body whose connection closes before it is decoded', async () => {
  const address = await backend(({ url }, response) => {
    response.setHeader('content-encoding', 'gzip').setHeader('connection', 'close')
    response.end(gzipSync('x'.repeat(Number(url.slice(1)))))
  })
  const { users, named } = upstreamTo([address])
  for (const size of [5, 500_000])
    expect(await (await users.fetch(`/${size}`)).text()).toHaveLength(size)
  expect(named('upstreamCallRetried')).toEqual([])
})

it('keeps an idle connection as long as Keep-Alive allows, and otherwise briefly', async () => {
  const sockets = { '/long': new Set(), '/unstated': new Set() }
  const address = await backend(({ url, socket }, response) => {
    sockets[url].add(socket)
    response.writeHead(200, url === '/long' ? { 'keep-alive': 'timeout=600' } : {}).end()
  })
  async function callTwice(path: string) {
    const { node, users } = upstreamTo([address])
    const { url } = await front([address])
    const request = {
      method: 'POST',
      url: `http://${address}${path}`,
      address: '127.0.0.1',
      headers: {},
      timeoutMs: 90_000,
    }
    for (const pauseMs of [1_700, 0]) {
      await (await users.fetch(path, post)).text()
      await sendRequest(url + path, 'pay')
      await node.runtime.network.request({ ...request, keepAlive: true, answerBytesMax: 9 })
      await new Promise((resolve) => setTimeout(resolve, pauseMs))
    }
    return sockets[path].size
  }
  expect(await Promise.all(['/long', '/unstated'].map(callTwice))).toEqual([3, 6])
})

it('does not write a POST to a connection that the server has just closed', async () => {
  const sockets = []
  const { users } = upstreamTo([
    await backend(({ socket }, response) => response.end(String(sockets.push(socket)))),
  ])
  for (const expected of '12345') {
    const idle = sockets.at(-1)
    // After the last poll of the event loop before the write.
    setImmediate(() => setImmediate(() => idle?.destroy()))
    expect(await (await users.fetch('/', post)).text()).toBe(expected)
  }
})

it('streams in both directions with backpressure', async () => {
  const { users } = upstreamTo([await backend((request, response) => request.pipe(response))])
  let [sentBytes, readBytes, aheadBytes] = [0, 0, 0]
  async function* body() {
    for (; sentBytes < 2 ** 27; sentBytes += 65_536) yield new Uint8Array(65_536)
  }
  const response = await users.fetch('/', { method: 'POST', body: body() })
  await new Promise((resolve) => setTimeout(resolve, 500))
  for await (const chunk of response.body) {
    aheadBytes = Math.max(aheadBytes, sentBytes - readBytes)
    readBytes += chunk.length
  }
  expect(readBytes).toBe(2 ** 27)
  expect(aheadBytes).toBeLessThan(0.75 * 2 ** 27)
})

it('closes an unread body when it is collected or the upstream stops, but not one that is held', async () => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc')
  const open = new Map()
  const { users } = upstreamTo([
    await backend(({ url }, response) => {
      open.set(
        url,
        response.on('close', () => open.delete(url)),
      )
      response.write('x'.repeat(200_000))
    }),
  ])
  const { signal } = new AbortController()
  await users.fetch('/dropped', { signal }).then(() => {})
  const held = await users.fetch('/held').then(({ body }) => body)
  const read = users.fetch('/read').then((response) => response.text())
  const unread = await users.fetch('/unread')
  await until(() => collect() ?? (!open.has('/dropped') && open.has('/read')))
  expect(getEventListeners(signal, 'abort')).toEqual([])
  for (const url of ['/held', '/read']) open.get(url).end()
  expect([(await text(held)).length, (await read).length]).toEqual([200_000, 200_000])
  await users.stop({ drainMs: 600_000 })
  await until(() => open.size === 0)
  await expect(unread.text()).rejects.toMatchObject({ code: 'closed', outcome: 'unknown' })
})

it('rejects with the reason of the signal, before and during the response', async () => {
  const { address, next } = await holding()
  const { users } = upstreamTo([address])
  await expect(users.fetch('/', { signal: AbortSignal.abort() })).rejects.toMatchObject({
    name: 'AbortError',
  })
  for (const hasBegun of [false, true]) {
    const controller = new AbortController()
    const response = users.fetch(new Request(`http://${address}/`, { signal: controller.signal }))
    const held = await next()
    if (hasBegun) await Promise.all([held.write('x'), response])
    controller.abort()
    await expect(response.then((one) => one.text())).rejects.toBe(controller.signal.reason)
    await once(held, 'close')
  }
})

it('ejects a server that cuts off or stalls its bodies, but none for a bad upload', async () => {
  const cutting = await backend((request, response) =>
    response.write('x', () => request.url === '/cut' && response.destroy()),
  )
  const { users, named } = upstreamTo([cutting, await backend(echo)], {
    idleMs: 50,
    prefer: ({ address }, { method }) => (address === cutting) === (method === 'GET'),
  })
  for (const path of ['/cut', '/cut', '/stall', '/cut', '/cut']) {
    const upload = {
      method: 'POST',
      body: Readable.from(['long']),
      headers: { 'content-length': '1' },
    }
    await expect(users.fetch('/', upload)).rejects.toThrow('content-length')
    await expect((await users.fetch(path)).text()).rejects.toMatchObject({ outcome: 'unknown' })
  }
  expect(named('endpointEjected')).toMatchObject([{ instance: cutting }])
})

it('verifies the server name, and sends nothing to a server that lacks it', async () => {
  const issued = certificateAuthority().issue(['users.internal'])
  const address = await backend(
    createHttpsServer(issued, ({ socket, headers }, response) =>
      response.end(`${socket.servername} ${headers.host}`),
    ),
  )
  const { users } = upstreamTo([address], { tls: { ca: issued.ca, servername: 'users.internal' } })
  expect(await (await users.fetch('/')).text()).toMatch(/^users.internal users.internal:\d+$/)
  await expect(
    upstreamTo([address], { tls: { ca: issued.ca } }).users.fetch('/', post),
  ).rejects.toMatchObject({ outcome: 'not-applied' })
})

it('leaves a connection that hangs, also with attemptsMax: 1', async () => {
  const issued = certificateAuthority().issue(['web.internal'])
  const silent = createTcpServer((socket) => socket.on('error', () => {}).resume())
  await once(silent.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void silent.close())
  const hanging = `127.0.0.1:${silent.address().port}`
  const { users } = upstreamTo([hanging, await backend(createHttpsServer(issued, echo))], {
    attemptsMax: 1,
    timeoutMs: 6_000,
    tls: { ca: issued.ca, servername: 'web.internal' },
    prefer: ({ address }) => address === hanging,
  })
  expect(await (await users.fetch('/', post)).json()).toMatchObject({ body: 'pay' })
})

it('checks health, sends the trace context, and counts calls', async () => {
  const counted: unknown[] = []
  const observer = {
    span: (_name, _options, work) => work({ traceparent: 'trace', set() {} }),
    count: (...args) => void counted.push(args.slice(0, 2)),
  }
  const sick = await backend((_, response) => response.writeHead(503).end())
  const { node, users, named } = upstreamTo(
    [sick, await backend(echo)],
    { health: { path: '/', everyMs: 20 } },
    observer,
  )
  await node.start()
  await until(() => named('healthCheckFailed').some(({ instance }) => instance === sick))
  expect((await (await users.fetch('/')).json()).headers.traceparent).toBe('trace')
  expect(counted).toContainEqual(['upstreamCalls', { service: 'users', outcome: 'ok' }])
})

it('serves as the fetch of a remote branch', async () => {
  const down = await refusing()
  const request = {
    protocol: 'saga',
    operation: 'action',
    gid: 'g',
    branchId: '01',
    id: 'i',
    input: { cents: 5 },
    timeoutMs: 60_000,
  }
  const send = ({ node, users }) =>
    remoteBranch(`http://${down}/charge`, { fetch: users.fetch }).send(node, request)
  expect(await send(upstreamTo([down, await backend(echo)]))).toMatchObject({
    status: 'done',
    result: { url: expect.stringContaining('/charge?gid=g'), body: '{"cents":5}' },
  })
  await expect(send(upstreamTo([down]))).rejects.toMatchObject({ outcome: 'not-applied' })
})

it('client() names upstream when its server speaks HTTP', async () => {
  const endpoints = [await backend(echo)]
  const stock = client(
    upstreamTo(endpoints).node,
    service('stock', { procedures: { read: procedure() } }),
    { endpoints, timeoutMs: 60_000, attemptsMax: 1 },
  )
  await expect(stock.read()).rejects.toThrow(/speaks HTTP.*upstream\(\)/)
})

it('a gateway route takes prefer too', async () => {
  const addresses = await Promise.all(
    ['0', '1'].map((name) => backend((_, response) => response.end(name))),
  )
  const { url } = await front(addresses, {
    prefer: ({ address }, call) => address === addresses[call.header('X-Tag')],
  })
  for (const tag of '001110')
    expect(await (await fetch(url, { headers: { 'x-tag': tag } })).text()).toBe(tag)
})

it('rejects if a body fails before its upload begins', async () => {
  const { users } = upstreamTo([await backend((request) => request.resume())])
  const body = createReadStream(new URL('./missing', import.meta.url))
  await expect(users.fetch('/', { ...post, body })).rejects.toThrow('ENOENT')
})

it('follows a redirect to the endpoint that it names', async () => {
  const leader = await backend(echo)
  const follower = await backend((_, response) =>
    response.writeHead(307, { location: `http://${leader}/` }).end(),
  )
  const { users } = upstreamTo([follower, leader], { prefer: ({ address }) => address !== leader })
  expect(await (await users.fetch('/', post)).json()).toMatchObject(post)
})

it('sends the body to a server that knows no 100 Continue', async () => {
  const address = await backend(createServer().on('checkContinue', echo))
  const { users } = upstreamTo([address], { expectContinue: true })
  expect(await (await users.fetch('/', post)).json()).toMatchObject(post)
})

it('ejects a server whose bodies time out, but not for an endless stream', async () => {
  const address = await backend(({ url }, response) =>
    response.writeHead(200, url === '/sized' ? { 'content-length': 2 } : {}).write('x'),
  )
  const { users, named } = upstreamTo([address, await refusing()], {
    prefer: (one) => one.address === address,
  })
  for (const [ejections, path] of ['/endless', '/sized'].entries()) {
    for (let index = 0; index < 5; index++) {
      const controller = new AbortController()
      const reader = (
        await users.fetch(path, { signal: controller.signal, idempotent: false })
      ).body.getReader()
      await reader.read()
      setImmediate(() => controller.abort(new DOMException('late', 'TimeoutError')))
      await expect(reader.read()).rejects.toThrow('late')
    }
    expect(named('endpointEjected')).toHaveLength(ejections)
  }
})

it('retries and names a gRPC-Web failure, and gives the recovered server many streams', async () => {
  let headers: Record<string, number> = { 'grpc-status': 14 }
  const address = await backend((_, response) => response.writeHead(200, headers).write('x'))
  const { users, named } = upstreamTo([address, await backend(echo)], {
    prefer: (one) => one.address === address,
  })
  for (let index = 0; index < 5; index++)
    expect((await users.fetch('/')).url).not.toContain(address)
  expect(named('endpointEjected')).toMatchObject([{ error: 'gRPC UNAVAILABLE' }])
  headers = {}
  await expect
    .poll(async () => (await users.fetch('/')).url, { timeout: 60_000, interval: 300 })
    .toContain(address)
  expect((await users.fetch('/')).url).toContain(address)
})
