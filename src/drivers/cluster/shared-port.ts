/**
 * Lets Raft members and clients share one port. Each connection starts with a four-byte tag, which selects the handler for the
 * rest of the stream.
 */
import type { ByteStream, Listener, Network, StreamReceiver } from '../../core/runtime/network.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'

type PeerKind = 'member' | 'client'

/** `HF`, the kind of peer, and the protocol version. */
const tags: Readonly<Record<PeerKind, Uint8Array>> = {
  member: Uint8Array.of(0x48, 0x46, 0x4d, 2),
  client: Uint8Array.of(0x48, 0x46, 0x43, 2),
}
const tagBytes = 4
const tagTimeoutMs = 5_000

/** The network as members see it; clients that come to the same port are given to `client`. */
export function sharedPort(runtime: Runtime, client: (stream: ByteStream) => void): Network {
  const { network } = runtime
  return {
    ...withTag(network, 'member'),
    listen: (address, accept, options): Promise<Listener> =>
      network.listen(
        address,
        (raw) => routeByTag(runtime, raw, { member: accept, client }),
        options,
      ),
  }
}

/** The network as clients see it. */
export function clientNetwork(network: Network): Network {
  return withTag(network, 'client')
}

function withTag(network: Network, kind: PeerKind): Network {
  return {
    listen: (address, accept, options) => network.listen(address, accept, options),
    bind: (address, receive) => network.bind(address, receive),
    resolve: (name, type, options) => network.resolve(name, type, options),
    request: (request) => network.request(request),
    async connect(address, options) {
      const stream = await network.connect(address, options)
      stream.write(tags[kind].slice())
      return stream
    },
  }
}

type Acceptors = Readonly<Record<PeerKind, (stream: ByteStream) => void>>

function routeByTag({ timers }: Runtime, raw: ByteStream, acceptors: Acceptors): void {
  let received = new Uint8Array(0)
  let receiver: StreamReceiver | undefined
  // Events that arrive after the tag, before the handler has set its receiver.
  const buffered: ((to: StreamReceiver) => void)[] = []
  const deliver = (event: (to: StreamReceiver) => void): void => {
    if (receiver === undefined) buffered.push(event)
    else event(receiver)
  }
  const timeout = timers.schedule(tagTimeoutMs, () => raw.destroy(), { background: true })
  let isRouted = false
  let destroyed = false

  function readTag(bytes: Uint8Array): void {
    const all = new Uint8Array(received.length + bytes.length)
    all.set(received)
    all.set(bytes, received.length)
    received = all
    if (received.length < tagBytes) return
    timeout.cancel()
    isRouted = true
    const kind = parseTag(received)
    if (kind === undefined) {
      raw.destroy()
      return
    }
    const rest = received.slice(tagBytes)
    if (rest.length > 0) deliver((to) => to.data(rest))
    acceptors[kind](stream)
  }

  const stream: ByteStream = {
    remote: raw.remote,
    peerNames: raw.peerNames,
    receive(next) {
      // Not before this call has returned: a receiver may not be ready to answer yet.
      queueMicrotask(() => {
        receiver = next
        for (const event of buffered.splice(0)) if (!destroyed) event(next)
      })
    },
    write: (bytes) => raw.write(bytes),
    drained: () => raw.drained(),
    pause: (paused) => raw.pause(paused),
    end: () => raw.end(),
    destroy() {
      destroyed = true
      raw.destroy()
    },
  }
  raw.receive({
    data(bytes) {
      if (isRouted) deliver((to) => to.data(bytes))
      else readTag(bytes)
    },
    ended() {
      timeout.cancel()
      if (isRouted) deliver((to) => to.ended())
      else raw.destroy()
    },
    failed(error) {
      timeout.cancel()
      if (isRouted) deliver((to) => to.failed(error))
    },
  })
}

function parseTag(received: Uint8Array): PeerKind | undefined {
  const matches = (kind: PeerKind): boolean =>
    tags[kind].every((byte, index) => received[index] === byte)
  if (matches('member')) return 'member'
  return matches('client') ? 'client' : undefined
}
