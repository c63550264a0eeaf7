/**
 * Locks as lines for a terminal.
 */
import type { StoredHolder, StoredLock } from '../../console/work/locks/types.ts'
import { joinFields } from '../work/format.ts'

const formatSeconds = (label: string, ms: number | undefined): string =>
  ms === undefined ? '' : `${label} ${(ms / 1_000).toFixed(1)} s`

export const formatName = ({ kind, name, key }: StoredLock): string => joinFields(kind, name, key)

const formatHolder = ({ holder, token, heldMs, remainingMs }: StoredHolder): string =>
  joinFields(
    holder,
    token && `token ${token}`,
    formatSeconds('held for', heldMs),
    formatSeconds('expires in', remainingMs),
  )

export function formatSummary(lock: StoredLock): string {
  const { holders, waiters = [] } = lock
  return joinFields(
    formatName(lock),
    ...(holders.length === 1 ? holders.map(formatHolder) : [`${holders.length} holders`]),
    waiters.length > 0 ? `${waiters.length} waiting` : '',
  )
}

export function formatDetail(lock: StoredLock): string[] {
  const [holds, waits] = lock.kind === 'election' ? ['leader', 'candidate'] : ['holder', 'waiter']
  const waiters = lock.waiters?.map(({ holder, waitedMs }) =>
    joinFields(waits, holder || '(unnamed)', formatSeconds('waiting for', waitedMs)),
  )
  const lines = [
    ...lock.holders.map((holder) => joinFields(holds, formatHolder(holder))),
    ...(waiters ?? [`this engine does not list ${waits}s`]),
  ]
  return [formatName(lock), ...lines.map((line) => `  ${line}`)]
}
