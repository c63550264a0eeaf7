/** Requests that a client gives up on, or that cross a shutdown. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  gateway,
  powerOfTwo,
  registration,
  rollout,
  upstream,
} from '../../../../src/api/services.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { upstreamTo } from '../upstream/fixture.ts'
import { backend, front, sendRequest, until } from './fixture.ts'

it('serves a POST on a connection that was idle when the shutdown began', async () => {
  const { gateway, url } = await front([await backend((_, response) => response.end('done'))])
  const socket = connect(Number(new URL(url).port), '127.0.0.1')
  const post = 'POST / HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n'
  socket.write(post)
  await once(socket, 'data')
  const stopped = gateway.stop({ drainMs: 600_000 })
  await new Promise(setImmediate)
  socket.write(post)
  expect(await text(socket)).toMatch(/^HTTP\/1.1 200.*connection: close.*done$/is)
  await stopped
})

it('avoids an endpoint that its clients give up on, without ejecting it', async () => {
  let caller = new AbortController()
  let frozenCalls = 0
  const frozen = await backend(() => {
    frozenCalls += 1
    caller.abort()
  })
  const well = await backend((_, response) => response.end())
  const { url, inFlight, events } = await front([frozen, well], { balancer: powerOfTwo() })
  for (let call = 0; call < 60; call++) {
    caller = new AbortController()
    await sendRequest(url, undefined, { signal: caller.signal }).catch(() => {})
    await until(() => inFlight() === 0)
  }
  expect(frozenCalls).toBeLessThan(10)
  expect(events).not.toContain('endpointEjected')
})

/** Answers with the start of a body, and never ends it. */
const stalling = (type: string) =>
  backend((_, response) => response.writeHead(200, { 'content-type': type }).write(' '))

async function leaveBody(send: typeof fetch, url: string, afterMs: number) {
  const caller = new AbortController()
  const { body } = await send(url, { signal: caller.signal })
  let timer: NodeJS.Timeout | undefined
  try {
    for await (const _ of body) timer = setTimeout(() => caller.abort(), afterMs)
  } catch {
    return
  }
  clearTimeout(timer)
}

it.each([
  ['gateway', 'application/json', true],
  ['gateway', 'text/event-stream', false],
  ['upstream', 'application/json', true],
  ['upstream', 'text/event-stream', false],
])('the %s, when callers leave silent bodies of %s: ejects is %s', async (via, type, ejects) => {
  const addresses = [await stalling(type), await backend((_, response) => response.end())]
  // An attempt has 500 ms.
  const options = {
    timeoutMs: 10_000,
    attemptsMax: 20,
    prefer: ({ address }) => address === addresses[0],
  }
  const { url, inFlight, events } = await front(addresses, options)
  const { users, named } = upstreamTo(addresses, options)
  const send = via === 'gateway' ? fetch : users.fetch
  const post: typeof fetch = (input, init) => send(input, { ...init, method: 'POST' })
  await Promise.all(Array.from({ length: 8 }, () => leaveBody(post, url, 1_000)))
  await until(() => inFlight() === 0)
  expect(events.includes('endpointEjected') || named('endpointEjected').length > 0).toBe(ejects)
})

it.each(['gateway', 'upstream'])(
  'the %s avoids an endpoint whose bodies are left early',
  async (via) => {
    let served = 0
    const well = await backend((_, response) => response.end(void served++))
    const addresses = [await stalling('application/json'), well]
    const { url, inFlight } = await front(addresses, { balancer: powerOfTwo() })
    const { users } = upstreamTo(addresses, { balancer: powerOfTwo() })
    for (let call = 0; call < 60; call++) {
      await leaveBody(via === 'gateway' ? fetch : users.fetch, url, 1)
      await until(() => inFlight() === 0)
    }
    expect(served).toBeGreaterThan(50)
  },
)

it('keeps using every endpoint if one path fails on all of them', async () => {
  const served = [0, 0]
  const addresses = await Promise.all(
    served.map((_, index) =>
      backend(({ url }, response) => {
        if (url === '/') served[index] += 1
        response.writeHead(url === '/' ? 200 : 500).end()
      }),
    ),
  )
  const { url } = await front(addresses, { balancer: powerOfTwo(), retry: { statuses: [500] } })
  for (let call = 0; call < 100; call++)
    await sendRequest(new URL(call % 10 === 0 ? '/broken' : '/', url).href)
  expect(Math.min(...served)).toBeGreaterThan(20)
})

it.each([
  ['gateway', '/stall', 'rolled-back'],
  ['gateway', '/events', 'committed'],
  ['upstream', '/stall', 'rolled-back'],
  ['upstream', '/events', 'committed'],
  ['upstream', '/loop', 'rolled-back'],
  ['gateway', '/some-stall', 'rolled-back'],
  ['upstream', '/some-stall', 'rolled-back'],
  ['gateway', '/impatient-clients', 'committed'],
])('a rollout behind the %s, with calls of %s: %s', async (via, path, status) => {
  const { folder } = await front([])
  function nodeOf(process: string, release?: string) {
    const otherwise = sqlite(`${folder}/rollout.db`)
    const node = holdfast({ namespace: 'shop', otherwise, process, release, observe: [] })
    onTestFinished(() => node.stop({ drainMs: 0 }))
    return node
  }
  const [present, next, node] = [nodeOf('a', 'a'), nodeOf('b', 'b'), nodeOf('caller')]
  let calls = 0
  let caller = new AbortController()
  const isAffected = () => calls % 9 < 4
  function wellServer(_, response): void {
    if (path === '/impatient-clients' && isAffected()) caller.abort()
    else response.end()
  }
  registration(present, 'web', { address: await backend(wellServer) })
  const address = await backend((_, response) => {
    if (path === '/impatient-clients' || (path === '/some-stall' && !isAffected()))
      return wellServer(_, response)
    if (path === '/loop') return void response.writeHead(302, { location: path }).end()
    const type = path === '/events' ? 'text/event-stream' : 'application/json'
    response.writeHead(200, { 'content-type': type }).write(' ')
  })
  registration(next, 'web', { address })
  const canary = rollout(node, 'web', {
    service: 'web',
    percents: [100],
    everyMs: 100,
    callsMin: 40,
    healthy: ({ errorShare }) => errorShare < 0.08,
  })
  const proxy = gateway(node, 'front', {
    listen: '127.0.0.1:0',
    routes: [{ path: '/*', to: 'web' }],
  })
  const web = upstream(node, 'web', { timeoutMs: 90_000 })
  for (const one of [present, next, node]) await one.start()
  await canary.begin({ release: 'b' }, { id: 'b' })
  async function call(): Promise<void> {
    calls += 1
    const own = new AbortController()
    caller = own
    const send = via === 'gateway' ? fetch : web.fetch
    const { body } = await send(`http://${proxy.address}${path}`, { signal: caller.signal })
    for await (const _ of body) setImmediate(() => own.abort())
  }
  await until(async () => {
    await call().catch(() => {})
    return (await canary.find('b'))?.end
  })
  expect((await canary.find('b'))?.end?.status).toBe(status)
})
