/**
 * The administration client of a cluster: status, membership, backup and restore.
 */

import { type HoldfastError, isHoldfastError, UnavailableError } from '../../core/errors/errors.ts'
import { requireObject, requireRuntime } from '../../core/options/arguments.ts'
import type { ChangeOptions } from '../../core/protocols/hosts/raft/types.ts'
import type { Configuration, MemberId } from '../../core/protocols/raft/log/entry.ts'
import type { ConfigurationChange } from '../../core/protocols/raft/types.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { withSavedAt } from './backup/backup-age.ts'
import { writeBackup } from './backup/backup-file.ts'
import { restoreBackup } from './backup/restore-backup.ts'
import { clientRuntime, requireMembers } from './client-network.ts'
import type { ClusterOptions } from './cluster.ts'
import { createLink, type Link } from './connection/client-connection.ts'
import { memberDirectory } from './connection/member-directory.ts'
import { membershipOf } from './connection/membership.ts'
import { type MemberReport, operatorNamespace } from './operator-service.ts'

export type { MemberReport } from './operator-service.ts'

export interface ClusterOperator extends AsyncDisposable {
  /**
   * Returns the status of each listed member. One that does not respond has no report. If none of them is left, the members
   * that this client has learned of follow.
   */
  status(): Promise<readonly MemberStatus[]>
  /**
   * Adds a non-voting member. Start it first, with an empty folder and without `peers`. The id of a former member is
   * refused.
   */
  addLearner(id: MemberId, address: string): Promise<Configuration>
  /** Gives a learner that has caught up a vote. */
  promote(id: MemberId, options?: ChangeOptions): Promise<Configuration>
  /**
   * Removes a member permanently. Its id cannot be used again.
   * @throws {UnavailableError} no majority of the remaining voters answers, and `force` is not set. Nothing was changed.
   */
  remove(id: MemberId, options?: ChangeOptions): Promise<Configuration>
  /** Replaces several members at once by joint consensus. New voters must be learners that have caught up. */
  replace(
    voters: readonly MemberId[],
    learners: readonly MemberId[],
    options?: ChangeOptions,
  ): Promise<Configuration>
  /** Makes that member the leader. */
  transfer(id: MemberId): Promise<void>
  /** Makes each reachable member write a snapshot and truncate its log. @returns The number of members that did. */
  snapshot(): Promise<number>
  /** Writes the whole state into a new file. @returns its size in bytes. */
  backup(path: string): Promise<number>
  /**
   * Restores a backup into this cluster, which must be empty. Give it new folders, and preferably a new `clusterId`. Tokens,
   * versions and revisions continue far above those of the backup. Records expire and become due as if the cluster had kept running.
   * Nothing is visible before the whole file is in, and an interrupted restore can be run again.
   * @returns The number of restored namespaces.
   * @throws {CorruptDataError} The file is damaged or incomplete. Nothing was sent.
   * @throws {LimitExceededError} The state does not fit into the heap of the leader.
   */
  restore(path: string): Promise<number>
  /** Closes the connections. */
  close(): Promise<void>
}

export interface MemberStatus {
  /** As named in `members`, or as learned from the cluster. */
  readonly address: string
  readonly report: MemberReport | undefined
}

type OperatorOptions = Pick<ClusterOptions, 'members' | 'secret' | 'tls' | 'clusterId'>

const connectTimeoutMs = 2_000
const handshakeTimeoutMs = 5_000
/** Longer than any change takes. */
const answerTimeoutMs = 40_000
const retryForMs = 30_000
const retryMs = 200

/**
 * Creates a client that administers a cluster: status, membership changes, leadership transfer, backup and restore.
 * @param runtime The runtime of this process, such as `node.runtime`.
 */
export function clusterOperator(runtime: Runtime, options: OperatorOptions): ClusterOperator {
  requireRuntime(runtime)
  requireObject('options of the operator', options, ['members'])
  requireMembers(options.members, options)
  return createOperator(runtime, options)
}

export function createOperator(runtime: Runtime, options: OperatorOptions): ClusterOperator {
  const { members } = options
  const { clock, timers, disk } = runtime
  const linkRuntime = clientRuntime(runtime, options)
  const linkOptions = { namespace: operatorNamespace, connectTimeoutMs, answerTimeoutMs }
  const directory = memberDirectory(linkRuntime, options)
  const toLeader = directory.link({ ...linkOptions, followsLeader: true, handshakeTimeoutMs })
  const toMembers = new Map<string, Link>()
  let isClosed = false

  function linkTo(address: string): Link {
    const link =
      toMembers.get(address) ?? createLink(linkRuntime, { ...linkOptions, address: () => address })
    toMembers.set(address, link)
    if (isClosed) link.close()
    return link
  }

  async function statusOf(addresses: readonly string[]): Promise<MemberStatus[]> {
    const reports = await collectResponses(
      addresses.map((address) => linkTo(address).call<MemberReport>('operator.report')),
    )
    return addresses.map((address, index) => ({ address, report: reports[index] }))
  }

  const isOurs = ({ report }: MemberStatus): boolean =>
    report !== undefined && directory.isSameCluster(report.clusterIncarnation)

  async function status(): Promise<readonly MemberStatus[]> {
    const all = await statusOf(members)
    if (!all.some(isOurs)) {
      all.push(...(await statusOf(directory.learned().filter((one) => !members.includes(one)))))
    }
    for (const { report } of all) {
      if (report === undefined) continue
      directory.learn(membershipOf(report.raft, report.address, report.clusterIncarnation))
    }
    return all
  }

  /** The last error may come from any member, and then says nothing about the cluster. */
  async function explainTimeout(error: HoldfastError): Promise<HoldfastError> {
    const reports = await status().catch(() => [])
    if (reports.some(({ report }) => report?.raft.role === 'leader')) return error
    return new UnavailableError(
      `no leader was found within ${retryForMs / 1_000} s (${error.message}). Start the members that are down. If the folders of a majority are lost, back up the folder of a stopped member, and restore it into a new cluster`,
      { cause: error, details: error.details },
    )
  }

  /** Retries at other members only while the call has certainly had no effect. */
  async function callLeader<Result>(call: string, ...values: readonly unknown[]): Promise<Result> {
    const untilMs = clock.monotonicMs() + retryForMs
    for (;;) {
      try {
        return await toLeader.call<Result>(call, ...values)
      } catch (error) {
        if (!isHoldfastError(error) || error.code !== 'unavailable') throw error
        if (error.details.reason === 'no-majority') throw error
        if (clock.monotonicMs() + retryMs > untilMs) throw await explainTimeout(error)
        directory.redirect(error)
        await sleep(timers, retryMs)
      }
    }
  }

  const change = (request: ConfigurationChange, options?: ChangeOptions): Promise<Configuration> =>
    callLeader('operator.change', request, options?.force === true)

  async function* texts(): AsyncGenerator<string, void, undefined> {
    try {
      const id = await callLeader<string>('operator.backup')
      for (;;) {
        const text = await toLeader.call<string | undefined>('operator.backupNext', id)
        if (text === undefined) return
        yield text
      }
    } catch (cause) {
      if (!isHoldfastError(cause) || cause.outcome !== 'unknown') throw cause
      throw new UnavailableError('the backup was interrupted, and no file was written', { cause })
    }
  }

  async function close(): Promise<void> {
    toLeader.close()
    isClosed = true
    for (const link of toMembers.values()) link.close()
  }

  return {
    status,
    addLearner: (member, address) => change({ kind: 'add-learner', member, address }),
    promote: (member, options) => change({ kind: 'promote', member }, options),
    remove: (member, options) => change({ kind: 'remove', member }, options),
    replace: (voters, learners, options) => change({ kind: 'replace', voters, learners }, options),
    async transfer(id) {
      await callLeader('operator.transfer', id)
    },
    async snapshot() {
      const reachable = (await status()).filter(isOurs)
      const taken = await collectResponses(
        reachable.map(({ address }) => linkTo(address).call<number>('operator.snapshot')),
      )
      return taken.filter((index) => index !== undefined).length
    },
    backup: (path) => writeBackup(disk, path, withSavedAt(texts(), runtime.clock.wallMs())),
    restore: (path) =>
      restoreBackup(runtime, path, (...step) => callLeader('operator.restore', ...step)),
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** @throws {ConfigurationError} No member responded, and at least one rejected the credentials. */
async function collectResponses<Value>(
  calls: readonly Promise<Value>[],
): Promise<(Value | undefined)[]> {
  let refusal: Error | undefined
  const onError = (error: unknown): undefined => {
    if (!isHoldfastError(error)) throw error
    if (error.code === 'configuration') refusal = error
  }
  const results = await Promise.all(calls.map((call) => call.catch(onError)))
  if (refusal !== undefined && results.every((reply) => reply === undefined)) throw refusal
  return results
}
