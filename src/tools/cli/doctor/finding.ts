/**
 * The result of one check of `holdfast doctor`.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'

export type CheckedDatabase = Pick<DatabaseStore, 'dialect' | 'schema' | 'run'>

export interface Finding {
  /** `bad`: data would be lost, or cannot be kept at all. */
  readonly verdict: 'good' | 'doubtful' | 'bad'
  /** A machine-readable name for what was checked. */
  readonly subject: string
  /** The value of the setting, if the finding is about a server. */
  readonly found?: string
  /** `host:port`, if the engine has several servers. */
  readonly server?: string
  readonly text: string
  /** How to fix the problem. */
  readonly remedy?: string
}

export function formatSize(bytes: number): string {
  const units = ['bytes', 'kB', 'MB', 'GB', 'TB'] as const
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(bytes, 1)) / 3))
  const digits = power === 0 ? 0 : 1
  return `${(bytes / 1_000 ** power).toFixed(digits)} ${units[power]}`
}
