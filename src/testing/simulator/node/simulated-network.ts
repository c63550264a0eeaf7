/**
 * `node:net`, `node:http` and `node:dgram` on the simulated network, for patched programs. A machine's name is its host name.
 * TLS and pipes are not supported.
 */
import dgram from 'node:dgram'
import type { EventEmitter } from 'node:events'
import http from 'node:http'
import net from 'node:net'
import type { ByteStream } from '../../../core/runtime/network.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { RuntimeBypassedError } from '../runtime-bypassed-error.ts'
import { SimulatedUdpSocket } from './simulated-datagrams.ts'
import type { Callable } from './simulated-globals.ts'
import { SimulatedSocket } from './simulated-socket.ts'

const servers = new WeakMap<Runtime, Set<Promise<unknown>>>()

/** Keeps the process alive until the server or socket is closed. */
function holdUntilClosed(runtime: Runtime, handle: EventEmitter): void {
  const open = servers.get(runtime) ?? new Set()
  servers.set(runtime, open)
  const closed: Promise<unknown> = new Promise((resolve) => handle.once('close', resolve)).then(
    () => open.delete(closed),
  )
  open.add(closed)
}

/** The servers and datagram sockets of a process that are open; each resolves when it is closed. */
export const openServers = (runtime: Runtime): readonly Promise<unknown>[] => [
  ...(servers.get(runtime) ?? []),
]

/** `server.listen(port, …, callback)` or `server.listen({ port }, callback)`. */
function listen(runtime: Runtime, server: net.Server, parameters: readonly unknown[]): net.Server {
  holdUntilClosed(runtime, server)
  const [first] = parameters
  const isOptions = typeof first === 'object' && first !== null
  const port = Number((isOptions ? (first as { readonly port?: unknown }).port : first) ?? 0)
  const listening = parameters.find((parameter) => typeof parameter === 'function')
  if (listening !== undefined) server.once('listening', listening as () => void)
  if (server instanceof http.Server) {
    // Node would write the real time into each response.
    server.prependListener('request', (_request, response: http.ServerResponse) => {
      response.sendDate = false
      response.setHeader('Date', new Date(runtime.clock.wallMs()).toUTCString())
    })
  }
  const accept = (stream: ByteStream): void => {
    const { allowHalfOpen } = server as unknown as { readonly allowHalfOpen: boolean }
    const socket = new SimulatedSocket(runtime, allowHalfOpen)
    socket.attach(stream)
    server.emit('connection', socket)
  }
  const onError = (error: unknown): void => void server.emit('error', error)
  runtime.network.listen(`${runtime.identity.machine}:${port}`, accept).then((listener) => {
    const at = Number(listener.address.slice(listener.address.lastIndexOf(':') + 1))
    server.address = () => ({ address: runtime.identity.machine, family: 'IPv4', port: at })
    server.close = (callback) => {
      const closed = (): void => {
        server.emit('close')
        callback?.()
      }
      listener.close().then(closed)
      return server
    }
    server.emit('listening')
  }, onError)
  return server
}

const agents = new WeakMap<Runtime, http.Agent>()

/** Each process has its own agent, so that its keep-alive connections die with it. */
function getAgent(runtime: Runtime): http.Agent {
  let agent = agents.get(runtime)
  if (agent === undefined) {
    agent = new http.Agent({ keepAlive: true })
    agents.set(runtime, agent)
  }
  return agent
}

/** Patches the network modules. `current` returns the runtime of the running process if it is patched. */
export function patchNetwork(current: () => Runtime | undefined): void {
  function route(
    owner: object,
    name: string,
    fake: (runtime: Runtime, self: unknown, parameters: unknown[], real: Callable) => unknown,
  ): void {
    const real = Reflect.get(owner, name) as Callable
    Reflect.set(owner, name, function (this: unknown, ...parameters: unknown[]): unknown {
      const runtime = current()
      return runtime === undefined
        ? Reflect.apply(real, this, parameters)
        : fake(runtime, this, parameters, real)
    })
  }
  for (const [owner, name] of [
    [net, 'connect'],
    [net, 'createConnection'],
    [http.Agent.prototype, 'createConnection'],
  ] as const) {
    route(owner, name, (runtime, _self, parameters) =>
      new SimulatedSocket(runtime).connect(...parameters),
    )
  }
  route(net.Server.prototype, 'listen', (runtime, self, parameters) =>
    listen(runtime, self as net.Server, parameters),
  )
  route(dgram, 'createSocket', (runtime, _self, parameters) => {
    const onMessage = parameters.find((parameter) => typeof parameter === 'function')
    const socket = new SimulatedUdpSocket(runtime, onMessage as (() => void) | undefined)
    holdUntilClosed(runtime, socket)
    return socket
  })
  const Socket: typeof net.Socket = new Proxy(net.Socket, {
    construct(real, parameters, target): object {
      const runtime = current()
      return runtime !== undefined && target === Socket
        ? new SimulatedSocket(runtime)
        : Reflect.construct(real, parameters, target)
    },
  })
  Object.assign(net, { Socket, Stream: Socket })
  // Catches code that captured a socket class before it was patched, or that extends one.
  for (const owner of [net.Socket.prototype, dgram.Socket.prototype]) {
    for (const name of ['connect', 'bind', 'send']) {
      if (name in owner) route(owner, name, () => throwBypassed(name))
    }
  }
  for (const name of ['request', 'get']) {
    route(http, name, (runtime, self, [target, ...rest], real) => {
      const isUrl = typeof target === 'string' || target instanceof URL
      const urlArgs = isUrl ? [target] : []
      const [options, callback] = isUrl ? rest : [target, ...rest]
      const hasOptions = typeof options === 'object' && options !== null
      const agent = { agent: getAgent(runtime), ...(hasOptions ? options : {}) }
      const onResponse = typeof options === 'function' ? options : callback
      return Reflect.apply(real, self, [...urlArgs, agent, onResponse])
    })
  }
}

function throwBypassed(name: string): never {
  throw new RuntimeBypassedError(
    `${name}() of a real socket was called in a simulated world: call patched() before its library is loaded`,
  )
}
