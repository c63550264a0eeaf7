/**
 * The console's server alone, as a composition root of one's own would use it.
 */
import { createServer, request, type Server } from 'node:http'
import { afterEach, expect, it } from 'vitest'
import { createAccess } from '../../../../src/tools/console/server/access.ts'
import { type Console, createConsole } from '../../../../src/tools/console/server/console.ts'

let server: Server | undefined
let running: Console | undefined
afterEach(() => {
  running?.close()
  server?.close()
  server?.closeAllConnections()
})

async function start(token?: string): Promise<{ url: string; taken: () => number }> {
  let taken = 0
  const own = createConsole({
    name: 'own',
    access: createAccess({ listensOn: '127.0.0.1', token }),
    ask: async () => ({ json: 'null' }),
    processes: () => [],
    async snapshots() {
      taken += 1
      return {}
    },
    beatMs: 20,
  })
  running = own
  const listening = createServer((incoming, response) => {
    if (!own.handle(incoming, response)) response.writeHead(404).end('not the console')
  })
  server = listening
  await new Promise<void>((resolve) => listening.listen(0, '127.0.0.1', resolve))
  const address = listening.address()
  const port = typeof address === 'object' ? address?.port : 0
  return { url: `http://127.0.0.1:${port}`, taken: () => taken }
}

it('refuses foreign names by itself, for the page and for what it shows', async () => {
  const { url } = await start()
  for (const path of ['/', '/console/base.css', '/api/console/stream']) {
    const status = await new Promise((resolve) => {
      request(`${url}${path}`, { headers: { host: 'evil.example' } }, (response) => {
        response.destroy()
        resolve(response.statusCode)
      }).end()
    })
    expect(status, path).toBe(403)
  }
})

it('wants its token for what it shows, and answers only for its own paths', async () => {
  const { url } = await start('a-token-of-some-length')
  expect((await fetch(`${url}/api/console/session`)).status).toBe(401)
  expect((await fetch(`${url}/api/console/nothing`)).status).toBe(401)
  expect(await (await fetch(`${url}/console/../package.json`)).text()).toBe('not the console')
  expect(await (await fetch(`${url}/api/orders`)).text()).toBe('not the console')
})

it('offers no Kill or Pause without a supervisor', async () => {
  const response = await fetch(`${(await start()).url}/api/console/session`)
  expect(await response.json()).toMatchObject({ guard: 'loopback', sendsSignals: false })
})

it('takes views often only while somebody looks', async () => {
  const { url, taken } = await start()
  const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))
  await pause(200)
  expect(taken()).toBe(1)
  const leave = new AbortController()
  const stream = await fetch(`${url}/api/console/stream`, { signal: leave.signal })
  expect(stream.headers.get('content-type')).toBe('text/event-stream')
  await pause(400)
  expect(taken()).toBeGreaterThan(5)
  leave.abort()
  await pause(100)
  const before = taken()
  await pause(200)
  expect(taken()).toBe(before)
})

it('outlives a command that is too long, and one that breaks off', async () => {
  const { url } = await start()
  const init = { method: 'POST', headers: { 'content-type': 'application/json' } }
  const broken = request(`${url}/api/console/ask`, init).on('error', () => {})
  await new Promise((resolve) => {
    server?.once('request', resolve)
    broken.write('{"instance":')
  })
  broken.destroy()
  const sendRequest = async (input: string) => {
    const body = JSON.stringify({ instance: 'a', name: 'b', input })
    return (await fetch(`${url}/api/console/ask`, { ...init, body })).json()
  }
  expect(await sendRequest('x')).toEqual({ output: null })
  expect(await sendRequest('x'.repeat(70_000))).toMatchObject({ error: { outcome: 'invalid' } })
})
