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
} from '../../../errors.ts'
import type {
  ByteStream,
  ConnectOptions,
  Datagram,
  ListenOptions,
  NameAnswer,
  Network,
  RecordsByType,
  StreamOptions,
} from '../../../runtime/network.ts'
import type { Core } from '../core.ts'
import { type HttpReceiver, httpClient } from '../http/http-client.ts'
import { type Incarnation, never } from '../machines/incarnation.ts'
import { type Draws, drawsOf, hashBytes } from '../seeded-random.ts'
import { handshake, type Presented, present, type Side, type Verdict } from '../tls/handshake.ts'
import { streamOf } from './network-conditions.ts'
import { type Streams, streams } from './stream.ts'
import { streamEnd } from './stream-end.ts'

export interface Fabric {
  network(owner: Incarnation, host: string, wallMs: () => number): Network
  readonly streams: Streams
  /** DNS responses by `<type> <name>`. `undefined` makes the lookup time out. */
  readonly names: Map<string, NameAnswer<unknown> | undefined>
  /** HTTP receivers by `address:port`. */
  readonly receivers: Map<string, HttpReceiver>
}

interface Listening extends ListenOptions {
  readonly wallMs: () => number
  readonly owner: Incarnation
  readonly accept: (stream: ByteStream) => void
}
interface Bound {
  readonly owner: Incarnation
  readonly receive: (datagram: Datagram) => void
}

/** The route from a socket to an address, cached because datagrams are frequent. */
interface Way {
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
const waysMax = 10_000
const ownNames: ReadonlySet<string> = new Set(['', '0.0.0.0', '127.0.0.1', 'localhost', '::1'])

export function fabric(core: Core, isUp: (host: string) => boolean): Fabric {
  const { scheduler, weather, nature, recorder } = core
  const all = streams(core, isUp)
  const listeners = new Map<string, Listening>()
  const sockets = new Map<string, Bound>()
  const names: Fabric['names'] = new Map()
  const receivers: Fabric['receivers'] = new Map()
  let freePort = 40_000

  function claim(taken: ReadonlyMap<string, unknown>, host: string, address: string): string {
    const wanted = split(address)
    if (wanted.host !== host && !ownNames.has(wanted.host)) {
      throw new ConfigurationError(`${address} is not an address of machine ${host}`)
    }
    const claimed = `${host}:${wanted.port === 0 ? freePort++ : wanted.port}`
    if (taken.has(claimed)) throw new ConfigurationError(`${claimed} is taken`)
    return claimed
  }

  function connect(
    owner: Incarnation,
    source: string,
    address: string,
    options: StreamOptions,
    word: number,
    presented: Presented | undefined,
  ): Promise<ByteStream> {
    const wanted = split(address)
    const host = ownNames.has(wanted.host) ? source : wanted.host
    const target = `${host}:${wanted.port}`
    const { signal, timeoutMs, serverName = wanted.host } = options
    const draws = drawsOf(word)
    return new Promise((resolve, reject) => {
      let open = true
      const settle = (answer: () => void): void => {
        if (!open) return
        open = false
        scheduler.cancel(timer)
        signal?.removeEventListener('abort', aborted)
        answer()
      }
      const timer = scheduler.after(owner, timeoutMs * 1_000, 'connect timeout', () =>
        settle(() => reject(new UnavailableError(`${target} did not answer in ${timeoutMs} ms`))),
      )
      const aborted = (): void =>
        settle(() => reject(new CancelledError('connect was aborted', { cause: signal?.reason })))
      if (signal?.aborted) return aborted()
      signal?.addEventListener('abort', aborted, { once: true })

      const travelUs = weather.travelUs(source, host, draws)
      const said = { kind: 'connect', source: owner.name, target: host, sizeBytes: 0 } as const
      const record = recorder?.message(said)
      scheduler.after(nature, travelUs, 'connect', () => {
        if (weather.isCut(source, host) || weather.isCut(host, source) || !isUp(host)) {
          if (record !== undefined) record.dropped = isUp(host) ? 'cut' : 'no listener'
          return
        }
        if (!owner.alive) return // its kernel resets the handshake, so the server never accepts
        const backUs = weather.travelUs(host, source, draws)
        const listening = listeners.get(target)
        if (listening === undefined) {
          if (record !== undefined) record.dropped = 'no listener'
          const refused = (): void => reject(new UnavailableError(`${target} refused to connect`))
          scheduler.after(owner, backUs, 'refused', () => settle(refused))
          return
        }
        recorder?.arrived(record, listening.owner.name)
        const near = streamEnd(owner, source, target, draws)
        const from = `${source}:${freePort++}`
        const far = streamEnd(listening.owner, host, from, drawsOf(draws.word()))
        all.join(near, far)
        const connected = (learned?: Verdict['client']): void => {
          scheduler.after(owner, backUs, 'connected', () => {
            const stream = all.stream(near)
            if (!open || learned instanceof Error) stream.destroy()
            if (learned instanceof Error) settle(() => reject(learned))
            else settle(() => resolve(named(stream, learned)))
          })
        }
        if (presented === undefined) connected()
        scheduler.after(listening.owner, 2 * backUs, 'accepted', () => {
          const stream = all.stream(far)
          if (presented === undefined && listening.tls === undefined)
            return listening.accept(stream)
          void verdictOf(listening, target, { address: from, presented }, serverName).then(
            ({ client, server }) => {
              if (!listening.owner.alive) return
              if (presented !== undefined) connected(client)
              if (!(server instanceof Error)) return listening.accept(named(stream, server))
              stream.destroy()
              listening.refused?.(from, server)
            },
          )
        })
      })
    })
  }

  function send({ owner, from, source, host, target, kind, draws: words }: Way, bytes: Uint8Array) {
    const draws = drawsOf(words.word())
    const copies = draws.happens(weather.datagramCopies) ? 2 : 1
    const copy = bytes.slice()
    for (let sent = 0; sent < copies; sent++) {
      const lost = draws.happens(weather.datagramLoss)
      let travelUs = weather.travelUs(source, host, draws)
      if (weather.datagramDisorder > 0 && draws.happens(weather.datagramDisorder)) {
        travelUs += draws.below(500_000)
      }
      const sizeBytes = bytes.length
      const said = { kind: 'datagram', source: owner.name, target: host, sizeBytes } as const
      const record = recorder?.message(said)
      if (lost) {
        if (record !== undefined) record.dropped = 'lost'
        continue
      }
      const arrive = (): void => {
        const bound = sockets.get(target)
        if (bound === undefined || weather.isCut(source, host) || !isUp(host)) {
          if (record !== undefined) record.dropped = bound === undefined ? 'no listener' : 'cut'
          return
        }
        recorder?.arrived(record, bound.owner.name)
        scheduler.after(bound.owner, 1, 'received', () =>
          bound.receive({ bytes: copies === 1 ? copy : copy.slice(), source: from }),
        )
      }
      scheduler.after(nature, travelUs, kind, arrive, hashBytes(copy))
    }
  }

  function network(owner: Incarnation, host: string, wallMs: () => number): Network {
    const links = new Map<string, Draws>()
    const link = (target: string): Draws => {
      let draws = links.get(target)
      if (draws === undefined) {
        draws = streamOf(owner.key, target)
        links.set(target, draws)
      }
      return draws
    }
    const wayTo = (address: string, from: string): Way => {
      const { host: named, port } = split(address)
      const to = ownNames.has(named) ? host : named
      const target = `${to}:${port}`
      const kind = `datagram ${host}>${to}`
      return { owner, from, source: host, host: to, target, kind, draws: link(target) }
    }
    return {
      async listen(address, accept, options = {}) {
        if (options.tls !== undefined) await present(options.tls, wallMs)
        if (!owner.alive) return never()
        const claimed = claim(listeners, host, address)
        return keep(listeners, owner, claimed, { ...options, owner, accept, wallMs })
      },
      async connect(address, options) {
        const presented = options.tls && (await present(options.tls, wallMs))
        if (!owner.alive) return never()
        return connect(
          owner,
          host,
          address,
          options,
          link(`stream to ${address}`).word(),
          presented,
        )
      },
      resolve: nameServers(scheduler, names, owner),
      request: httpClient(scheduler, receivers, owner),
      async bind(address, receive) {
        if (!owner.alive) return never()
        const claimed = claim(sockets, host, address)
        let open = true
        const kept = keep(sockets, owner, claimed, { owner, receive })
        const ways = new Map<string, Way>()
        return {
          address: claimed,
          send(target, bytes) {
            if (bytes.length > datagramBytesMax) {
              throw new InvalidArgumentError(
                `datagram is ${bytes.length} bytes; expected at most ${datagramBytesMax}`,
              )
            }
            let way = ways.get(target)
            if (way === undefined) {
              way = wayTo(target, claimed)
              if (ways.size < waysMax) ways.set(target, way)
            }
            if (open && owner.alive) send(way, bytes)
          },
          close() {
            open = false
            return kept.close()
          },
        }
      },
    }
  }

  return { network, streams: all, names, receivers }
}

/** Keeps `entry` under `address` until closed or the owner dies. */
function keep<Entry>(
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

function named(stream: ByteStream, peerNames: readonly string[] | undefined): ByteStream {
  return peerNames === undefined ? stream : { ...stream, peerNames }
}

/** A listener that cannot load its certificates hangs up. */
async function verdictOf(
  { tls, wallMs }: Listening,
  address: string,
  client: Side,
  serverName: string,
): Promise<Verdict> {
  try {
    return handshake(
      client,
      { address, presented: tls && (await present(tls, wallMs)) },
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
function nameServers(
  scheduler: Core['scheduler'],
  names: Fabric['names'],
  owner: Incarnation,
): Network['resolve'] {
  return <Type extends keyof RecordsByType>(
    name: string,
    type: Type,
    { timeoutMs }: ConnectOptions,
  ) =>
    new Promise<NameAnswer<RecordsByType[Type]>>((answer, reject) => {
      const key = `${type} ${name.toLowerCase()}`
      const known = names.has(key) ? names.get(key) : { records: [], ttlMs: 5_000 }
      const said = (): void => {
        // `World.resolves` guarantees that the records have this type.
        if (known !== undefined) answer(known as NameAnswer<RecordsByType[Type]>)
        else reject(new UnavailableError(`no name server could say "${key}"`))
      }
      scheduler.after(owner, known === undefined ? timeoutMs * 1_000 : 1_000, 'name', said)
    })
}

function split(address: string): { host: string; port: number } {
  const colon = address.lastIndexOf(':')
  const port = Number(address.slice(colon + 1))
  if (colon < 0 || !Number.isInteger(port) || port < 0 || port > 65_535) {
    throw new InvalidArgumentError(`address is "${address}"; expected host:port`)
  }
  return { host: address.slice(0, colon), port }
}
