/**
 * An opened backup, which runs restores and drills and lists its recovery windows.
 */

import {
  ConfigurationError,
  CorruptDataError,
  InvalidArgumentError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type {
  BackupEngine,
  BackupSource,
  Comparison,
  Recovery,
} from '../../../core/ports/data/backup-engine.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { keyring } from '../../../core/primitives/encryption/keyring.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import {
  type Archive,
  type CompleteGeneration,
  ignoreUnreadable,
  isComplete,
  type Manifest,
  manifestName,
  missingKeyOf,
  openArchive,
} from './archive.ts'
import { createObjectFormat } from './object-format.ts'
import type { BackupSettings } from './options.ts'
import { readNewest, refuseFormerPrimary } from './ownership.ts'
import { formatTime, planRecovery, type RecoveryPlan } from './recovery-plan.ts'
import type { BackupStatus, Progress } from './status.ts'
import { waitUntilArchived } from './wait-until-archived.ts'

export interface Verified {
  readonly reached: Date
  /** How long the restore and the check took, which approximates a real restore. */
  readonly durationMs: number
  /** Present if the restored rows were compared with those of the live database. */
  readonly compared?: Comparison
}

/** The inclusive time range that one generation can restore. Damage inside it shows only in a restore or a drill. */
export interface RecoveryWindow {
  readonly since: Date
  /** `undefined` if the end of the log is damaged, or a check or a drill has found other damage. */
  readonly until: Date | undefined
  /** The latest moment that a drill has restored. */
  readonly verified: Date | undefined
  /** The id of the database, if the archive records it. */
  readonly source?: string | undefined
  /** Whether a restore needs an entry of `secret` other than the first. */
  readonly needsOlderSecret?: boolean
}

export interface OpenBackup {
  readonly node: HoldfastNode
  readonly settings: BackupSettings
  readonly status: BackupStatus
  readonly archive: Archive
  readonly engine: BackupEngine
  /** The id of the secret that encrypts new objects. */
  readonly keyId: string
  /** Checks the source. @throws an `invalid` error if it cannot be backed up, or a backup could fill its disk. */
  checkSource(): Promise<void>
  /** The keys of a generation's base backup and of the end of its log. */
  readKeyIds(generation: CompleteGeneration): Promise<readonly string[]>
  restore(
    into: BackupSource | string,
    atMs: number | undefined,
    signal: AbortSignal,
    finish: Recovery['finish'],
  ): Promise<{ readonly reached: Date; readonly unloggedTables: readonly string[] }>
  /** @param before leaves out the generations from this number on. */
  drill(atMs: number | undefined, signal: AbortSignal, before?: number): Promise<Verified>
  /**
   * Runs a drill and compares its rows with the live database.
   * @param isRequired fails if no process is archiving, instead of returning `undefined`.
   */
  compare(signal: AbortSignal, isRequired: boolean): Promise<Verified | undefined>
  /** Throws if the source is known to be no longer the primary. */
  refuseFormerPrimary(signal: AbortSignal): Promise<void>
  windows(): AsyncIterable<RecoveryWindow>
  /** Makes the archiver replace a generation, whichever process it runs in. It reports a failure, and does not throw. */
  markDamaged(generation: number): Promise<void>
  /** Where the log of the newest generation ends, or 0. */
  latestMs(): Promise<number>
  /** Updates the status from the archive. @returns the gaps between the latest generations. */
  refreshStatus(): Promise<NonNullable<Progress['gaps']>>
}

const gapCheckMax = 10

/** Encodes any name as a single path segment. */
const encodeFolder = (name: string): string => encodeURIComponent(name).replaceAll('.', '%2E')
const dateOf = (ms: number | undefined) => (ms === undefined ? undefined : new Date(ms))

export async function openBackup(
  node: HoldfastNode,
  settings: BackupSettings,
  status: BackupStatus,
): Promise<OpenBackup> {
  const { runtime, observer } = node
  const { name, from, to, scratchFolder, unloggedTables } = settings
  const prefix = `holdfast/backups/${encodeFolder(node.namespace)}/${encodeFolder(name)}`
  const keys = keyring(runtime, node.namespace, settings.secrets)
  const archive = openArchive(await to.objectStore(), prefix, createObjectFormat(keys, name))
  /** The setting that would bound the log which the server retains, if the last check has found it unset. */
  let missingLimit: string | undefined
  function unbounded(setting: string): void {
    missingLimit = setting
    observer.event('backupUnbounded', { name, setting })
  }
  const onUnlogged = (tables: readonly string[]) =>
    observer.event('backupTablesUnlogged', {
      name,
      count: tables.length,
      tables: tables.slice(0, 20).join(', '),
    })
  const context = {
    runtime,
    id: archive.location,
    scratchFolder,
    unloggedTables,
    unbounded,
    onUnlogged,
  }
  const engine = await from.backupEngine(context)
  const listComplete = async () => (await archive.generations()).filter(isComplete)
  const readUntilMs = async (number: number) => (await archive.readLogEnd(number))?.untilMs
  status.update({ engine: engine.name, location: archive.location })

  /** Only reads are left behind at an abort. A restore or a drill first removes what it has written. */
  const read = <Result>(signal: AbortSignal, work: () => Promise<Result>): Promise<Result> =>
    limitCall(runtime, { subject: 'a read of the archive', signal, outcome: 'not-applied' }, work)

  function requireSameEngine(plan: RecoveryPlan, target: BackupEngine): BackupEngine {
    if (plan.engine === target.name) return target
    throw new InvalidArgumentError(
      `the backup "${name}" cannot be restored into ${target.name}; expected ${plan.engine}`,
    )
  }

  async function recordDrill(
    plan: RecoveryPlan,
    reachedMs: number,
    beganMs: number,
  ): Promise<Verified> {
    const durationMs = Math.round(runtime.clock.monotonicMs() - beganMs)
    await archive.markVerified(plan.generation, plan.atMs)
    status.update({ drillMs: durationMs, verifiedMs: plan.atMs })
    observer.measure('backupDrillMs', durationMs, { name })
    observer.event('backupVerified', { name, reached: formatTime(reachedMs), durationMs })
    return { reached: new Date(reachedMs), durationMs }
  }

  /**
   * Marks a generation as damaged if one of its objects is, or if its rows differ from the live ones. Other failures of
   * a drill, such as a full scratch folder or a corrupt source, would recur with a new generation.
   */
  async function throwAfterMarking(error: unknown, compared?: RecoveryPlan): Promise<never> {
    if (error instanceof CorruptDataError) {
      const { generation, tables } = error.details ?? {}
      const damaged = tables === undefined ? generation : compared?.generation
      if (typeof damaged === 'number') await open.markDamaged(damaged)
    }
    throw error
  }

  async function drill(
    atMs: number | undefined,
    signal: AbortSignal,
    before?: number,
  ): Promise<Verified> {
    const beganMs = runtime.clock.monotonicMs()
    const plan = await read(signal, () => planRecovery(archive, atMs, signal, before))
    return recordDrill(plan, await requireSameEngine(plan, engine).drill(plan), beganMs)
  }

  async function compare(signal: AbortSignal, quietMs: number): Promise<Verified> {
    await waitUntilArchived(open, signal, quietMs) // Fail before reading the database.
    let last: { plan: RecoveryPlan; beganMs: number } | undefined
    const { reachedMs, ...compared } = await engine
      .compare(async (atMs) => {
        const latestMs = await waitUntilArchived(open, signal, quietMs)
        const plan = await read(signal, () => planRecovery(archive, atMs ?? latestMs, signal))
        last = { plan, beganMs: runtime.clock.monotonicMs() }
        return plan
      }, signal)
      .catch((error: unknown) => throwAfterMarking(error, last?.plan))
    if (last === undefined) throw new UnavailableError(`the engine ${engine.name} restored nothing`)
    return { ...(await recordDrill(last.plan, reachedMs, last.beganMs)), compared }
  }

  async function checkSource(): Promise<void> {
    missingLimit = undefined
    await engine.check()
    if (missingLimit === undefined || !node.isProduction) return
    // A failover to a server without the limit must not keep the service from starting.
    for (const generation of await listComplete()) {
      const manifest = await archive
        .read<Manifest>(manifestName(generation))
        .catch(ignoreUnreadable)
      if (manifest?.head.facts.isBounded === 'true') return
    }
    throw new ConfigurationError(
      `the backup "${name}" would fill the disk of its server whenever it stops or cannot upload, because ${missingLimit} is not set; ` +
        'set it on every server, to less than the free space',
    )
  }

  const open: OpenBackup = {
    node,
    settings,
    status,
    archive,
    engine,
    keyId: keys.keyIds[0] ?? '',
    checkSource,
    async readKeyIds(generation) {
      const baseKeyId = await archive.read(manifestName(generation)).then(
        ({ keyId }) => keyId,
        (error) => missingKeyOf(error) ?? ignoreUnreadable(error),
      )
      const logKeyId = (await archive.readLogEnd(generation.number))?.keyId
      return [...new Set([baseKeyId ?? [], logKeyId ?? []].flat())]
    },
    async compare(signal, isRequired) {
      const { end, quietMs = 0 } = (await read(signal, () => readNewest(open))) ?? {}
      const isIdle = runtime.clock.wallMs() - (end?.untilMs ?? 0) > quietMs
      if (isIdle && !isRequired) return undefined
      return compare(signal, quietMs).catch((error: unknown) => {
        if (isRequired || !(error instanceof UnavailableError && error.details?.isIdle)) throw error
        return undefined
      })
    },
    refuseFormerPrimary: (signal) => read(signal, () => refuseFormerPrimary(open)),
    async restore(into, atMs, signal, finish) {
      const isPath = typeof into === 'string'
      const target = isPath ? engine : await into.backupEngine(context)
      const plan = await read(signal, () => planRecovery(archive, atMs, signal))
      const emptied: string[] = []
      const reachedMs = await requireSameEngine(plan, target).restore(
        {
          ...plan,
          finish,
          onUnlogged: (tables) => emptied.push(...tables),
          onConfigMissing: (files) =>
            observer.event('backupConfigMissing', { name, files: files.join(', ') }),
        },
        isPath ? into : undefined,
      )
      observer.event('backupRestored', { name, reached: formatTime(reachedMs) })
      return { reached: new Date(reachedMs), unloggedTables: emptied }
    },
    drill: (atMs, signal, before) => drill(atMs, signal, before).catch(throwAfterMarking),
    markDamaged: (generation) =>
      archive.markDamaged(generation).catch((error: unknown) => status.onFailure('check', error)),
    async *windows() {
      for (const generation of await listComplete()) {
        const { number, sinceMs, verifiedMs, isDamaged } = generation
        const manifest = await archive
          .read<Manifest>(manifestName(generation))
          .catch(ignoreUnreadable)
        const needsOlderSecret = (await open.readKeyIds(generation)).some((id) => id !== open.keyId)
        const until = isDamaged ? undefined : dateOf(await readUntilMs(number))
        yield {
          since: new Date(sinceMs),
          until,
          verified: dateOf(verifiedMs),
          source: manifest?.head.source?.id,
          needsOlderSecret,
        }
      }
    },
    async latestMs() {
      const newest = (await listComplete()).at(-1)
      return (newest && (await readUntilMs(newest.number))) ?? 0
    },
    async refreshStatus() {
      const all = await listComplete()
      const gaps: { afterMs: number; beforeMs: number }[] = []
      let afterMs = Infinity
      for (const { number, sinceMs } of all.slice(-gapCheckMax)) {
        if (afterMs + 1 < sinceMs) gaps.push({ afterMs, beforeMs: sinceMs })
        afterMs = (await readUntilMs(number)) ?? sinceMs
      }
      status.update({
        generations: all.length,
        sinceMs: all[0]?.sinceMs,
        baseMs: all.at(-1)?.sinceMs,
        verifiedMs: all.findLast(({ verifiedMs }) => verifiedMs)?.verifiedMs,
        gaps,
      })
      return gaps
    },
  }
  return open
}
