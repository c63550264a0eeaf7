/**
 * The status of a backup in this process: what fails, as events, and a snapshot for the console.
 */

import { errorFields, errorMessage } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { BackupSettings } from './options.ts'

export type Step = 'start' | 'log' | 'base' | 'check' | 'drill' | 'retention'

/** What the process that makes the backup knows of the archive. */
export interface Progress {
  readonly engine?: string
  readonly location?: string
  readonly generations?: number
  readonly sinceMs?: number | undefined
  readonly baseMs?: number | undefined
  readonly untilMs?: number
  readonly verifiedMs?: number | undefined
  readonly drillMs?: number
  /** The times without a log between the latest ten generations. */
  readonly gaps?: readonly { readonly afterMs: number; readonly beforeMs: number }[]
}

export interface BackupStatus {
  update(progress: Progress): void
  onFailure(step: Step, error: unknown): void
  onSuccess(step: Step): void
  /** Warns about an upload that hangs. The step does not fail, because the upload may just be large. */
  watch<Result>(call: Promise<Result>): Promise<Result>
  /** The last error of each step that fails now. */
  readonly failures: ReadonlyMap<Step, unknown>
  snapshot(): object
}

export function createBackupStatus(node: HoldfastNode, settings: BackupSettings): BackupStatus {
  const { name, everyMs, logEveryMs, retainMs } = settings
  const failures = new Map<Step, unknown>()
  const uploads = trackOutage(node, { task: `log upload of backup "${name}"` })
  const current: Progress = {}
  return {
    failures,
    update: (progress) => void Object.assign(current, progress),
    onFailure(step, error) {
      failures.set(step, error)
      node.observer.count('backupFailures', { name, step })
      // Each failure is reported: the steps back off by themselves, and two failures rarely have one cause.
      node.observer.event('backupFailed', { name, step, ...errorFields(error) })
    },
    onSuccess(step) {
      if (!failures.delete(step)) return
      node.observer.event('backgroundRecovered', {
        task: `step ${step} of backup "${name}"`,
        name,
        step,
      })
    },
    async watch(call) {
      const result = await uploads.watch(call)
      uploads.recovered()
      return result
    },
    snapshot: () => ({
      name,
      everyMs,
      logEveryMs,
      retainMs,
      ...current,
      failures: [...failures].map(([step, error]) => ({ step, error: errorMessage(error) })),
    }),
  }
}
