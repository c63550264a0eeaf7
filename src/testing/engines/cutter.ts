/**
 * An in-process TCP proxy that injects faults: it cuts, delays and half-opens the connections between a client and a real
 * server. It needs no privileges and no change to the server.
 *
 * Clients that discover addresses from their server (Redis Cluster, Sentinel, Kafka) bypass it.
 */
import { connect, createServer, type Server, type Socket } from 'node:net'
import { freePort } from './ports.ts'

export type Direction = 'requests' | 'replies' | 'both'

export interface Cutter extends AsyncDisposable {
  /** The server's URL with the port of the proxy. */
  readonly url: string
  readonly host: string
  readonly port: number
  /** The number of open connections. */
  readonly connections: number
  /** Resets all connections and refuses new ones, until `heal()`. */
  cut(): void
  /** Resets the open connections, but accepts new ones. */
  reset(): void
  /**
   * Keeps connections open but buffers their data until `heal()`, as a network partition does. To lose the response to a
   * request that took effect, call `hold('replies')` and then `reset()`.
   */
  hold(direction?: Direction): void
  /** Adds this latency in each direction. 0 removes it. */
  delay(oneWayMs: number): void
  /** Ends `cut` and `hold`, and removes the delay for new data. */
  heal(): void
  /**
   * Forwards to another server from now on, as a virtual IP does after a failover. Open connections are reset, unless
   * `keepsConnections` leaves them on the old server, as a DNS change does.
   */
  moveTo(serverUrl: string, options?: { readonly keepsConnections?: boolean }): void
  /** Stops the proxy. */
  close(): Promise<void>
}

interface ProxyState {
  isCut: boolean
  held: Direction | undefined
  delayMs: number
}

/** Starts a TCP proxy in front of a server that can cut, delay or half-open its connections. */
export async function cutter(serverUrl: string): Promise<Cutter> {
  let target = new URL(serverUrl)
  const port = await freePort()
  const state: ProxyState = { isCut: false, held: undefined, delayMs: 0 }
  const pairs = new Set<SocketPair>()

  const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
    if (state.isCut) {
      client.on('error', () => {})
      client.resetAndDestroy()
      return
    }
    const pair = joinSockets(client, target, state, () => pairs.delete(pair))
    pairs.add(pair)
  })
  await listen(server, port)

  const reset = () => {
    for (const pair of pairs) pair.reset()
  }
  const close = async () => {
    reset()
    await new Promise((closed) => server.close(closed))
  }
  const url = new URL(serverUrl)
  url.hostname = '127.0.0.1'
  url.port = String(port)
  return {
    url: url.href,
    host: '127.0.0.1',
    port,
    get connections() {
      return pairs.size
    },
    cut() {
      state.isCut = true
      reset()
    },
    reset,
    hold(direction = 'both') {
      state.held = direction
    },
    delay(oneWayMs) {
      state.delayMs = oneWayMs
    },
    heal() {
      Object.assign(state, { isCut: false, held: undefined, delayMs: 0 })
      for (const pair of pairs) pair.flow()
    },
    moveTo(url, options) {
      target = new URL(url)
      if (!options?.keepsConnections) reset()
    },
    close,
    [Symbol.asyncDispose]: close,
  }
}

const listen = (server: Server, port: number) =>
  new Promise<void>((resolve, reject) => {
    server.once('error', reject)
    server.listen(port, '127.0.0.1', resolve)
  })

interface SocketPair {
  reset(): void
  /** Delivers what was held and is due. */
  flow(): void
}

function joinSockets(
  client: Socket,
  target: URL,
  state: ProxyState,
  onEnd: () => void,
): SocketPair {
  const server = connect({
    host: target.hostname,
    port: Number(target.port),
    allowHalfOpen: true,
    noDelay: true,
  })
  const pipes = [
    createPipe(client, server, state, 'requests'),
    createPipe(server, client, state, 'replies'),
  ]
  const reset = () => {
    for (const pipe of pipes) pipe.stop()
    client.resetAndDestroy()
    server.resetAndDestroy()
    onEnd()
  }
  for (const [socket, other] of [
    [client, server],
    [server, client],
  ] as const) {
    socket.on('error', reset)
    socket.on('close', () => other.destroyed && onEnd())
  }
  return {
    reset,
    flow() {
      for (const pipe of pipes) pipe.flow()
    },
  }
}

/** Forwards one direction of a connection in order, applying the current delay and hold. */
function createPipe(source: Socket, sink: Socket, state: ProxyState, direction: Direction) {
  const inFlight: { readonly bytes: Buffer | 'end'; readonly dueMs: number }[] = []
  let timer: NodeJS.Timeout | undefined
  const flow = () => {
    clearTimeout(timer)
    while (state.held !== direction && state.held !== 'both') {
      const next = inFlight[0]
      if (next === undefined) return
      const waitMs = next.dueMs - performance.now()
      if (waitMs > 0) {
        timer = setTimeout(flow, waitMs)
        return
      }
      inFlight.shift()
      if (next.bytes === 'end') sink.end()
      else if (!sink.write(next.bytes)) source.pause()
    }
  }
  const enqueue = (bytes: Buffer | 'end') => {
    inFlight.push({ bytes, dueMs: performance.now() + state.delayMs })
    flow()
  }
  source.on('data', enqueue)
  source.on('end', () => enqueue('end'))
  sink.on('drain', () => source.resume())
  return { flow, stop: () => clearTimeout(timer) }
}
