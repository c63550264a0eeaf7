/**
 * The calls that a member serves to clients. Only the leader accepts commands, because it owns the cluster clock. Reads and
 * watches also go to the leader, unless the client accepts any member. Each read waits for a read barrier.
 */
import { InvalidArgumentError, UnavailableError } from '../../core/errors/errors.ts'
import { requireInteger } from '../../core/options/arguments.ts'
import type { LeaseInfo } from '../../core/ports/lease-store.ts'
import type { RaftHost, RaftHostStatus } from '../../core/protocols/hosts/raft/types.ts'
import type { CommandNumber } from '../../core/protocols/sessions/sessions.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { LinkNotifier, LinkService } from './connection/server-connection.ts'
import type { LeaderClock } from './leader-clock.ts'
import type { Quota } from './quota/quota.ts'
import { requireRequest, runUnchecked } from './request-checks.ts'
import {
  type Command,
  type CommandReply,
  decodeReply,
  encodeCommand,
  encodeReply,
} from './state-machine/command.ts'
import { readCalls, writeCalls } from './state-machine/keyspace.ts'
import type { ClusterMachine } from './state-machine/state-machine.ts'

export interface MemberParts {
  readonly runtime: Runtime
  readonly host: RaftHost
  readonly machine: ClusterMachine
  readonly clock: LeaderClock
  /** How the read barrier confirms that this member is up to date. */
  readonly readBy: 'quorum' | 'lease'
  readonly quota: Quota
}

export interface WriteRequest {
  readonly call: string
  readonly with: readonly unknown[]
  readonly number?: CommandNumber
}

export interface ReadRequest {
  readonly call: string
  readonly with: readonly unknown[]
  /** Any member will do, not only the leader. */
  readonly here: boolean
}

export const commandBytesMax: number = 16_777_216
const waitMs = 5_000

export function memberService(parts: MemberParts): (namespace: string) => LinkService {
  const { host, machine, clock } = parts
  const elapsed = sinceLastStamp(parts)

  async function write(namespace: string, request: WriteRequest) {
    requireRequest(request)
    const { call, with: values, number } = request
    // The log also takes commands of leaders and operators, which no client may give.
    if (call !== 'sessions.open' && !Object.hasOwn(writeCalls, call)) {
      throw new InvalidArgumentError(`the member has no method "${call}"`)
    }
    const stamp = clock.stamp()
    if (stamp === undefined) throw notLeaderError(parts)
    const command: Command = {
      call,
      in: namespace,
      with: values,
      stamp,
      ...(number === undefined ? {} : { number }),
    }
    const reply = await parts.quota.admit(command, stamp, () => proposeRaw(host, command))
    if (isStale(reply)) throw notLeaderError(parts)
    return reply
  }

  async function barrier(here: boolean): Promise<void> {
    if (!here && clock.stamp() === undefined) throw notLeaderError(parts)
    await host.readBarrier(parts.readBy, { timeoutMs: waitMs }).catch((error: unknown) => {
      throw isBehindDisk(host.status()) ? notLeaderError(parts) : error
    })
    requireState(parts)
  }

  async function read(namespace: string, request: ReadRequest) {
    requireRequest(request)
    const { call, with: values, here } = request
    const runRead = Object.hasOwn(readCalls, call) ? readCalls[call] : undefined
    if (runRead === undefined) throw new InvalidArgumentError(`the member has no method "${call}"`)
    await barrier(here)
    const nowMs = machine.state.timeMs + (call === 'records.listDue' ? elapsed() : 0)
    const reply = runUnchecked(call, () =>
      runRead(machine.keyspace(namespace), nowMs, ...(values as never[])),
    )
    return call === 'leases.read'
      ? subtractElapsed(reply as readonly LeaseInfo[], elapsed())
      : reply
  }

  return (namespace) => ({
    calls: {
      write: (request: WriteRequest) => write(namespace, request),
      read: (request: ReadRequest) => read(namespace, request),
      barrier: (here: boolean) => barrier(here),
    },
    sources: {
      watch: (notifier, request: ReadRequest) => {
        requireRequest(request)
        if (isBehindDisk(host.status())) throw notLeaderError(parts)
        const stop = runUnchecked(request.call, () => watch(parts, namespace, request, notifier))
        const stopGuard = endWhenLost(parts, request.here, () => {
          stop()
          notifier.over(notLeaderError(parts))
        })
        return () => {
          stop()
          stopGuard()
        }
      },
    },
  })
}

export async function propose(host: RaftHost, command: Command): Promise<CommandReply> {
  return decodeReply(await proposeRaw(host, command))
}

/** @returns the encoded answer. */
async function proposeRaw(host: RaftHost, command: Command): Promise<Uint8Array> {
  const bytes = encodeCommand(command)
  requireInteger('the size of a command', bytes.length, 0, commandBytesMax)
  return host.propose(bytes, { timeoutMs: waitMs })
}

const stale = new TextEncoder().encode(encodeReply({ refused: 'stale-stamp' }))

function isStale(reply: Uint8Array): boolean {
  return reply.length === stale.length && reply.every((byte, at) => byte === stale[at])
}

/** The data of release 0.1 is not in the machine until a leader of this release has announced itself. */
export function requireState(parts: MemberParts): void {
  if (parts.machine.state.clusterId === '') throw notLeaderError(parts)
}

/** Redirects the client to the leader. The request had no effect. */
export function notLeaderError({ host, machine }: MemberParts): UnavailableError {
  const { leader } = host.status()
  const to =
    leader === undefined || leader === host.id ? undefined : machine.state.doors.get(leader)
  return new UnavailableError(`member "${host.id}" is not the leader`, {
    details: { moved: true, ...(to === undefined ? {} : { to }) },
  })
}

/** @throws {InvalidArgumentError} The method is unknown. */
function watch(
  { machine }: MemberParts,
  namespace: string,
  { call, with: [subject] }: ReadRequest,
  notifier: LinkNotifier,
): () => void {
  const notify = (): void => notifier.news(0)
  switch (call) {
    case 'leases.wakes':
      return machine.listen(namespace, String(subject), {
        wake: notifier.news,
        missed: () => notifier.over(new UnavailableError('notifications were missed')),
      })
    case 'records.watch':
      return machine.subscribers.add(`${namespace} records ${String(subject)}`, notify)
    case 'registry.watch':
      return machine.subscribers.add(`${namespace} registry`, notify)
    default:
      throw new InvalidArgumentError(`the member has no method "${call}"`)
  }
}

/** Such a member applies nothing, although the cluster goes on. */
function isBehindDisk({ diskStalled, role }: RaftHostStatus): boolean {
  return diskStalled === true && role !== 'leader'
}

/** Ends a watch that could miss changes, because this member lost its leader or its leadership. */
function endWhenLost({ host }: MemberParts, here: boolean, onLost: () => void): () => void {
  const { term: since } = host.status()
  const stop = host.observe((status) => {
    const { role, leader, term } = status
    const serves = here ? leader !== undefined : role === 'leader' && term === since
    if (serves && !isBehindDisk(status)) return
    stop()
    onLost()
  })
  return stop
}

/**
 * Measures the local time since the cluster clock last advanced. Only commands advance it, so without this correction an idle
 * cluster would report stale remaining times.
 */
function sinceLastStamp({ runtime: { clock }, machine }: MemberParts): () => number {
  let timeMs = machine.state.timeMs
  let atMs = clock.monotonicMs()
  machine.observe(() => {
    if (machine.state.timeMs === timeMs) return
    timeMs = machine.state.timeMs
    atMs = clock.monotonicMs()
  })
  return () => Math.max(0, Math.floor(clock.monotonicMs() - atMs))
}

/** A lease keeps at least 1 ms until it has expired by the cluster clock. */
function subtractElapsed(holders: readonly LeaseInfo[], elapsedMs: number): readonly LeaseInfo[] {
  return holders.map(({ remainingMs = 0, ...holder }) => ({
    ...holder,
    remainingMs: Math.max(1, remainingMs - elapsedMs),
  }))
}
