/**
 * Session guarantees (Terry et al., 1994). The versions of a key must increase in the order in which the store applied its
 * writes.
 */
import { type CheckReport, createFindings } from './findings.ts'

export interface SessionStep {
  readonly process: number | string
  readonly type: 'read' | 'write'
  readonly key: string
  /** The version that a write created or that a read saw (0 if none). */
  readonly version: number
}

export type SessionFinding =
  'read your writes' | 'monotonic reads' | 'monotonic writes' | 'writes follow reads'

/**
 * Checks the four session guarantees for each key separately. Use `checkCausal` for the order between keys.
 * @param history the completed steps, in the order in which each process took them
 */
export function checkSession(history: readonly SessionStep[]): CheckReport<SessionFinding> {
  const found = createFindings<SessionFinding>()
  const sessions = new Map<number | string, Map<string, { read: number; written: number }>>()
  for (const { process, type, key, version } of history) {
    const session = sessions.get(process) ?? new Map<string, { read: number; written: number }>()
    sessions.set(process, session)
    const last = session.get(key) ?? { read: 0, written: 0 }
    session.set(key, last)
    const who = `process ${process}, "${key}"`
    if (type === 'read') {
      if (version < last.written) {
        found.add('read your writes', `${who}: wrote ${last.written}, then read ${version}`)
      }
      if (version < last.read) {
        found.add('monotonic reads', `${who}: read ${last.read}, then ${version}`)
      }
      last.read = Math.max(last.read, version)
      continue
    }
    if (version <= last.written) {
      found.add('monotonic writes', `${who}: wrote ${last.written}, then ${version}`)
    }
    if (version <= last.read) {
      found.add('writes follow reads', `${who}: read ${last.read}, then wrote ${version}`)
    }
    last.written = Math.max(last.written, version)
  }
  return found.report(history.length > 0)
}
