/**
 * A backup with its archive and its engine opened: restores, drills, and the moments that can be restored.
 */
import { InvalidArgumentError } from '../../errors.ts'
import type { BackupEngine, BackupSource } from '../../ports/data/backup-engine.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { type Archive, archiveIn, isComplete } from './archive.ts'
import type { BackupSettings } from './options.ts'
import { moment, type RecoveryPlan, recoveryPlan } from './recovery-plan.ts'
import type { BackupStatus, Progress } from './status.ts'

export interface Verified {
  readonly reached: Date
  /** Of the restore and the check: about what a real restore takes. */
  readonly durationMs: number
}

/** The moments of one generation, both included. Damage between them shows only in a restore or a drill. */
export interface RecoveryWindow {
  readonly since: Date
  /** `undefined` if the end of the log is damaged. */
  readonly until: Date | undefined
  /** The latest moment that a drill has restored. */
  readonly verified: Date | undefined
}

export interface OpenBackup {
  readonly node: HoldfastNode
  readonly settings: BackupSettings
  readonly status: BackupStatus
  readonly archive: Archive
  readonly engine: BackupEngine
  restore(into: BackupSource | string, atMs: number | undefined, signal: AbortSignal): Promise<Date>
  /** @param before leaves out the generations from this number on. */
  drill(atMs: number | undefined, signal: AbortSignal, before?: number): Promise<Verified>
  windows(): AsyncIterable<RecoveryWindow>
  /** The latest moment that can be restored, or 0. */
  latestMs(): Promise<number>
  /** Updates the status from the archive. @returns the gaps between the latest generations. */
  survey(): Promise<NonNullable<Progress['gaps']>>
}

const surveyedMax = 10

/** One folder, whatever the name is. */
const folderOf = (name: string): string => encodeURIComponent(name).replaceAll('.', '%2E')
const dateOf = (ms: number | undefined) => (ms === undefined ? undefined : new Date(ms))

export async function openBackup(
  node: HoldfastNode,
  settings: BackupSettings,
  status: BackupStatus,
): Promise<OpenBackup> {
  const { runtime, observer } = node
  const { name, from, to, scratchFolder, unloggedTables } = settings
  const prefix = `holdfast/backups/${folderOf(node.namespace)}/${folderOf(name)}`
  const archive = archiveIn(await to.objectStore(), prefix)
  const unbounded = (setting: string) => observer.event('backupUnbounded', { name, setting })
  const context = { runtime, id: archive.location, scratchFolder, unloggedTables, unbounded }
  const engine = await from.backupEngine(context)
  const complete = async () => (await archive.generations()).filter(isComplete)
  const untilMsOf = async (number: number) => (await archive.logEnd(number))?.untilMs
  status.update({ engine: engine.name, location: archive.location })

  function fitting(plan: RecoveryPlan, target: BackupEngine): BackupEngine {
    if (plan.engine === target.name) return target
    throw new InvalidArgumentError(
      `the backup "${name}" cannot be restored into ${target.name}; expected ${plan.engine}`,
    )
  }

  return {
    ...{ node, settings, status, archive, engine },
    async restore(into, atMs, signal) {
      const isPath = typeof into === 'string'
      const target = isPath ? engine : await into.backupEngine(context)
      const plan = await recoveryPlan(archive, atMs, signal)
      const reachedMs = await fitting(plan, target).restore(plan, isPath ? into : undefined)
      observer.event('backupRestored', { name, reached: moment(reachedMs) })
      return new Date(reachedMs)
    },
    async drill(atMs, signal, before) {
      const beganMs = runtime.clock.monotonicMs()
      const plan = await recoveryPlan(archive, atMs, signal, before)
      const reachedMs = await fitting(plan, engine).drill(plan)
      const durationMs = Math.round(runtime.clock.monotonicMs() - beganMs)
      await archive.markVerified(plan.generation, plan.atMs)
      status.update({ drillMs: durationMs, verifiedMs: plan.atMs })
      observer.measure('backupDrillMs', durationMs, { name })
      observer.event('backupVerified', { name, reached: moment(reachedMs), durationMs })
      return { reached: new Date(reachedMs), durationMs }
    },
    async *windows() {
      for (const { number, sinceMs, verifiedMs } of await complete()) {
        const until = dateOf(await untilMsOf(number))
        yield { since: new Date(sinceMs), until, verified: dateOf(verifiedMs) }
      }
    },
    async latestMs() {
      const newest = (await complete()).at(-1)
      return (newest && (await untilMsOf(newest.number))) ?? 0
    },
    async survey() {
      const all = await complete()
      const gaps: { afterMs: number; beforeMs: number }[] = []
      let afterMs = Infinity
      for (const { number, sinceMs } of all.slice(-surveyedMax)) {
        if (afterMs + 1 < sinceMs) gaps.push({ afterMs, beforeMs: sinceMs })
        afterMs = (await untilMsOf(number)) ?? sinceMs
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
}
