/**
 * The simulated network. Host names are machine names. `listen` and `bind` claim local ports, and `connect` reaches a listener
 * if neither direction of the link is cut. `localhost` and `0.0.0.0` both mean the local machine: loopback-only listeners are
 * not modelled.
 */
import {
  CancelledError,
  ConfigurationError,
  InvalidArgumentError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type {
  ByteStream,
  ConnectOptions,
  Datagram,
  ListenOptions,
  NameAnswer,
  Network,
  RecordsByType,
  StreamOptions,
} from '../../../core/runtime/network.ts'
import { type HttpReceiver, httpClient } from '../http/http-client.ts'
import { type Incarnation, never } from '../machines/incarnation.ts'
import { createDraws, type Draws, hashBytes } from '../seeded-random.ts'
import type { SimulationContext } from '../simulation-context.ts'
import {
  type Credentials,
  type HandshakeResult,
  handshake,
  loadCredentials,
  type Peer,
} from '../tls/handshake.ts'
import { randomStream } from './network-conditions.ts'
import { createStreams, type Streams } from './stream.ts'
import { streamEnd } from './stream-end.ts'

export interface SimulatedNetwork {
  network(owner: Incarnation, host: string, wallMs: () => number): Network
  readonly streams: Streams
  /** DNS responses by `<type> <name>`. `undefined` makes the lookup time out. */
  readonly names: Map<string, NameAnswer<unknown> | undefined>
  /** HTTP receivers by `address:port`. */
  readonly receivers: Map<string, HttpReceiver>
}

interface ListenerEntry extends ListenOptions {
  readonly wallMs: () => number
  readonly owner: Incarnation
  readonly accept: (stream: ByteStream) => void
}
interface BoundSocket {
  readonly owner: Incarnation
  readonly receive: (datagram: Datagram) => void
}

/** The route from a socket to an address, cached because datagrams are frequent. */
interface Route {
  readonly owner: Incarnation
  readonly from: string
  /** The source and destination machines. */
  readonly source: string
  readonly host: string
  /** `host:port` */
  readonly target: string
  /** For the trace. */
  readonly kind: string
  readonly draws: Draws
}

const datagramBytesMax = 65_507
/** The limit of cached routes per socket. */
const routesMax = 10_000
const localNames: ReadonlySet<string> = new Set(['', '0.0.0.0', '127.0.0.1', 'localhost', '::1'])

export function createNetwork(
  core: SimulationContext,
  isUp: (host: string) => boolean,
): SimulatedNetwork {
  const { scheduler, conditions, environment, recorder } = core
  const tcp = createStreams(core, isUp)
  const listeners = new Map<string, ListenerEntry>()
  const sockets = new Map<string, BoundSocket>()
  const names: SimulatedNetwork['names'] = new Map()
  const receivers: SimulatedNetwork['receivers'] = new Map()
  let freePort = 40_000

  function claim(taken: ReadonlyMap<string, unknown>, host: string, address: string): string {
    const parsed = parseAddress(address)
    if (parsed.host !== host && !localNames.has(parsed.host)) {
      throw new ConfigurationError(`${address} is not an address of machine ${host}`)
    }
    const claimed = `${host}:${parsed.port === 0 ? freePort++ : parsed.port}`
    if (taken.has(claimed)) throw new ConfigurationError(`${claimed} is taken`)
    return claimed
  }

  /**
   * Models TCP's handshake as events: the request travels to the host, the reply returns to the client, and the server accepts
   * one trip later. A request over a cut link gets no reply, so the client times out. With TLS the client is connected only
   * after the server has accepted. The first of reply, timeout and abort settles the promise, and a later reply closes its stream.
   * @param word seeds the random draws of this connection. @param presented the client's credentials, if it uses TLS.
   */
  function connect(
    owner: Incarnation,
    source: string,
    address: string,
    options: StreamOptions,
    word: number,
    presented: Credentials | undefined,
  ): Promise<ByteStream> {
    const parsed = parseAddress(address)
    const host = localNames.has(parsed.host) ? source : parsed.host
    const target = `${host}:${parsed.port}`
    const { signal, timeoutMs, serverName = parsed.host } = options
    const draws = createDraws(word)
    return new Promise((resolve, reject) => {
      let isSettled = false
      const settle = (finish: () => void): void => {
        if (isSettled) return
        isSettled = true
        scheduler.cancel(timer)
        signal?.removeEventListener('abort', onAbort)
        finish()
      }
      const timer = scheduler.after(owner, timeoutMs * 1_000, 'connect timeout', () =>
        settle(() => reject(new UnavailableError(`${target} did not answer in ${timeoutMs} ms`))),
      )
      const onAbort = (): void =>
        settle(() => reject(new CancelledError('connect was aborted', { cause: signal?.reason })))
      if (signal?.aborted) return onAbort()
      signal?.addEventListener('abort', onAbort, { once: true })

      const travelUs = conditions.latencyUs(source, host, draws)
      const info = { kind: 'connect', source: owner.name, target: host, sizeBytes: 0 } as const
      const record = recorder?.message(info)
      scheduler.after(environment, travelUs, 'connect', () => {
        const isCut = conditions.isBlocked(source, host) || conditions.isBlocked(host, source)
        if (isCut || !isUp(host)) {
          if (record !== undefined) record.dropped = isUp(host) ? 'cut' : 'no listener'
          return
        }
        if (!owner.alive) return // its kernel resets the handshake, so the server never accepts
        const backUs = conditions.latencyUs(host, source, draws)
        const listener = listeners.get(target)
        if (listener === undefined) {
          if (record !== undefined) record.dropped = 'no listener'
          const refused = (): void => reject(new UnavailableError(`${target} refused to connect`))
          scheduler.after(owner, backUs, 'refused', () => settle(refused))
          return
        }
        recorder?.arrived(record, listener.owner.name)
        const near = streamEnd(owner, source, target, draws)
        const from = `${source}:${freePort++}`
        const far = streamEnd(listener.owner, host, from, createDraws(draws.word()))
        tcp.join(near, far)
        const connected = (result?: HandshakeResult['client']): void => {
          scheduler.after(owner, backUs, 'connected', () => {
            const stream = tcp.stream(near)
            if (isSettled || result instanceof Error) stream.destroy()
            if (result instanceof Error) settle(() => reject(result))
            else settle(() => resolve(withNames(stream, result)))
          })
        }
        if (presented === undefined) connected()
        scheduler.after(listener.owner, 2 * backUs, 'accepted', () => {
          const stream = tcp.stream(far)
          if (presented === undefined && listener.tls === undefined) return listener.accept(stream)
          void negotiateTls(listener, target, { address: from, presented }, serverName).then(
            ({ client, server }) => {
              if (!listener.owner.alive) return
              if (presented !== undefined) connected(client)
              if (!(server instanceof Error)) return listener.accept(withNames(stream, server))
              stream.destroy()
              listener.refused?.(from, server)
            },
          )
        })
      })
    })
  }

  /** Sends a datagram. Loss and duplication are drawn now, but a cut link or a closed socket counts when it arrives. */
  function send(route: Route, bytes: Uint8Array): void {
    const { owner, from, source, host, target, kind } = route
    const draws = createDraws(route.draws.word())
    const copies = draws.happens(conditions.datagramCopies) ? 2 : 1
    const copy = bytes.slice()
    for (let sent = 0; sent < copies; sent++) {
      const lost = draws.happens(conditions.datagramLoss)
      let travelUs = conditions.latencyUs(source, host, draws)
      if (conditions.datagramDisorder > 0 && draws.happens(conditions.datagramDisorder)) {
        travelUs += draws.below(500_000)
      }
      const sizeBytes = bytes.length
      const info = { kind: 'datagram', source: owner.name, target: host, sizeBytes } as const
      const record = recorder?.message(info)
      if (lost) {
        if (record !== undefined) record.dropped = 'lost'
        continue
      }
      const arrive = (): void => {
        const bound = sockets.get(target)
        if (bound === undefined || conditions.isBlocked(source, host) || !isUp(host)) {
          if (record !== undefined) record.dropped = bound === undefined ? 'no listener' : 'cut'
          return
        }
        recorder?.arrived(record, bound.owner.name)
        scheduler.after(bound.owner, 1, 'received', () =>
          bound.receive({ bytes: copies === 1 ? copy : copy.slice(), source: from }),
        )
      }
      scheduler.after(environment, travelUs, kind, arrive, hashBytes(copy))
    }
  }

  /** The network as one process sees it. Each target has its own random stream, so traffic to one does not disturb another. */
  function network(owner: Incarnation, host: string, wallMs: () => number): Network {
    const links = new Map<string, Draws>()
    const link = (target: string): Draws => {
      let draws = links.get(target)
      if (draws === undefined) {
        draws = randomStream(owner.key, target)
        links.set(target, draws)
      }
      return draws
    }
    const routeTo = (address: string, from: string): Route => {
      const { host: named, port } = parseAddress(address)
      const to = localNames.has(named) ? host : named
      const target = `${to}:${port}`
      const kind = `datagram ${host}>${to}`
      return { owner, from, source: host, host: to, target, kind, draws: link(target) }
    }
    return {
      async listen(address, accept, options = {}) {
        if (options.tls !== undefined) await loadCredentials(options.tls, wallMs)
        if (!owner.alive) return never()
        const claimed = claim(listeners, host, address)
        return register(listeners, owner, claimed, { ...options, owner, accept, wallMs })
      },
      async connect(address, options) {
        const presented = options.tls && (await loadCredentials(options.tls, wallMs))
        if (!owner.alive) return never()
        const word = link(`stream to ${address}`).word()
        return connect(owner, host, address, options, word, presented)
      },
      resolve: createResolver(scheduler, names, owner),
      request: httpClient(scheduler, receivers, owner),
      async bind(address, receive) {
        if (!owner.alive) return never()
        const claimed = claim(sockets, host, address)
        let open = true
        const binding = register(sockets, owner, claimed, { owner, receive })
        const routes = new Map<string, Route>()
        return {
          address: claimed,
          send(target, bytes) {
            if (bytes.length > datagramBytesMax) {
              throw new InvalidArgumentError(
                `datagram is ${bytes.length} bytes; expected at most ${datagramBytesMax}`,
              )
            }
            let route = routes.get(target)
            if (route === undefined) {
              route = routeTo(target, claimed)
              if (routes.size < routesMax) routes.set(target, route)
            }
            if (open && owner.alive) send(route, bytes)
          },
          close() {
            open = false
            return binding.close()
          },
        }
      },
    }
  }

  return { network, streams: tcp, names, receivers }
}

/** Keeps `entry` under `address` until closed or the owner dies. */
function register<Entry>(
  entries: Map<string, Entry>,
  owner: Incarnation,
  address: string,
  entry: Entry,
): { readonly address: string; close(): Promise<void> } {
  entries.set(address, entry)
  const free = (): void => {
    if (entries.get(address) === entry) entries.delete(address)
  }
  owner.endings.add(free)
  return {
    address,
    async close() {
      owner.endings.delete(free)
      free()
    },
  }
}

function withNames(stream: ByteStream, peerNames: readonly string[] | undefined): ByteStream {
  return peerNames === undefined ? stream : { ...stream, peerNames }
}

/** A listener that cannot load its certificates hangs up. */
async function negotiateTls(
  { tls, wallMs }: ListenerEntry,
  address: string,
  client: Peer,
  serverName: string,
): Promise<HandshakeResult> {
  try {
    return handshake(
      client,
      { address, presented: tls && (await loadCredentials(tls, wallMs)) },
      serverName,
    )
  } catch (error) {
    return {
      ...handshake(client, { address, presented: undefined }, serverName),
      server: error as Error,
    }
  }
}

/** A lookup takes one millisecond. An unregistered name has no records. */
function createResolver(
  scheduler: SimulationContext['scheduler'],
  names: SimulatedNetwork['names'],
  owner: Incarnation,
): Network['resolve'] {
  return <Type extends keyof RecordsByType>(
    name: string,
    type: Type,
    { timeoutMs }: ConnectOptions,
  ) =>
    new Promise<NameAnswer<RecordsByType[Type]>>((resolve, reject) => {
      const key = `${type} ${name.toLowerCase()}`
      const entry = names.has(key) ? names.get(key) : { records: [], ttlMs: 5_000 }
      const respond = (): void => {
        // `World.resolves` guarantees that the records have this type.
        if (entry !== undefined) resolve(entry as NameAnswer<RecordsByType[Type]>)
        else reject(new UnavailableError(`no name server could say "${key}"`))
      }
      scheduler.after(owner, entry === undefined ? timeoutMs * 1_000 : 1_000, 'name', respond)
    })
}

function parseAddress(address: string): { host: string; port: number } {
  const colon = address.lastIndexOf(':')
  const port = Number(address.slice(colon + 1))
  if (colon < 0 || !Number.isInteger(port) || port < 0 || port > 65_535) {
    throw new InvalidArgumentError(`address is "${address}"; expected host:port`)
  }
  return { host: address.slice(0, colon), port }
}
