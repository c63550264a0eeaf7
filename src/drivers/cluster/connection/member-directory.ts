/**
 * A client's knowledge of where its cluster is. It tries the members that it has learned of, and falls back on the addresses
 * that it was given. It stays with the cluster that it reached first, because another one may take over any address.
 */
import {
  ConfigurationError,
  isHoldfastError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { createLink, type Link, type LinkOptions } from './client-connection.ts'
import { type Membership, membershipMethod } from './membership.ts'

export interface MemberDirectory {
  /** The members as last reported. Empty until one has. */
  learned(): readonly string[]
  /** Also true for a member that has no data yet, and before any member was reached. */
  isSameCluster(incarnation: string): boolean
  /** Ignores a report from another cluster, or an outdated one. */
  learn(membership: Membership): void
  /** Makes the leader that an error names the next address of the links that follow it. */
  redirect(error: Error): void
  /** A link to one member at a time. Once used, it reconnects by itself, so that an idle client sees the members change. */
  link(options: DirectoryLinkOptions): Link
}

export interface DirectoryLinkOptions extends Omit<LinkOptions, 'address' | 'handshake'> {
  readonly followsLeader: boolean
  readonly handshakeTimeoutMs: number
}

export interface DirectoryOptions {
  readonly members: readonly string[]
  readonly clusterId?: string | undefined
}

const reconnectBackoff = { baseMs: 200, capMs: 5_000, jitter: 'equal' } as const

export function memberDirectory(runtime: Runtime, options: DirectoryOptions): MemberDirectory {
  const { members: given, clusterId } = options
  /** The newest membership that the cluster has reported. */
  let known: Membership | undefined
  /** The address from the last redirect. It is tried once. */
  let leaderHint: string | undefined
  /** Positions in the rotation through the current members, and in that through the other given addresses. */
  let next = Math.floor(runtime.random.fraction('cluster-member') * given.length)
  let nextFallback = 0
  /** Attempts since a member last accepted this client, or since the last fallback. */
  let attempts = 0
  /** Why each address failed, since a member last accepted this client. */
  const failures = new Map<string, Error>()

  const learned = (): readonly string[] => known?.addresses ?? []

  /** Former members may cost a timeout each, so only one of them is tried after each round of the current ones. */
  function nextAddress(followsLeader: boolean): string {
    if (followsLeader && leaderHint !== undefined) {
      const address = leaderHint
      leaderHint = undefined
      return address
    }
    const current = learned().length > 0 ? learned() : given
    const fallbacks = given.filter((address) => !current.includes(address))
    attempts += 1
    if (attempts <= current.length || fallbacks.length === 0) {
      return current[next++ % current.length] ?? ''
    }
    attempts = 0
    return fallbacks[nextFallback++ % fallbacks.length] ?? ''
  }

  const isSameCluster = (incarnation: string): boolean =>
    incarnation === '' || incarnation === (known?.incarnation ?? incarnation)

  function learn(membership: Membership): void {
    const { incarnation, index, isLeader } = membership
    if (incarnation === '' || !isSameCluster(incarnation)) return
    // A follower may lag, so its report counts only if it is at least as new as the known one.
    if (isLeader || index >= (known?.index ?? 0)) known = membership
  }

  function accept(address: string, membership: Membership): void {
    requireSameCluster(address, membership, { clusterId, incarnation: known?.incarnation })
    learn(membership)
    attempts = 0
    failures.clear()
  }

  /** A refusal is final only when no other address is left, because another cluster may have taken this one. */
  function explain(address: string, error: Error): Error {
    if (!isHoldfastError(error) || error.code === 'closed') return error
    const all = [...given, ...learned()]
    if (all.includes(address) || isRefusal(error)) failures.set(address, error)
    const refusal = [...failures.values()].find(isRefusal)
    if (refusal === undefined) return error
    // A cluster that was reached before may come back at an address that is only down, so then every address must refuse.
    const isRuledOut = (one: string): boolean =>
      known === undefined ? failures.has(one) : isRefusal(failures.get(one))
    const isFinal = all.every(isRuledOut)
    return isFinal ? refusal : new UnavailableError(refusal.message, { cause: error })
  }

  return {
    learned,
    isSameCluster,
    learn,
    redirect(error) {
      if (isHoldfastError(error) && typeof error.details.to === 'string') {
        leaderHint = error.details.to
      }
    },
    link: ({ followsLeader, handshakeTimeoutMs, ...linkOptions }) =>
      reconnectingLink(runtime, (lost) => ({
        ...linkOptions,
        address: () => nextAddress(followsLeader),
        handshake: {
          method: membershipMethod,
          timeoutMs: handshakeTimeoutMs,
          accept: (address, news) => accept(address, parse(news)),
          update: (news) => learn(parse(news)),
          explain,
          lost,
        },
      })),
  }
}

function reconnectingLink(runtime: Runtime, optionsOf: (lost: () => void) => LinkOptions): Link {
  let timer: Timer | undefined
  const link = createLink(
    runtime,
    optionsOf(() => reconnectLater(1)),
  )

  function reconnectLater(attempt: number): void {
    timer?.cancel()
    if (link.closed) return
    const delayMs = backoffMs(reconnectBackoff, runtime.random, 'cluster-reconnect', attempt)
    // Nobody waits for this connection. A call that finds none connects by itself, and reports why it cannot.
    const reconnect = (): void => void link.connect().catch(() => reconnectLater(attempt + 1))
    timer = runtime.timers.schedule(delayMs, reconnect, { background: true })
  }

  return {
    call: link.call,
    follow: link.follow,
    close() {
      link.close()
      timer?.cancel()
    },
    get closed() {
      return link.closed
    },
  }
}

const isRefusal = (error: Error | undefined): boolean =>
  isHoldfastError(error) && error.code === 'configuration'

function requireSameCluster(
  address: string,
  found: Membership,
  expected: { readonly clusterId: string | undefined; readonly incarnation: string | undefined },
): void {
  // With credentials, TLS has compared the names already.
  if (expected.clusterId !== undefined && found.clusterId !== expected.clusterId) {
    throw new ConfigurationError(
      `"${address}" has the clusterId "${found.clusterId}"; expected "${expected.clusterId}"`,
    )
  }
  if (expected.incarnation !== undefined && found.incarnation !== expected.incarnation) {
    throw new ConfigurationError(
      `"${address}" now belongs to another cluster, with the clusterId "${found.clusterId}". If that one was restored or recreated on purpose, restart this client`,
    )
  }
}

/** A malformed report has no addresses, and belongs to no cluster. */
function parse(news: unknown): Membership {
  const { incarnation, addresses } = Object(news)
  const isValid =
    typeof incarnation === 'string' &&
    Array.isArray(addresses) &&
    addresses.every((address) => typeof address === 'string')
  return isValid
    ? (news as Membership)
    : { incarnation: '', addresses: [], index: 0, isLeader: false }
}
