/**
 * The administration client of a cluster: status, membership, backup and restore.
 */

import { CorruptDataError, isHoldfastError, UnavailableError } from '../../errors.ts'
import { requireObject, requireRuntime } from '../../ports/arguments.ts'
import type { ChangeOptions } from '../../protocol-hosts/raft/contract.ts'
import { crc32c } from '../../protocol-hosts/wal/checksum.ts'
import type { ConfigurationChange } from '../../protocols/raft/contract.ts'
import type { Configuration, MemberId } from '../../protocols/raft/log/entry.ts'
import type { Disk } from '../../runtime/disk.ts'
import { lazyModule } from '../../runtime/lazy-module.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import { clientRuntime, requireMembers } from './client-network.ts'
import type { ClusterOptions } from './cluster.ts'
import { link } from './connection/client-connection.ts'
import { type MemberReport, operatorNamespace } from './operator-service.ts'
import { answeredValue, type CommandAnswer } from './state-machine/command.ts'

export type { MemberReport } from './operator-service.ts'

export interface ClusterOperator extends AsyncDisposable {
  /** Returns the status of each listed member. One that does not respond has no report. */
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
   * versions and revisions continue far above those of the backup.
   * @returns The number of restored namespaces.
   */
  restore(path: string): Promise<number>
  close(): Promise<void>
}

export interface MemberStatus {
  /** As named in `members`. */
  readonly address: string
  readonly report: MemberReport | undefined
}

type OperatorOptions = Pick<ClusterOptions, 'members' | 'secret' | 'tls' | 'clusterId'>

const connectTimeoutMs = 2_000
/** Longer than any change takes. */
const answerTimeoutMs = 40_000
const patienceMs = 30_000
const againMs = 200
const upgradeCode = lazyModule(() => import('../../compat/data/cluster/convert.ts'))

/**
 * Creates a client that administers a cluster: status, membership changes, leadership transfer, backup and restore.
 * @param runtime The runtime of this process, such as `node.runtime`.
 */
export function clusterOperator(runtime: Runtime, options: OperatorOptions): ClusterOperator {
  requireRuntime(runtime)
  requireObject('options of the operator', options)
  requireMembers(options.members, options)
  return operatorOver(runtime, options)
}

export function operatorOver(runtime: Runtime, options: OperatorOptions): ClusterOperator {
  const { members } = options
  const { clock, timers, disk } = runtime
  const doors = clientRuntime(runtime, options)
  const times = { namespace: operatorNamespace, connectTimeoutMs, answerTimeoutMs }
  const toMembers = members.map((address) => ({
    address,
    link: link(doors, { ...times, address: () => address }),
  }))
  let hint: string | undefined
  let next = 0
  const toLeader = link(doors, {
    ...times,
    address() {
      const address = hint ?? members[next % members.length] ?? ''
      hint = undefined
      next += 1
      return address
    },
  })

  /** Retries at other members only while the call has certainly had no effect. */
  async function lead<Answer>(call: string, ...values: readonly unknown[]): Promise<Answer> {
    const untilMs = clock.monotonicMs() + patienceMs
    for (;;) {
      try {
        return await toLeader.call<Answer>(call, ...values)
      } catch (error) {
        if (!isHoldfastError(error) || error.code !== 'unavailable') throw error
        if (error.details.reason === 'no-majority') throw error
        if (clock.monotonicMs() + againMs > untilMs) throw error
        if (typeof error.details.to === 'string') hint = error.details.to
        await sleep(timers, againMs)
      }
    }
  }

  const change = (wanted: ConfigurationChange, options?: ChangeOptions): Promise<Configuration> =>
    lead('operator.change', wanted, options?.force === true)

  async function* texts(): AsyncGenerator<string, void, undefined> {
    const id = await lead<string>('operator.backup')
    for (;;) {
      const text = await toLeader.call<string | undefined>('operator.backupNext', id)
      if (text === undefined) return
      yield text
    }
  }

  async function restore(path: string): Promise<number> {
    const text = (await upgradeCode()).convertedBackup(await readBackup(disk, path))
    const id = runtime.random.id('cluster-restore')
    const ask = async (call: string, ...values: unknown[]): Promise<unknown> =>
      answeredValue(await lead<CommandAnswer>('operator.restore', call, id, ...values))
    await ask('restore.begin')
    for (let at = 0; at * pieceChars < text.length; at += 1) {
      await ask('restore.piece', at, text.slice(at * pieceChars, (at + 1) * pieceChars))
    }
    return Number(await ask('restore.end'))
  }

  async function close(): Promise<void> {
    toLeader.close()
    for (const { link } of toMembers) link.close()
  }

  return {
    async status() {
      const reports = await answersOf(
        toMembers.map(({ link }) => link.call<MemberReport>('operator.report')),
      )
      return members.map((address, index) => ({ address, report: reports[index] }))
    },
    addLearner: (member, address) => change({ kind: 'add-learner', member, address }),
    promote: (member, how) => change({ kind: 'promote', member }, how),
    remove: (member, how) => change({ kind: 'remove', member }, how),
    replace: (voters, learners, how) => change({ kind: 'replace', voters, learners }, how),
    async transfer(id) {
      await lead('operator.transfer', id)
    },
    async snapshot() {
      const taken = await answersOf(
        toMembers.map(({ link }) => link.call<number>('operator.snapshot')),
      )
      return taken.filter((index) => index !== undefined).length
    },
    backup: (path) => writeBackup(disk, path, texts()),
    restore,
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** @throws {ConfigurationError} No member responded, and at least one rejected the credentials. */
async function answersOf<Value>(calls: readonly Promise<Value>[]): Promise<(Value | undefined)[]> {
  let refusal: Error | undefined
  const failed = (error: unknown): undefined => {
    if (!isHoldfastError(error)) throw error
    if (error.code === 'configuration') refusal = error
  }
  const answers = await Promise.all(calls.map((call) => call.catch(failed)))
  if (refusal !== undefined && answers.every((answer) => answer === undefined)) throw refusal
  return answers
}

const pieceChars = 131_072
const readBytes = 1_048_576
const headline = 'holdfast-backup 1\n'

/** Writes a header, the state and a checksum to a temporary file, then syncs and renames it. */
async function writeBackup(
  disk: Disk,
  path: string,
  texts: AsyncIterable<string>,
): Promise<number> {
  const encoder = new TextEncoder()
  const temporary = `${path}.new`
  await disk.remove(temporary)
  const file = await disk.open(temporary, 'create')
  let position = 0
  let checksum = 0
  async function write(text: string): Promise<void> {
    const bytes = encoder.encode(text)
    checksum = crc32c(bytes, checksum)
    await file.writeAt(position, bytes)
    position += bytes.length
  }
  try {
    await write(headline)
    for await (const text of texts) await write(text)
    await write(`crc32c ${hex(checksum)}\n`)
    await file.sync()
  } finally {
    await file.close()
  }
  await disk.rename(temporary, path)
  await disk.syncDirectory(path.slice(0, Math.max(1, path.lastIndexOf('/'))))
  return position
}

const lastLineBytes = 'crc32c 01234567\n'.length

/** @throws {CorruptDataError} not a backup, or not as it was written. */
async function readBackup(disk: Disk, path: string): Promise<string> {
  const file = await disk.open(path, 'read')
  const decoder = new TextDecoder()
  try {
    const end = (await file.sizeBytes()) - lastLineBytes
    let checksum = 0
    let text = ''
    for (let at = 0; at < end; at += readBytes) {
      const bytes = await file.readAt(at, Math.min(readBytes, end - at))
      if (bytes.length === 0) throw new UnavailableError(`"${path}" became shorter`)
      checksum = crc32c(bytes, checksum)
      text += decoder.decode(bytes, { stream: true })
    }
    const last = new TextDecoder().decode(await file.readAt(Math.max(0, end), lastLineBytes))
    if (!text.startsWith(headline)) throw new CorruptDataError(`"${path}" is not a backup`)
    if (last !== `crc32c ${hex(checksum)}\n`) throw new CorruptDataError(`"${path}" is damaged`)
    return text.slice(headline.length)
  } finally {
    await file.close()
  }
}

function hex(checksum: number): string {
  return (checksum >>> 0).toString(16).padStart(8, '0')
}
