/** Sessions, a cache and Socket.IO through the real libraries, in two processes. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Server } from 'socket.io'
import { MessageType } from 'socket.io-adapter'
import { io } from 'socket.io-client'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { socketIoAdapter } from '../../../src/api/stores.ts'
import * as servers from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { engines } from '../../features/jobs/workflow/engines.mjs'

const engineSuite = servers.engineSuiteWith(describe)
const patiently = { timeout: 60_000 }

async function get(port, path, cookie = '') {
  const response = await fetch(`http://127.0.0.1:${port}/${path}`, { headers: { cookie } })
  expect(response.status).toBe(200)
  return { ...(await response.json()), cookie: response.headers.get('set-cookie')?.split(';')[0] }
}

function member(port, room, namespace = '') {
  const socket = io(`http://127.0.0.1:${port}/${namespace}`, {
    auth: { room },
    transports: ['websocket'],
    forceNew: true,
  })
  const heard = []
  socket.on('said', (value) => heard.push(value)).on('vote', (reply) => reply(port))
  onTestFinished(() => void socket.close())
  return { socket, heard }
}

for (const [engine, { needs, start }] of Object.entries(engines)) {
  engineSuite(needs, `on ${engine}:`, () => {
    let [folder, server, children, one, other] = []
    beforeAll(async () => {
      folder = mkdtempSync(join(tmpdir(), 'holdfast-stores-'))
      server = await start(servers, folder)
      const program = join(import.meta.dirname, 'web-server.mjs')
      children = [1, 2].map(() => fork(program, [engine, server.url], { execArgv: [] }))
      ;[[one], [other]] = await Promise.all(children.map((child) => once(child, 'message')))
    }, 180_000)
    afterAll(async () => {
      for (const child of children ?? []) child.kill('SIGKILL')
      await server?.stop()
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
    })

    it.each([
      ['express', 'logout'],
      ['express', 'login'],
      ['express', 'clear'],
      ['fastify', 'logout'],
      ['fastify', 'login'],
    ])('%s: a late request does not revive a session after %s', async (framework, ending) => {
      const { cookie } = await get(one[framework], 'login?user=a%00nn')
      expect((await get(other[framework], 'me', cookie)).result).toBe('a\0nn')
      const late = get(one[framework], 'slow', cookie)
      await once(children[0], 'message')
      await get(other[framework], ending, cookie)
      children[0].send('continue')
      await late
      expect((await get(one[framework], 'me', cookie)).result).toBeUndefined()
    })

    it.each(['express', 'fastify'])('%s: saves a change of a session', async (framework) => {
      const { cookie } = await get(one[framework], 'login?user=ann')
      children[0].once('message', () => children[0].send('continue'))
      await get(one[framework], 'slow', cookie)
      expect((await get(other[framework], 'me', cookie)).result).toBe('late')
    })

    it('cache-manager shares an entry with a long key', async () => {
      const path = `cached?key=%00${'k'.repeat(2_000)}`
      expect((await get(one.express, path)).result).toBe(children[0].pid)
      expect((await get(other.express, path)).result).toBe(children[0].pid)
    })

    it('a new Socket.IO namespace knows the other servers at its first call', async () => {
      let attempts = 0
      async function countServers() {
        const path = `servers?namespace=new-${attempts++}`
        await get(one.express, path)
        return (await get(other.express, path)).result
      }
      await expect.poll(countServers, patiently).toBe(2)
    }, 180_000)

    it('a closed Socket.IO namespace fetches and emits, but no longer counts as a server', async () => {
      let attempts = 0
      async function close() {
        const namespace = `closed-${attempts++}`
        const call = async ({ express }, route) =>
          (await get(express, `${route}?namespace=${namespace}`)).result
        await call(one, 'servers')
        const { socket, heard } = member(one.express, 'a', namespace)
        await once(socket, 'connect')
        const found = await call(other, 'close')
        if (heard.length === 0) await once(socket, 'said')
        return { found, servers: await call(one, 'servers') }
      }
      await expect.poll(close, patiently).toEqual({ found: [1, 1, 1], servers: 1 })
    }, 180_000)

    it('Socket.IO shares rooms, in order, with binary values and acknowledgements', {
      timeout: 180_000,
    }, async () => {
      const [ann, bob, eve] = [
        member(one.express, 'a'),
        member(other.express, 'a'),
        member(other.express, 'b'),
      ]
      await expect.poll(() => ann.socket.emitWithAck('count'), patiently).toBe(3)
      const values = [
        ...Array(200).keys(),
        { file: Buffer.of(0, 255) },
        '\u0001AA\0\ud800',
        'x'.repeat(600_000),
      ]
      for (const value of values) ann.socket.emit('say', 'a', value)
      ann.socket.emit('leave', 'a')
      for (const { heard } of [ann, bob]) {
        await expect.poll(() => heard.at(-1), patiently).toBe('bye')
        expect(heard).toEqual([...values, 'bye'])
      }
      await expect
        .poll(() => ann.socket.emitWithAck('poll', 'b'), patiently)
        .toEqual([other.express])
      expect(eve.heard).toEqual([])
    })
  })
}

/** A namespace whose messages from other servers the test supplies. */
function scriptedNamespace(catchUp = async () => {}) {
  const sent = []
  const channel = {
    subscribe: () => () => {},
    discovery: () => () => {},
    catchUp,
    publish: (message) => sent.push(message),
  }
  const node = { ...holdfast({ namespace: 'shop' }), part: () => channel }
  const { sockets } = new Server({ adapter: socketIoAdapter(node, 'chat') })
  onTestFinished(() => sockets.adapter.close())
  const receive = (uid, type, data) => sockets.adapter.onMessage({ nsp: '/', uid, type, data })
  return { sockets, sent, receive }
}

it('fetchSockets includes a server whose greeting was on the way', async () => {
  const { sockets, sent, receive } = scriptedNamespace(async () => {
    await new Promise(setImmediate)
    receive('new', MessageType.INITIAL_HEARTBEAT)
  })
  const fetching = sockets.fetchSockets()
  const isFetch = ({ type }) => type === MessageType.FETCH_SOCKETS
  await expect.poll(() => sent.some(isFetch)).toBe(true)
  const { requestId } = sent.findLast(isFetch).data
  receive('new', MessageType.FETCH_SOCKETS_RESPONSE, { requestId, sockets: [{ id: 'bob' }] })
  expect((await fetching).map(({ id }) => id)).toEqual(['bob'])
})

it('a broadcast collects its acknowledgements while servers start and stop', async () => {
  const { sockets, sent, receive } = scriptedNamespace()
  for (const uid of ['slow', 'stopping']) receive(uid, MessageType.HEARTBEAT)
  const votes = sockets.timeout(60_000).emitWithAck('vote')
  const { requestId } = sent.at(-1).data
  await new Promise(setImmediate)
  for (const uid of ['new', 'newer'])
    receive(uid, MessageType.BROADCAST_CLIENT_COUNT, { requestId, clientCount: 0 })
  receive('stopping', MessageType.ADAPTER_CLOSE)
  const seen = votes.then((all) => [...all])
  await new Promise(setImmediate)
  receive('slow', MessageType.BROADCAST_CLIENT_COUNT, { requestId, clientCount: 1 })
  receive('slow', MessageType.BROADCAST_ACK, { requestId, packet: 'yes' })
  expect(await seen).toEqual(['yes'])
})
