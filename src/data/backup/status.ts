/**
 * The status of a backup in this process: what fails, as events, and a snapshot for the console.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import type { BackupSettings } from './options.ts'

export type Step = 'start' | 'log' | 'base' | 'drill' | 'retention'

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
  failed(step: Step, error: unknown): void
  succeeded(step: Step): void
  /** The last error of each step that fails now. */
  readonly failures: ReadonlyMap<Step, unknown>
  snapshot(): object
}

const messageOf = (error: unknown): string =>
  error instanceof Error ? error.message : String(error)

export function backupStatus({ observer }: HoldfastNode, settings: BackupSettings): BackupStatus {
  const { name, everyMs, logEveryMs, retainMs } = settings
  const failures = new Map<Step, unknown>()
  const known: Progress = {}
  return {
    failures,
    update: (progress) => void Object.assign(known, progress),
    failed(step, error) {
      failures.set(step, error)
      observer.count('backupFailures', { name, step })
      observer.event('backupFailed', { name, step, error: messageOf(error) })
    },
    succeeded: (step) => void failures.delete(step),
    snapshot: () => ({
      ...{ name, everyMs, logEveryMs, retainMs, ...known },
      failures: [...failures].map(([step, error]) => ({ step, error: messageOf(error) })),
    }),
  }
}
