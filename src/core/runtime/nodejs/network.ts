/**
 * TCP and UDP through `node:net` and `node:dgram`. TLS is loaded when it is first used.
 */

import { createSocket } from 'node:dgram'
import { createServer, connect as dial, isIPv6, type Server, type Socket } from 'node:net'
import { errorMessage } from '../../errors/describe-error.ts'
import {
  CancelledError,
  ClosedError,
  ConfigurationError,
  InvalidArgumentError,
  UnavailableError,
} from '../../errors/errors.ts'
import type {
  ByteStream,
  Datagram,
  DatagramSocket,
  Listener,
  Network,
  StreamOptions,
} from '../network.ts'
import { unfinishedHandshakeError } from '../tls/refusals.ts'
import { formatAddress, parseAddress } from './network-address.ts'
import { byteStream } from './network-stream.ts'

const datagramBytesMax = 65_507

/** It has no `resolve`, which `runtime/dns` builds on top of it. */
export interface NodeNetwork
  extends Required<Omit<Network, 'resolve' | 'httpUpstream' | 'httpClient' | 'watchRedirects'>> {
  /** Closes every listener, stream and socket that is still open. */
  close(): Promise<void>
}

interface Connection extends Pick<ByteStream, 'peerNames' | 'peerValidUntilMs'> {
  readonly socket: Socket
}

export function nodeNetwork(): NodeNetwork {
  const sockets = new Set<Socket>()
  const closers = new Set<() => Promise<void>>()
  let closed = false
  let sendRequest: Network['request'] | undefined

  function requireOpen(): void {
    if (closed) throw new ClosedError('the runtime is closed')
  }

  function stream({ socket, ...peer }: Connection): ByteStream {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
    return byteStream(socket, peer)
  }

  function track<Resource extends { close(): Promise<void> }>(resource: Resource): Resource {
    const close = resource.close
    const closeOnce = (): Promise<void> => {
      closers.delete(closeOnce)
      return close()
    }
    closers.add(closeOnce)
    return { ...resource, close: closeOnce }
  }

  return {
    async listen(address, accept, { tls, refused } = {}) {
      requireOpen()
      if (tls === undefined)
        return track(await listen(address, (socket) => accept(stream({ socket }))))
      const { tlsAcceptor } = await import('./tls/acceptor.ts')
      const acceptor = await tlsAcceptor(tls, (secured) => accept(stream(secured)), refused)
      requireOpen()
      const listener = await listen(address, acceptor.accept)
      return track({
        address: listener.address,
        close() {
          acceptor.close()
          return listener.close()
        },
      })
    },
    async connect(address, options) {
      requireOpen()
      const connected = await connect(address, options)
      if (options.background) connected.socket.unref()
      if (closed) connected.socket.destroy()
      requireOpen()
      return stream(connected)
    },
    async bind(address, receive) {
      requireOpen()
      return track(await bind(address, receive))
    },
    async request(request) {
      requireOpen()
      if (sendRequest === undefined) {
        const { httpClient } = await import('./http/http-request.ts')
        requireOpen()
        sendRequest ??= httpClient((socket) => {
          sockets.add(socket)
          socket.once('close', () => sockets.delete(socket))
        })
      }
      return sendRequest(request)
    },
    async serveHttp(options) {
      const { httpServer } = await import('./http/http-server.ts')
      requireOpen()
      return track(await httpServer(options))
    },
    async close() {
      closed = true
      for (const socket of sockets) socket.destroy()
      await Promise.all([...closers].map((close) => close()))
    },
  }
}

async function listen(address: string, accept: (socket: Socket) => void): Promise<Listener> {
  const { host, port } = parseAddress(address)
  const server: Server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, accept)
  await new Promise<void>((resolve, reject) => {
    server.once('error', (cause) => reject(listenError(address, cause)))
    server.listen(port, host, resolve)
  })
  // An error while accepting (no file descriptors left) costs that connection, not the process.
  server.on('error', () => {})
  const local = server.address()
  let closing: Promise<void> | undefined
  return {
    address:
      typeof local === 'object' && local ? formatAddress(local.address, local.port) : address,
    close() {
      // `close` of the server also waits for accepted streams, which live on: do not wait for it.
      closing ??= new Promise((resolve) => {
        server.close()
        setImmediate(resolve)
      })
      return closing
    },
  }
}

function connect(address: string, options: StreamOptions): Promise<Connection> {
  const { host, port } = parseAddress(address)
  const { timeoutMs, signal, tls, serverName = host } = options
  if (!(timeoutMs >= 1 && timeoutMs <= 600_000)) {
    throw new InvalidArgumentError(`timeoutMs is ${timeoutMs}; expected 1 to 600000`)
  }
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(cancelledError(address, signal))
    const socket = dial({ host, port, allowHalfOpen: true })
    const settle = (): void => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', abort)
      socket.off('error', fail)
    }
    const abandon = (error: Error): void => {
      settle()
      socket.on('error', () => {})
      socket.destroy()
      reject(error)
    }
    const fail = (cause: Error): void =>
      abandon(
        new UnavailableError(`no connection to ${address}: ${errorMessage(cause)}`, { cause }),
      )
    const abort = (): void => abandon(cancelledError(address, signal))
    const timer = setTimeout(
      () =>
        abandon(
          socket.connecting
            ? new UnavailableError(`no answer from ${address} in ${timeoutMs} ms`)
            : unfinishedHandshakeError(address, `the handshake did not finish in ${timeoutMs} ms`),
        ),
      timeoutMs,
    )
    signal?.addEventListener('abort', abort, { once: true })
    socket.once('error', fail)
    const succeed = (connected: Connection): void => {
      settle()
      resolve(connected)
    }
    socket.once('connect', () => {
      socket.pause()
      if (tls === undefined) return succeed({ socket })
      import('./tls/handshake.ts')
        .then(({ clientHandshake }) => clientHandshake(socket, address, tls, serverName))
        .then(succeed, abandon)
    })
  })
}

async function bind(
  address: string,
  receive: (datagram: Datagram) => void,
): Promise<DatagramSocket> {
  const { host, port } = parseAddress(address)
  const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4')
  await new Promise<void>((resolve, reject) => {
    socket.once('error', (cause) => reject(listenError(address, cause)))
    socket.bind(port, host, resolve)
  })
  socket.removeAllListeners('error')
  socket.on('error', () => {}) // datagrams may be lost anyway
  socket.on('message', (bytes, { address: source, port: from }) => {
    receive({ bytes: new Uint8Array(bytes), source: formatAddress(source, from) })
  })
  const local = socket.address()
  let closing: Promise<void> | undefined
  return {
    address: formatAddress(local.address, local.port),
    send(target, bytes) {
      const to = parseAddress(target)
      if (bytes.byteLength > datagramBytesMax) {
        throw new InvalidArgumentError(
          `a datagram of ${bytes.byteLength} bytes; expected at most ${datagramBytesMax}`,
        )
      }
      // An attacker can forge source port 0, and Node throws on a reply to it.
      if (!closing && to.port !== 0) socket.send(bytes, to.port, to.host, () => {})
    },
    close() {
      closing ??= new Promise((resolve) => socket.close(() => resolve()))
      return closing
    },
  }
}

function listenError(address: string, cause: Error): ConfigurationError {
  return new ConfigurationError(`cannot listen on ${address}: ${errorMessage(cause)}`, { cause })
}

function cancelledError(address: string, signal: AbortSignal | undefined): CancelledError {
  return new CancelledError(`the connection to ${address} was cancelled`, { cause: signal?.reason })
}
