/**
 * Tells from the stored name of a lease which lock it belongs to. It runs on the server and in the page.
 */
import { textMatcher } from '../../../../core/runtime/text/text-match.ts'

export const lockKinds = ['lock', 'semaphore', 'read-write', 'election', 'internal'] as const
export type LockKind = (typeof lockKinds)[number]

export interface LockName {
  /** The name in the store. */
  readonly lease: string
  readonly kind: LockKind
  /** For an internal lease, the whole stored name. */
  readonly name: string
  /** Absent for elections and internal leases. */
  readonly key?: string | undefined
}

const userPattern = /^(lock|semaphore|read-write|election)\/([^/]+)(?:\/(.*))?$/s
/** The callers of `backgroundLock`. Their names are a stored format. */
const backgroundPattern = /^lock\/(?:backup-[^/]+\/archiver|replication:([^/]+)\/\1)$/

export function parseLeaseName(lease: string): LockName {
  const [, kind, name, key] = userPattern.exec(lease) ?? []
  if (name === undefined || backgroundPattern.test(lease))
    return { lease, kind: 'internal', name: lease }
  return { lease, kind: kind as LockKind, name: name.replace(/%2[F5]/g, decodeURIComponent), key }
}

/** `order/42` */
export const lockLabel = ({ name, key }: LockName): string =>
  key === undefined ? name : `${name}/${key}`

export function lockMatcher(text = ''): (lock: LockName) => boolean {
  const words = (text.match(/\S+/g) ?? []).map(textMatcher)
  return (lock) => words.every((isIn) => isIn(`${lock.kind}/${lockLabel(lock)}`))
}
