/** CORS, retries by status, and reloading routes. */
import { once } from 'node:events'
import { Agent } from 'node:http'
import { describe, expect, it, onTestFinished } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import { procedure, type Route, service } from '../../../../src/api/services.ts'
import { backend, echo, front, holding, sendRequest, until } from './fixture.ts'

describe('DS-2: CORS', () => {
  const origin = 'https://app.example'
  const preflight = (url: string, headers: Record<string, string> = {}) =>
    sendRequest(url, undefined, {
      method: 'OPTIONS',
      headers: { origin, 'access-control-request-method': 'PUT', ...headers },
    })

  it('answers a preflight itself, and refuses other origins, methods and headers', async () => {
    const cors = { origins: [origin], credentials: true, headers: ['X-Token'], maxAgeMs: 5_000 }
    const { url } = await front([], { cors })
    expect(await preflight(url, { 'access-control-request-headers': 'x-token' })).toMatchObject({
      status: 204,
      headers: {
        'access-control-allow-origin': origin,
        'access-control-allow-credentials': 'true',
        'access-control-allow-methods': expect.stringContaining('PUT'),
        'access-control-allow-headers': 'x-token',
        'access-control-max-age': '5',
        vary: expect.stringContaining('Origin'),
      },
    })
    for (const wrong of [
      { origin: `${origin}.test` },
      { origin: 'null' },
      { 'access-control-request-method': 'TRACE' },
      { 'access-control-request-headers': 'x-token, x-other' },
    ]) {
      expect((await preflight(url, wrong)).status).toBe(403)
    }
  })

  it("replaces the endpoint's headers, and lets a page read the gateway's errors", async () => {
    const address = await backend((_, response) => {
      response.writeHead(200, { 'access-control-allow-origin': '*', vary: 'Accept' }).end()
    })
    const { url, gateway } = await front([address], { path: '/' }, { cors: { origins: [origin] } })
    async function post(path: string, headers: Record<string, string>) {
      const response = await sendRequest(url + path, 'a', { headers })
      return [
        response.status,
        response.headers['access-control-allow-origin'],
        response.headers.vary,
      ]
    }
    expect(await post('/', { origin })).toEqual([200, origin, 'Accept, Origin'])
    expect(await post('/', {})).toEqual([200, undefined, 'Accept, Origin'])
    expect(await post('/none', { origin })).toEqual([404, origin, 'Origin'])
    expect(await post('/', { origin: 'https://other.example' })).toEqual([403, undefined, 'Origin'])
    // Without `credentials`, the page may not write with the user's cookies.
    expect((await post('/', { origin, cookie: 'a=1' }))[0]).toBe(403)
    await gateway.reload([{ path: '/', to: 'web', cors: false }])
    expect(await post('/', {})).toEqual([200, '*', 'Accept'])
  })
})

describe('DS-2: retries by status', () => {
  async function responding(status: number, headers = {}) {
    const got: unknown[] = []
    const address = await backend(({ method }, response) => {
      got.push(method)
      response.writeHead(status, headers).end('busy')
    })
    return { address, got }
  }
  const retry = { statuses: [503] }

  it('takes a POST elsewhere if a server of another namespace answers 421', async () => {
    const serving = (namespace: string) =>
      backend(({ headers }, response) => {
        const isOwn = headers['x-forwarded-namespace'] === namespace
        response.writeHead(isOwn ? 200 : 421).end(namespace)
      })
    const staging = await serving('staging')
    const { url, list } = await front([staging, await serving('gateway')])
    const post = () => sendRequest(url, 'soap', { headers: { 'x-forwarded-namespace': 'staging' } })
    for (let turn = 0; turn < 4; turn++) expect((await post()).body).toBe('gateway')
    list([staging])
    await until(async () => (await post()).status === 421)
  })

  it('ejects an endpoint that answers 421, so that uploads too large for a retry avoid it', async () => {
    const { url } = await front([(await responding(421)).address, await backend(echo)])
    for (let turn = 0; turn < 10; turn++) await sendRequest(url, 'soap')
    const uploads = await Promise.all([0, 1].map(() => sendRequest(url, 'x'.repeat(100_000))))
    expect(uploads.map(({ status }) => status)).toEqual([200, 200])
  })

  it('sends an idempotent request with its body to the next endpoint, and never a POST', async () => {
    const both = [(await responding(503)).address, await backend(echo)]
    const statusesOf = async (route: Partial<Route>, method: string, body = 'soap') => {
      const { url, failures } = await front(both, { retry, ...route })
      const responses = [
        await sendRequest(url, body, { method }),
        await sendRequest(url, body, { method }),
      ]
      for (const one of responses)
        if (one.status === 200) expect(JSON.parse(one.body).body).toBe(body)
      return [...responses.map(({ status }) => status).sort(), failures.length > 0]
    }
    expect(await statusesOf({}, 'PUT')).toEqual([200, 200, true])
    expect(await statusesOf({}, 'POST')).toEqual([200, 503, false])
    expect(await statusesOf({ idempotent: true }, 'POST')).toEqual([200, 200, true])
    expect(await statusesOf({ retry: { statuses: [502] } }, 'PUT')).toEqual([200, 503, false])
  })

  it('passes on the last response after attemptsMax, and does not repeat an endpoint that asks for time', async () => {
    for (const [headers, count] of [
      [{}, 4],
      [{ 'retry-after': '5' }, 1],
    ] as const) {
      const { address, got } = await responding(503, headers)
      const { url, failures } = await front([address], { retry, attemptsMax: 4 })
      expect(await sendRequest(url)).toMatchObject({ status: 503, body: 'busy' })
      expect([got.length, failures.length]).toEqual([count, count - 1])
    }
  })
})

describe('DS-2: reload', () => {
  it('keeps connections, requests and WebSockets, and the counts of routes that stay', async () => {
    const { address, next, server } = await holding()
    new WebSocketServer({ server }).on('connection', (socket) =>
      socket.on('message', (data) => socket.send(data)),
    )
    const { url, gateway, snapshot } = await front(
      [address],
      {},
      {
        routes: [
          { path: '/old', to: 'web' },
          { path: '/kept', to: 'none' },
        ],
      },
    )
    const agent = new Agent({ keepAlive: true })
    onTestFinished(() => agent.destroy())
    expect((await sendRequest(`${url}/kept`, undefined, { agent })).status).toBe(503)
    const [connection] = (await until(() => Object.values(agent.freeSockets)[0])) as unknown[]
    const socket = new WebSocket(`${url}/old`).on('error', () => {})
    await once(socket, 'open')
    const slow = sendRequest(`${url}/old`)
    const response = await next()

    await gateway.reload([{ path: '/kept', to: 'none' }])
    expect((await sendRequest(`${url}/old`, undefined, { agent })).status).toBe(404)
    expect(await until(() => Object.values(agent.freeSockets)[0]?.[0])).toBe(connection)
    response.end('done')
    expect((await slow).body).toBe('done')
    socket.send('still here')
    expect(String((await once(socket, 'message'))[0])).toBe('still here')
    expect(snapshot()).toMatchObject({ routes: [{ path: '/kept', requests: 1, failures: 1 }] })

    await Promise.all([
      gateway.reload([{ path: '/first', to: 'other' }]),
      gateway.reload([{ path: '/second', to: 'web' }]),
    ])
    const again = sendRequest(`${url}/second`)
    ;(await next()).end('back')
    expect((await again).body).toBe('back')
  })

  it('changes nothing if a route is invalid or cannot be opened', async () => {
    const { url, gateway } = await front([await backend(echo)], { path: '/old' })
    const good = { path: '/new', to: 'web' }
    const shop = service('shop', { procedures: { buy: procedure() } })
    for (const [wrong, message] of [
      [good, 'two routes'],
      [{ path: '/a', to: 'web', retry: { statuses: [200] } }, 'retry.statuses of route 1'],
      [{ path: '/a', to: 'web', cors: { origins: ['*'], credentials: true } }, 'credentials'],
      [{ path: '/a', to: 'web', cors: { origins: ['https://a.example/'] } }, 'cors.origins'],
      [{ path: '/a', to: 'web', tls: { key: 'secret' } }, 'tls.cert'],
      [{ path: '/a', to: 'web', tls: { ca: '/etc/ca.pem' } }, 'cannot be used'],
    ] as const) {
      await expect(gateway.reload([good, wrong])).rejects.toThrow(message)
    }
    const clashing = [
      good,
      { path: '/shop/v1/buy', to: 'web' },
      { service: shop, procedures: ['buy'] },
    ]
    await expect(gateway.reload(clashing)).rejects.toThrow('two routes')
    expect([
      (await sendRequest(`${url}/old`)).status,
      (await sendRequest(`${url}/new`)).status,
    ]).toEqual([200, 404])
    await gateway.stop({ drainMs: 0 })
    await expect(gateway.reload([good])).rejects.toMatchObject({ code: 'closed' })
  })
})
