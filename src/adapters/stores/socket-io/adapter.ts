/**
 * A Socket.IO adapter. Socket.IO's own base class implements the protocol between servers; this supplies the transport.
 *
 * There is one adapter for each namespace of each server, and the base class calls every other adapter a "server". All adapters
 * of one name in a node share a `Channel`. Two classes extend the base class:
 *
 * - `DiscoveringAdapter` makes calls that need an answer from every server wait for discovery (`channel-peers.ts`). The base
 *   class knows only the servers that it has recently heard from, so right after a start or an outage `fetchSockets()` would
 *   return the local sockets alone, and report no error.
 * - `HoldfastAdapter` connects it to the channel, applies operations locally without waiting for the engine, and closes in
 *   order: fetches in flight finish, the other servers are told, and then it unsubscribes.
 */
import type { Adapter, BroadcastOptions, ClusterMessage, ClusterResponse } from 'socket.io-adapter'
import { ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import { requireNode, requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { loadPackage } from '../packages.ts'
import { type Channel, createChannel } from './channel.ts'

interface Namespace {
  readonly name: string
  readonly server: { readonly opts: { readonly connectionStateRecovery?: unknown } }
}

/**
 * Creates an adapter that shares rooms, broadcasts and acknowledgements between Socket.IO servers.
 *
 * A server receives each other server's messages in order, and at most once. It misses those that it cannot read within a
 * minute. Local clients never wait for the engine.
 *
 * @param name 1 to 60 characters, the same on all servers.
 * @example
 * import { Server } from 'socket.io'
 *
 * const io = new Server(3000, { adapter: socketIoAdapter(node, 'chat') })
 * io.to('room-7').emit('message', 'hello')
 */
export function socketIoAdapter(node: HoldfastNode, name: string): typeof Adapter {
  requireNode(node)
  requireText('name of the Socket.IO adapter', name, 60)
  const { MessageType } = loadPackage('socket.io-adapter')
  const channel = node.part('socket-io', name, {}, () => createChannel(node, name))

  return class HoldfastAdapter extends withDiscovery(node, channel) {
    readonly #unsubscribe: () => void
    readonly #fetches = new Set<Promise<unknown>>()
    #closing: Promise<void> | undefined
    /** A closing adapter gets no more responses, so fetches after `close` share this second one. The last to end closes it. */
    #temporary: HoldfastAdapter | undefined

    constructor(namespace: Namespace) {
      super(requireNoRecovery(namespace), {})
      this.#unsubscribe = channel.subscribe(namespace.name, {
        receive: (message) => this.onMessage(message),
        close: () => this.close(),
      })
      // `init` greets the other servers. Older releases of Socket.IO never call it.
      this.init()
    }
    override close(): Promise<void> {
      this.#closing ??= Promise.allSettled(this.#fetches).then(() => {
        super.close()
        this.#unsubscribe()
      })
      return this.#closing
    }
    /** It must work after `close` too, because listeners of `disconnect` call it while their namespace or server closes. */
    override fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
      if (this.#closing && !channel.stopping.aborted && !options.flags?.local) {
        this.#temporary ??= new HoldfastAdapter(this.nsp)
        const temporary = this.#temporary
        return temporary.fetchSockets(options).finally(() => {
          if (temporary.#fetches.size > 0) return
          if (this.#temporary === temporary) this.#temporary = undefined
          return temporary.close()
        })
      }
      const fetching = super.fetchSockets(options)
      this.#fetches.add(fetching)
      return fetching.finally(() => this.#fetches.delete(fetching))
    }
    protected async doPublish(message: ClusterMessage | ClusterResponse): Promise<string> {
      // A closed adapter sends without its id. The other servers would take the id as a heartbeat, and wait for its
      // responses again.
      channel.publish(this.isClosed ? { ...message, uid: '' } : message)
      return ''
    }
    protected async doPublishResponse(_requester: string, reply: ClusterResponse): Promise<void> {
      await this.doPublish(reply)
    }
    override broadcast(packet: unknown, options: BroadcastOptions): Promise<void> {
      return super.broadcast(packet, this.#forward(MessageType.BROADCAST, options, { packet }))
    }
    override addSockets(options: BroadcastOptions, rooms: string[]): Promise<void> {
      return super.addSockets(this.#forward(MessageType.SOCKETS_JOIN, options, { rooms }), rooms)
    }
    override delSockets(options: BroadcastOptions, rooms: string[]): Promise<void> {
      return super.delSockets(this.#forward(MessageType.SOCKETS_LEAVE, options, { rooms }), rooms)
    }
    override disconnectSockets(options: BroadcastOptions, close: boolean): Promise<void> {
      const local = this.#forward(MessageType.DISCONNECT_SOCKETS, options, { close })
      return super.disconnectSockets(local, close)
    }

    /**
     * Sends an operation to the other servers, and returns the options that apply it here at once. The base class would
     * await the sending first, so a socket that leaves a room right after a broadcast would miss it.
     */
    #forward(type: number, options: BroadcastOptions, data: object): BroadcastOptions {
      const { rooms, except = [], flags } = options
      if (flags?.local) return options
      const opts = { rooms: [...rooms], except: [...except], flags }
      void this.publishAndReturnOffset({ type, data: { ...data, opts } } as ClusterMessage)
      return { ...options, flags: { ...flags, local: true } }
    }
  }
}

/**
 * A broadcast that waits for acknowledgements. Socket.IO only counts the servers that respond, and does not check which they
 * are.
 *
 * Suppose that A broadcasts and expects a response from B. If C has just started and responds first, Socket.IO takes that for
 * B's response and finishes early, so `onResponse` drops it. If B stops before it responds, the broadcast would time out, so
 * `onMessage` responds in B's name that it has no clients.
 */
interface PendingBroadcast {
  /** The servers that `serverCount` has counted. Absent during discovery. */
  servers?: ReadonlySet<string> | undefined
  readonly responded: Set<string>
}

const discoveryTimeoutMs = 10_000
/** The longest that a fetch waits to hear of new servers. A crashed process must not delay namespaces that it did not serve. */
const catchUpMsMax = 1_000

/** A base class whose calls to all servers first wait until it knows them. */
function withDiscovery(node: HoldfastNode, channel: Channel) {
  const {
    Adapter: LocalAdapter,
    ClusterAdapterWithHeartbeat,
    MessageType,
  } = loadPackage('socket.io-adapter')

  abstract class DiscoveringAdapter extends ClusterAdapterWithHeartbeat {
    isClosed = false
    readonly #broadcasts = new Map<string, PendingBroadcast>()
    /** Returns `undefined` if the other servers are known. Otherwise it starts or joins discovery, and returns its promise. */
    readonly #discover = channel.discovery(() => this.isClosed || this.init())
    /**
     * The latest `serverSideEmit` that is held back. Later ones wait for it even if they need no discovery, to keep their
     * order.
     */
    #lastWaitingEmit: Promise<unknown> | undefined

    override close(): void {
      super.close()
      this.isClosed = true
    }
    override publish(message: ClusterMessage): void {
      if (message.type === MessageType.BROADCAST && message.data.requestId !== undefined)
        void this.#track(message.data.requestId, message.data.opts.flags?.timeout)
      super.publish(message)
    }
    override onResponse(response: ClusterResponse): void {
      const broadcast = this.#broadcasts.get(response.data.requestId)
      if (broadcast?.servers?.has(response.uid) === false) return
      broadcast?.responded.add(response.uid)
      super.onResponse(response)
    }
    override onMessage(message: ClusterMessage): void {
      super.onMessage(message)
      if (message.type !== MessageType.ADAPTER_CLOSE) return
      for (const [requestId, { servers, responded }] of this.#broadcasts) {
        if (servers === undefined || responded.has(message.uid)) continue
        const data = { requestId, clientCount: 0 }
        this.onResponse({ ...message, type: MessageType.BROADCAST_CLIENT_COUNT, data })
      }
    }
    /** It must not reject: a broadcast with acknowledgements has its own timeout, and no handler for that. */
    override async serverCount(): Promise<number> {
      await this.#discover()
      return super.serverCount()
    }
    override async fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
      if (options.flags?.local || this.isClosed)
        return LocalAdapter.prototype.fetchSockets.call(this, options)
      const error = this.#discover() && (await this.#discoveryError(options.flags?.timeout))
      if (error) throw error
      // Another server may have opened this namespace just now, with its greeting still on the way. So the fetch runs alongside
      // a catch-up with the channel, and is repeated once if that reveals a server that was not asked.
      const asked = this.#servers()
      const catchUpMs = Math.min(catchUpMsMax, options.flags?.timeout || catchUpMsMax)
      const [sockets] = await Promise.all([
        super.fetchSockets(options),
        settledWithin(node.runtime.timers, catchUpMs, channel.catchUp()),
      ])
      const missedOne = [...(this.#servers() ?? [])].some((server) => !asked?.has(server))
      return missedOne ? super.fetchSockets(options) : sockets
    }
    override async serverSideEmit(packet: unknown[]): Promise<void> {
      const acknowledge = packet.at(-1)
      const mustDiscover = typeof acknowledge === 'function' && this.#discover() !== undefined
      if (mustDiscover || this.#lastWaitingEmit) {
        const turn = Promise.all([mustDiscover && this.#discoveryError(), this.#lastWaitingEmit])
        this.#lastWaitingEmit = turn
        const [error] = await turn
        if (this.#lastWaitingEmit === turn) this.#lastWaitingEmit = undefined
        if (mustDiscover && error) return acknowledge(error, [])
      }
      return super.serverSideEmit(packet)
    }

    /** Keeps a `PendingBroadcast` until the broadcast's timeout, which is also when the base class forgets the request. */
    async #track(requestId: string, timeoutMs = 0): Promise<void> {
      const broadcast: PendingBroadcast = { responded: new Set() }
      this.#broadcasts.set(requestId, broadcast)
      node.runtime.timers.schedule(timeoutMs, () => void this.#broadcasts.delete(requestId), {
        background: true,
      })
      await this.#discover()
      broadcast.servers = this.#servers()
    }

    /** The base class has no public list of its servers. */
    #servers(): ReadonlySet<string> | undefined {
      const servers: unknown = Reflect.get(this, 'nodesMap')
      return servers instanceof Map ? new Set(servers.keys()) : undefined
    }

    /** Waits for discovery. @returns an error if it is still unfinished after `timeoutMs`. */
    async #discoveryError(timeoutMs = discoveryTimeoutMs): Promise<Error | undefined> {
      await settledWithin(node.runtime.timers, timeoutMs, this.serverCount())
      return (
        this.#discover() &&
        new UnavailableError(`the other Socket.IO servers were not reached within ${timeoutMs} ms`)
      )
    }
  }
  return DiscoveringAdapter
}

function requireNoRecovery(namespace: Namespace): Namespace {
  if (!namespace.server.opts.connectionStateRecovery) return namespace
  throw new ConfigurationError(
    'socketIoAdapter does not support connectionStateRecovery; remove that option, and let a client reload its state when it reconnects',
  )
}
