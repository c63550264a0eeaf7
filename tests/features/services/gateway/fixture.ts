/** A fixture: a gateway on a real port, real servers behind it, and clients that send what they are told. */

import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type RequestOptions,
  request,
  type Server,
  type ServerResponse,
} from 'node:http'
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { onTestFinished, vi } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  discovery,
  type Gateway,
  type GatewayOptions,
  gateway,
  type Route,
  roundRobin,
} from '../../../../src/api/services.ts'
import type { Observer } from '../../../../src/core/observability/observer.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { subscribers } from '../../../../src/core/runtime/notifier.ts'
import { endpointAt } from '../../../../src/features/services/endpoint.ts'
import { holdfast } from '../../../../src/node/index.ts'

export const until = (holds: () => unknown): Promise<unknown> =>
  vi.waitUntil(holds, { timeout: 100_000, interval: 5 })

/** A privileged port that no test can have. */
export const dead = '127.0.0.1:1'

export async function backend(handler: RequestListener | Server): Promise<string> {
  const server = typeof handler === 'function' ? createServer(handler) : handler
  server.keepAliveTimeout = 0
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** A server that leaves each response to the test. */
export async function holding() {
  const held: ServerResponse[] = []
  const server = createServer((_, response) => void held.push(response))
  const next = () => until(() => held.shift()) as Promise<ServerResponse>
  return { server, address: await backend(server), next }
}

/** Answers with what it has got. */
export const echo: RequestListener = (incoming, response) => {
  const { method, url, headers } = incoming
  text(incoming).then(
    (body) => response.end(JSON.stringify({ method, url, headers, body })),
    () => {},
  )
}

export interface Front {
  readonly node: HoldfastNode
  readonly gateway: Gateway
  readonly url: string
  readonly folder: string
  readonly events: readonly string[]
  /** The fields of each `gatewayUpstreamFailed`. */
  readonly failures: readonly unknown[]
  snapshot(): unknown
  inFlight(): number
  list(addresses: readonly string[]): void
}

export async function front(
  addresses: readonly string[],
  route: Partial<Route> = {},
  options: Partial<GatewayOptions> | ((node: HoldfastNode) => Partial<GatewayOptions>) = {},
  observers: readonly Partial<Observer>[] = [],
): Promise<Front> {
  const events: string[] = []
  const failures: unknown[] = []
  const event: Observer['event'] = (name, fields) => {
    events.push(name)
    if (name === 'gatewayUpstreamFailed') failures.push(fields)
  }
  const views = new Map<string, () => unknown>()
  const snapshot = (section: string, read: () => unknown) => {
    views.set(section, read)
    return () => {}
  }
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-gateway-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const node = holdfast({
    otherwise: sqlite(join(folder, 'gateway.db')),
    namespace: 'gateway',
    observe: [{ snapshot, event }, ...observers],
  })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const changes = subscribers()
  let listed = addresses.map(endpointAt)
  const followed = {
    endpoints: () => listed,
    subscribe: changes.add,
    async ready() {},
    async close() {},
  }
  discovery(node, 'web', { from: { from: 'a list', follow: () => followed } })
  const routes = [{ path: '/*', to: 'web', balancer: roundRobin(), timeoutMs: 600_000, ...route }]
  const made = gateway(node, 'front', {
    listen: '127.0.0.1:0',
    routes,
    ...(typeof options === 'function' ? options(node) : options),
  })
  await node.start()
  return {
    node,
    events,
    failures,
    folder,
    gateway: made,
    url: `http://${made.address}`,
    snapshot: () => views.get('gateway/front')?.(),
    inFlight: () => Object(views.get('gateway/front')?.()).inFlight,
    list(next) {
      listed = next.map(endpointAt)
      changes.notify()
    },
  }
}

export interface Reply {
  readonly status: number | undefined
  readonly headers: IncomingMessage['headers']
  readonly body: string
}

/** A POST if it has a body. */
export async function sendRequest(
  url: string,
  body?: string | Uint8Array,
  options: RequestOptions = {},
): Promise<Reply> {
  const outgoing = request(url, { method: body === undefined ? 'GET' : 'POST', ...options })
  const [response] = await once(outgoing.on('error', () => {}).end(body), 'response')
  return { status: response.statusCode, headers: response.headers, body: await text(response) }
}

export function socketTo(url: string): Socket {
  return connect(Number(new URL(url).port), '127.0.0.1').on('error', () => {})
}

/** All that comes back until the connection closes. */
export function received(socket: Socket): Promise<string> {
  const chunks: Buffer[] = []
  socket.on('data', (chunk) => chunks.push(chunk))
  return new Promise((resolve) => socket.on('close', () => resolve(chunks.join(''))))
}

export function raw(url: string, bytes: string): Promise<string> {
  const socket = socketTo(url)
  socket.write(bytes, 'latin1')
  return received(socket)
}

export function http2To(url: string, options: object = {}): ClientHttp2Session {
  const session = connectHttp2(url, options).on('error', () => {})
  onTestFinished(() => session.destroy())
  return session
}

/** The same on every run: each is one of the originals with up to three pieces replaced. */
export async function mutations(originals: readonly string[], numRuns: number): Promise<Buffer[]> {
  const byte = fc.nat(255).map((code) => String.fromCharCode(code))
  const piece = fc.oneof(
    byte,
    fc.constantFrom('', '\r', '\n', '\r\n', ' ', '\t', ':', ',', '0', '\0'),
  )
  const edits = fc.array(fc.tuple(fc.nat(), fc.nat(2), piece), { minLength: 1, maxLength: 3 })
  const drawn = await fc.sample(fc.tuple(fc.constantFrom(...originals), edits), {
    seed: 32,
    numRuns,
    plugins: [fc.unbiased()],
  })
  return drawn.map(([original, changes]) => {
    const characters = [...original]
    for (const [at, removed, added] of changes)
      characters.splice(at % original.length, removed, added)
    return Buffer.from(characters.join(''), 'latin1')
  })
}
