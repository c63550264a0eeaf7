/**
 * Opens a network port for a group of peers, registers it, and carries messages within the group.
 *
 * With the node's `tls`, every peer's certificate must have the name `peers.NAMESPACE`. Peers trust each other, so any
 * admitted peer can claim any process name.
 *
 * Delivery is best effort. A small message goes as a datagram if the group wants that and has no TLS. All others go over TCP
 * (`links.ts`), and so do those to a peer whose datagrams seem blocked (`datagram-fallback.ts`).
 */
import { errorFields } from '../../errors/describe-error.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { DatagramSocket, Listener } from '../../runtime/network.ts'
import { notifier } from '../../runtime/notifier.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import {
  advertisedAddress,
  isReachable,
  requireAdvertised,
} from '../registration/advertised-address.ts'
import { watchForNameConflict } from '../registration/name-conflict.ts'
import { nodeSession } from '../registration/node-session.ts'
import { watchRegistry } from '../registration/registry-watch.ts'
import { createAddressBook, formatVersion } from './address-book.ts'
import { datagramFallback } from './datagram-fallback.ts'
import { createEnvelopeCodec } from './envelope.ts'
import { frameBytesMax, Links } from './links.ts'
import type { Peer, PeerOptions, Peers } from './types.ts'

/** Fits into an Ethernet frame, also with IPv6. */
const datagramBytesMax = 1_432
const ttlMs = 10_000
/** Without the registry, the group starts after this time with no other members. */
const firstListMs = 5_000
const leaveMs = 2_000
/** Messages that came before the caller could take them. Further ones are dropped. */
const earlyMax = 256
const bindAttemptsMax = 10
/** Unreachable addresses that are remembered, to report their recovery. */
const failingMax = 10_000
/** A peer that is still registered after this time has not crashed. */
const unreachableMs = ttlMs + 5_000

type Receive = (bytes: Uint8Array, remote: string, isDatagram?: boolean) => void

export async function openPeers<Message>(
  node: HoldfastNode,
  options: PeerOptions<Message>,
): Promise<Peers<Message>> {
  const { clock, timers, identity } = node.runtime
  const group = `${options.kind}/${encodeURIComponent(options.name)}`
  const codec = createEnvelopeCodec<Message>(node, `${node.namespace}/${group}`)
  /**
   * Callbacks that became due before `openPeers` had returned. They run in the tick after that, and this is then `undefined`.
   */
  let early: (() => void)[] | undefined = []
  let closing: Promise<void> | undefined

  function whenOpen(step: () => void): void {
    if (closing !== undefined) return
    if (early === undefined) step()
    else if (early.length < earlyMax) early.push(step)
  }

  const fallback = datagramFallback({
    blocked: (address) => node.observer.event('peerDatagramsBlocked', { group, address }),
    unblocked: (address) => node.observer.event('peerDatagramsRestored', { group, address }),
  })
  const receive: Receive = (bytes, remote, isDatagram) =>
    whenOpen(() => {
      try {
        const envelope = codec.decode(bytes)
        if (envelope === undefined) return
        const nowMs = clock.monotonicMs()
        directory.book.remember(envelope.from, nowMs)
        if (isDatagram) fallback.onDatagram(envelope.from.address)
        else if (port.hasDatagrams)
          fallback.onStream(envelope.from.address, nowMs, envelope.requestsStream)
        options.receive(envelope.from, envelope.message)
      } catch (error) {
        node.observer.event('peerMessageRefused', { group, remote, ...errorFields(error) })
      }
    })

  const port = await openPort(node, group, options.transport === 'datagrams', {
    receive,
    peerAt: (address) => directory.book.current().find((peer) => peer.address === address),
  })
  const self = {
    process: identity.process,
    incarnation: identity.incarnation,
    address: port.address,
  }
  const changed = (): void => whenOpen(() => options.changed?.())
  const replaced = options.replaced && (() => whenOpen(() => options.replaced?.()))
  const directory = await register(node, group, self, changed, replaced).catch(
    async (error: unknown) => {
      await port.close()
      throw error
    },
  )
  timers.schedule(0, () => {
    const steps = early ?? []
    early = undefined
    for (const step of steps) whenOpen(step)
  })

  return {
    self,
    current: directory.book.current,
    namesakes: directory.book.namesakes,
    hasList: () => directory.lastSyncMs() > Number.NEGATIVE_INFINITY,
    send(to, message, sendOptions) {
      if (closing !== undefined) return
      if (to === self.process || to === self.address) {
        const bytes = codec.encode(self, '', message)
        return timers.defer(() => receive(bytes, self.address))
      }
      const knownAddress = directory.book.addressOf(to, directory.lastSyncMs())
      if (knownAddress === undefined && !isReachable(to)) return
      const [address, receiver] = knownAddress === undefined ? [to, ''] : [knownAddress, to]
      const bytes = codec.encode(self, receiver, message)
      if (bytes.length > frameBytesMax)
        return node.observer.event('peerMessageTooLarge', { group, bytes: bytes.length })
      if (!port.hasDatagrams || sendOptions?.stream || bytes.length > datagramBytesMax)
        return port.send(address, bytes, true)
      const { datagram, stream, requestsStream } = fallback.route(address, clock.monotonicMs())
      if (datagram) port.send(address, bytes, false)
      if (stream) port.send(address, codec.encode(self, receiver, message, requestsStream), true)
    },
    close() {
      closing ??= Promise.all([port.close(), directory.close()]).then(() => {})
      return closing
    },
  }
}

async function register(
  node: HoldfastNode,
  group: string,
  self: Peer,
  changed: () => void,
  replaced?: () => void,
) {
  const { timers } = node.runtime
  const prefix = `peer/${group}/`
  const session = nodeSession(node, ttlMs)
  const registry = await node.port('registry')
  const book = createAddressBook(prefix, self)
  const updates = notifier(timers)
  const { process, incarnation, address } = self
  const value = JSON.stringify({ format: formatVersion, incarnation, address })
  const entry = session.register({ prefix, name: process, value })
  // Registering before watching ensures that, of two processes that start together, at least one sees the other at once.
  await settledWithin(timers, firstListMs, entry.registered())
  let isStarted = false
  const watch = watchRegistry(node.runtime, registry, {
    prefix,
    report: { observer: node.observer, task: `the watch of the peers of ${group}` },
    onUpdate(update) {
      if (book.apply(update) && isStarted) changed()
      updates.notify()
    },
  })
  if (entry.isRegistered) await updates.wait({ timeoutMs: firstListMs })
  isStarted = true
  const conflictWatch =
    replaced &&
    watchForNameConflict(node.runtime, registry, {
      prefix,
      registrationId: () => entry.id,
      replaced,
    })
  const close = () =>
    settledWithin(
      timers,
      leaveMs,
      Promise.all([entry.leave(), watch.close(), conflictWatch?.close()]),
    )
  return { book, lastSyncMs: watch.syncedAtMs, close }
}

/** Any free port on the node's host, with the same number for TCP and UDP. */
async function openPort(
  { runtime, endpoint, observer, namespace }: HoldfastNode,
  group: string,
  wantsDatagrams: boolean,
  { receive, peerAt }: { receive: Receive; peerAt(address: string): Peer | undefined },
) {
  requireAdvertised(endpoint)
  const { network } = runtime
  const { tls, listen, advertise } = endpoint
  const refused = (remote: string, error: unknown): void =>
    observer.event('peerMessageRefused', { group, remote, ...errorFields(error) })
  /** The addresses that have been reported as failing, so that their recovery is reported too. */
  const failing = new Set<string>()
  /** When the attempts to connect began to fail, and when the last one did. */
  const silent = new Map<string, { readonly sinceMs: number; readonly lastMs: number }>()
  function unreachable(address: string, error: unknown): void {
    const fields = errorFields(error)
    const cause = /certificate|TLS/.test(fields.error) ? 'tls' : 'network'
    // Peers come and go, so only a TLS failure is a warning that needs a recovery.
    if (cause === 'tls' && failing.size < failingMax) failing.add(address)
    observer.event('peerUnreachable', { group, address, cause, ...fields })
    // A crashed peer leaves the registry, so only one that stays registered and unreachable deserves a warning.
    const peer = peerAt(address)?.process
    if (peer === undefined || failing.has(address)) return void silent.delete(address)
    const nowMs = runtime.clock.monotonicMs()
    const previous = silent.get(address)
    const sinceMs = previous && nowMs - previous.lastMs < unreachableMs ? previous.sinceMs : nowMs
    if (silent.size >= failingMax) silent.clear()
    silent.set(address, { sinceMs, lastMs: nowMs })
    if (nowMs - sinceMs < unreachableMs || failing.size >= failingMax) return
    failing.add(address)
    observer.event('peerNotResponding', { group, peer, address, ...fields })
  }
  function connected(address: string): void {
    silent.delete(address)
    if (failing.delete(address)) observer.event('peerReachable', { group, address })
  }
  const security = { tls, serverName: `peers.${namespace}` }
  const links = new Links(runtime, { security, receive, refused, unreachable, connected })

  /** The UDP port with the listener's number may be taken, so it tries again with another listener. */
  async function bind(attempt: number): Promise<[Listener, DatagramSocket?]> {
    const listener = await network.listen(anyPort(listen), (stream) => links.accept(stream), {
      tls,
      refused,
    })
    if (!wantsDatagrams || tls !== undefined) return [listener]
    try {
      return [
        listener,
        await network.bind(listener.address, ({ bytes, source }) => receive(bytes, source, true)),
      ]
    } catch (error) {
      await listener.close()
      if (attempt === bindAttemptsMax) throw error
      return bind(attempt + 1)
    }
  }

  const [listener, socket] = await bind(1)
  return {
    address: advertisedAddress(advertise && anyPort(advertise), listener.address),
    hasDatagrams: socket !== undefined,
    send(address: string, bytes: Uint8Array, viaStream: boolean): void {
      try {
        if (socket && !viaStream) socket.send(address, bytes)
        else links.send(address, bytes)
      } catch (error) {
        unreachable(address, error)
      }
    },
    async close(): Promise<void> {
      await Promise.all([listener.close(), links.close()])
      await socket?.close()
    },
  }
}

const anyPort = (address: string): string => address.replace(/:\d+$/, ':0')
