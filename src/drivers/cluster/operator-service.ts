/**
 * The calls that a member serves to operators: status, membership changes, backup and restore.
 */
import {
  InvalidArgumentError,
  LimitExceededError,
  UnavailableError,
} from '../../core/errors/errors.ts'
import { requireText } from '../../core/options/arguments.ts'
import type { RaftHostStatus } from '../../core/protocols/hosts/raft/types.ts'
import type { Configuration, MemberId } from '../../core/protocols/raft/log/entry.ts'
import type { ConfigurationChange } from '../../core/protocols/raft/types.ts'
import type { Timer } from '../../core/runtime/clock.ts'
import type { LinkService } from './connection/server-connection.ts'
import { type MemberParts, notLeaderError, propose, requireState } from './member-service.ts'
import { requireChange } from './request-checks.ts'
import type { CommandReply } from './state-machine/command.ts'
import { restoreCalls } from './state-machine/restore.ts'

/** No namespace of a user has this name. */
export const operatorNamespace: string = '\u0000operator'

export interface MemberReport {
  readonly id: MemberId
  readonly address: string
  /** A random id chosen by the cluster's first leader. A restored cluster has a new one. */
  readonly clusterIncarnation: string
  /** The cluster's clock, as far as this member has applied it. */
  readonly timeMs: number
  readonly namespaces: number
  readonly clientSessions: number
  /** An estimate of the heap that the state takes. */
  readonly stateBytes: number
  /** The quota that this member enforces while it leads. */
  readonly stateBytesMax: number
  readonly raft: RaftHostStatus
}

const changeTimeoutMs = 30_000
const backupsMax = 4
/** A member discards an open backup that is not read for this long. */
const backupIdleMs = 60_000

interface OpenBackup {
  readonly texts: Iterator<string>
  timer: Timer
}

export function operatorService(parts: MemberParts): LinkService {
  const { runtime, host, machine, clock } = parts
  const backups = new Map<string, OpenBackup>()
  const { state } = machine

  function requireLeader(): void {
    if (host.status().role !== 'leader') throw notLeaderError(parts)
  }
  function scheduleDiscard(id: string): Timer {
    const discard = (): void => void backups.delete(id)
    return runtime.timers.schedule(backupIdleMs, discard, { background: true })
  }

  const calls = {
    'operator.report': async (): Promise<MemberReport> => ({
      id: host.id,
      address: host.address,
      clusterIncarnation: state.clusterId,
      timeMs: state.timeMs,
      namespaces: state.keyspaces.size,
      clientSessions: state.sessions.size,
      stateBytes: machine.sizeBytes(),
      stateBytesMax: parts.quota.stateBytesMax,
      raft: host.status(),
    }),
    async 'operator.change'(change: ConfigurationChange, force?: boolean): Promise<Configuration> {
      requireChange(change)
      requireLeader()
      return host.change(change, { timeoutMs: changeTimeoutMs, force: force === true })
    },
    async 'operator.transfer'(target: MemberId): Promise<void> {
      requireText('the member to transfer to', target, 1_000)
      requireLeader()
      await host.transfer(target, { timeoutMs: changeTimeoutMs })
    },
    'operator.snapshot': (): Promise<number> => host.compact(),
    async 'operator.backup'(): Promise<string> {
      requireLeader()
      if (backups.size >= backupsMax) {
        throw new LimitExceededError(`${backupsMax} backups are being read`)
      }
      await host.readBarrier('quorum', { timeoutMs: changeTimeoutMs })
      requireState(parts)
      const id = runtime.random.id('cluster-backup')
      const texts = machine.texts()[Symbol.iterator]()
      backups.set(id, { texts, timer: scheduleDiscard(id) })
      return id
    },
    async 'operator.backupNext'(id: string): Promise<string | undefined> {
      const backup = backups.get(id)
      if (backup === undefined) throw new UnavailableError('this backup is not being read here')
      backup.timer.cancel()
      const next = backup.texts.next()
      if (next.done === true) {
        backups.delete(id)
        return undefined
      }
      backup.timer = scheduleDiscard(id)
      return next.value
    },
    async 'operator.restore'(call: string, ...values: unknown[]): Promise<CommandReply> {
      requireText('the step of the restore', call, 100)
      const stamp = clock.stamp()
      if (stamp === undefined) throw notLeaderError(parts)
      if (!Object.hasOwn(restoreCalls, call)) throw new InvalidArgumentError(`no "${call}"`)
      if (call === 'restore.piece') parts.quota.requireRestoreCapacity()
      return propose(host, { call, with: values, stamp })
    },
  }
  return { calls, sources: {} }
}
