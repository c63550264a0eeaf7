/**
 * What a member tells its clients about the cluster: its identity, and the addresses of its members. A client subscribes first
 * on every connection.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { RaftHost, RaftHostStatus } from '../../../core/protocols/hosts/raft/types.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { LinkNotifier, LinkSource } from './server-connection.ts'

export const membershipMethod: string = 'members'

export interface Membership {
  /** The configured name of the cluster. */
  readonly clusterId?: string
  /** The random id from the cluster's first leader, which tells clusters of one name apart. */
  readonly incarnation: string
  readonly addresses: readonly string[]
  /** The log index of the configuration. */
  readonly index: number
  readonly isLeader: boolean
}

/** @param address Where the member with this status is reached. */
export function membershipOf(
  { id, role, configuration, configurationIndex, moved }: RaftHostStatus,
  address: string,
  incarnation: string,
): Membership {
  const { voters, outgoing, learners, addresses: configured } = configuration
  // A member does not know at which of its two addresses the others reach it.
  const all = [...voters, ...outgoing, ...learners].flatMap((member) =>
    member === id ? [configured[id], address] : [moved?.[member] ?? configured[member]],
  )
  const addresses = [...new Set(all.filter((one) => one !== undefined))]
  return { incarnation, addresses, index: configurationIndex, isLeader: role === 'leader' }
}

export interface MembershipOptions {
  readonly runtime: Runtime
  readonly host: RaftHost
  readonly clusterId: string
  /** Empty until the member has applied the first command of its cluster. */
  incarnation(): string
}

/** The host does not announce that a member has moved. */
const checkEveryMs = 1_000
/** A member without a leader may have been removed without knowing it, so its idle clients must move on. */
const leaderlessMaxMs = 10_000

/** Sends the membership at once, and again when it changes. The subscription ends when clients should try another member. */
export function membershipSource(options: MembershipOptions): LinkSource {
  const { runtime, host, clusterId } = options
  /** With the text of what each was sent last. */
  const subscribers = new Map<LinkNotifier, string>()
  let leaderlessSinceMs: number | undefined
  let isCheckDue = false

  function problemOf({ role, leader, diskStalled }: RaftHostStatus): string | undefined {
    const nowMs = runtime.clock.monotonicMs()
    leaderlessSinceMs = leader === undefined ? (leaderlessSinceMs ?? nowMs) : undefined
    if (diskStalled && role !== 'leader') return 'has a stalled disk'
    const isLost = nowMs - (leaderlessSinceMs ?? nowMs) >= leaderlessMaxMs
    return isLost || options.incarnation() === '' ? 'has no leader' : undefined
  }

  function publish(to: Iterable<LinkNotifier>): void {
    const status = host.status()
    const problem = problemOf(status)
    const membership = { ...membershipOf(status, host.address, options.incarnation()), clusterId }
    const text = JSON.stringify(membership)
    for (const subscriber of [...to]) {
      if (problem !== undefined) {
        subscribers.delete(subscriber)
        const details = { moved: true }
        subscriber.over(new UnavailableError(`member "${host.id}" ${problem}`, { details }))
      } else if (subscribers.get(subscriber) !== text) {
        subscribers.set(subscriber, text)
        subscriber.news(membership)
      }
    }
    if (subscribers.size === 0 || isCheckDue) return
    isCheckDue = true
    runtime.timers.schedule(checkEveryMs, check, { background: true })
  }

  function check(): void {
    isCheckDue = false
    publish(subscribers.keys())
  }

  host.observe(() => publish(subscribers.keys()))
  return (notifier) => {
    publish([notifier])
    return () => void subscribers.delete(notifier)
  }
}
