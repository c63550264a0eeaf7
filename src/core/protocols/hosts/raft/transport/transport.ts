/**
 * The connections of a member: a listener, and an outgoing link to each peer. Peers may move, so it tries these addresses in
 * order: the one that the peer advertised, the last one that worked, the one in the options, and the one in the configuration.
 */

import { errorFields } from '../../../../errors/describe-error.ts'
import { type OutageContext, trackOutage } from '../../../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../../runtime/runtime.ts'
import type { Configuration, MemberId } from '../../../raft/log/entry.ts'
import type { Message } from '../../../raft/message.ts'
import type { Channel } from './channel.ts'
import type { KnownAddresses } from './known-addresses.ts'
import { PeerLink } from './peer-connection.ts'
import { PeerError } from './peer-error.ts'
import { dial, type LocalPeer } from './peer-handshake.ts'
import { listenForPeers } from './peer-listener.ts'

export interface TransportOptions {
  readonly self: LocalPeer
  readonly listen: string
  /** Where others reach this member; `undefined`: where it listens. */
  readonly advertise: string | undefined
  /** Throws for an address that may not be dialled. */
  requireAddress(address: string): void
  readonly isByName: boolean
  readonly givenAddresses: Configuration['addresses']
  readonly knownAddresses: KnownAddresses
  readonly queueBytesMax: number
  /** The ping interval. A link closes if a ping has no pong when the next one is due. */
  readonly pulseMs: number
  receive(messages: readonly Message[]): void
  unreachable(peer: MemberId, error: Error): void
  /** The peer has accepted this member and its disk. */
  connected(peer: MemberId): void
  called(peer: MemberId): void
  snapshot(peer: MemberId, open: Channel): void
  turnedAway(remote: string, error: PeerError): void
  readonly observer: OutageContext['observer']
}

export interface Transport {
  readonly address: string
  send(message: Message): void
  /** Dials, unless there is a link or an attempt has just failed. */
  connect(peer: MemberId): void
  moved(): { readonly moved?: Readonly<Record<MemberId, string>> }
  /** Who is a member, and where. */
  configure(configuration: Configuration): void
  /** Opens a dedicated connection for a snapshot. It throws the errors of `dial`. */
  openSnapshot(peer: MemberId, signal: AbortSignal): Promise<Channel>
  connected(): readonly MemberId[]
  close(): Promise<void>
}

/** Addresses learnt from greetings of members that no configuration names yet. */
const advertisedMax = 1_024
/** Members do not start at the same moment, and a restart is no outage. */
const graceMs = 3_000
/** A founder that has lost its folder must be dialed while it waits. See `../bootstrap.ts`. */
const redialMsMax = 500

export async function createTransport(
  runtime: Runtime,
  options: TransportOptions,
): Promise<Transport> {
  const { self, pulseMs, givenAddresses, knownAddresses } = options
  const links = new Map<MemberId, PeerLink>()
  const advertised = new Map<MemberId, string>()
  /** The address at which each peer last accepted a link of this process. Snapshots go there. */
  const reached = new Map<MemberId, string>()
  /** This, `members` and `retired` are from the last `configure`. */
  let configured: Readonly<Record<MemberId, string>> = {}
  let members: readonly MemberId[] = []
  let retired: ReadonlySet<MemberId> = new Set()
  /** Removed members keep their link for one or two ping intervals, so that they learn of their removal. */
  const leaving = new Set<MemberId>()
  let closed = false

  const listener = await listenForPeers(runtime, {
    self,
    listen: options.listen,
    silenceMs: 4 * pulseMs,
    isRetired: (peer) => retired.has(peer),
    onPeer(peer, at) {
      if (advertised.size < advertisedMax || advertised.has(peer)) advertised.set(peer, at)
      links.get(peer)?.redialSoon()
      if (advertised.has(peer)) options.called(peer)
    },
    receive: options.receive,
    snapshot: options.snapshot,
    turnedAway: options.turnedAway,
  })
  const address = options.advertise ?? listener.address

  function addressesOf(peer: MemberId): readonly string[] {
    const given = Object.hasOwn(givenAddresses, peer) ? givenAddresses[peer] : undefined
    // A directory finds members by their names.
    const last = options.isByName ? peer : configured[peer]
    const all = [advertised.get(peer), knownAddresses.get(peer), given, last].filter(
      (candidate) => candidate !== undefined,
    )
    for (const candidate of all) options.requireAddress(candidate)
    return [...new Set(all)]
  }

  /** Stores an address only if neither the configuration nor a directory would give it after a restart. */
  function remember(peer: MemberId, at: string | undefined): void {
    const task = `storing the address of Raft member "${peer}"`
    knownAddresses
      .set(peer, at === configured[peer] || options.isByName ? undefined : at)
      .catch((error: unknown) =>
        options.observer.event('taskFailed', { task, ...errorFields(error) }),
      )
  }

  function linkTo(peer: MemberId): PeerLink {
    const existing = links.get(peer)
    if (existing !== undefined) return existing
    const task = `the connection from Raft member "${self.id}" to "${peer}"`
    const outage = trackOutage(
      { runtime, observer: options.observer },
      { task, fields: { id: self.id, peer } },
    )
    /** Since when the link has been failing. */
    let lostMs: number | undefined
    const created = new PeerLink(runtime, {
      peer,
      self,
      addresses: () => addressesOf(peer),
      address: () => address,
      queueBytesMax: options.queueBytesMax,
      restMsMax: Math.max(100, Math.min(pulseMs / 4, redialMsMax)),
      isWanted: () => members.includes(peer),
      unreachable(error) {
        const nowMs = runtime.clock.monotonicMs()
        lostMs ??= nowMs
        if (nowMs - lostMs >= graceMs && !retired.has(peer)) outage.failed(error)
        options.unreachable(peer, error)
      },
      connected(at) {
        reached.set(peer, at)
        if (!closed) remember(peer, at)
        lostMs = undefined
        outage.recovered()
        options.connected(peer)
      },
    })
    links.set(peer, created)
    return created
  }

  let pingTimer = runtime.timers.schedule(pulseMs, checkLinks, { background: true })
  function checkLinks(): void {
    if (closed) return
    for (const [peer, link] of links) {
      if (!retired.has(peer)) link.checkLiveness()
      else if (!leaving.has(peer)) leaving.add(peer)
      else {
        link.close()
        links.delete(peer)
        remember(peer, undefined)
      }
    }
    pingTimer = runtime.timers.schedule(pulseMs, checkLinks, { background: true })
  }

  return {
    address,
    send(message) {
      if (!closed && message.to !== self.id) linkTo(message.to).send(message)
    },
    connect(peer) {
      if (!closed) linkTo(peer).connect()
    },
    moved() {
      const moved = members.flatMap((peer) => {
        const at = knownAddresses.get(peer)
        return at === undefined || at === configured[peer] ? [] : [[peer, at] as const]
      })
      return moved.length > 0 ? { moved: Object.fromEntries(moved) } : {}
    },
    configure(configuration) {
      configured = configuration.addresses
      retired = new Set(configuration.retired)
      members = [...configuration.voters, ...configuration.learners]
      for (const peer of members) {
        if (peer !== self.id && !closed) linkTo(peer).connect()
      }
    },
    async openSnapshot(peer, signal) {
      const target = reached.get(peer) ?? addressesOf(peer)[0]
      if (target === undefined) throw new PeerError('silent', `no address of "${peer}" is known`)
      return dial(runtime, self, { peer, target, address, purpose: 'snapshot', signal })
    },
    connected: () => [...links].filter(([, link]) => link.up).map(([peer]) => peer),
    async close() {
      closed = true
      pingTimer.cancel()
      for (const link of links.values()) link.close()
      await listener.close()
      await knownAddresses.close()
    },
  }
}
