/** Where the keys of leases are: in the namespace, or where etcd's `concurrency.Mutex` has them. */
import type { LockFormat } from '../shared/coordination/existing-options.ts'
import type { Share } from '../shared/coordination/lease-order.ts'
import { keyPrefix } from './names.ts'
import { type KeyRange, type KeyValue, keysBelow } from './protocol/transaction.ts'

export interface LeaseLayout {
  /** What precedes a name in its keys. */
  readonly prefix: string
  /** The keys behind which an attempt waits. */
  queueRange(name: string): KeyRange
  keyOf(name: string, attemptId: string): string
  /** `undefined` if the key is neither a holder nor a waiter. */
  nameOf(entry: KeyValue): string | undefined
  /** Where a listing continues after this key, without `prefix`. */
  cursorOf(entry: KeyValue): string
  shareOf(entry: KeyValue): Share
  holderOf(entry: KeyValue): string
}

const parseHolder = ({ value }: KeyValue): string => value.slice(value.indexOf(' ') + 1)

export function ownLayout(namespace: string): LeaseLayout {
  const prefix = keyPrefix(namespace, 'leases/')
  const nameOf = ({ key }: KeyValue): string => key.slice(prefix.length, key.lastIndexOf('\0'))
  return {
    prefix,
    queueRange: (name) => keysBelow(`${prefix}${name}\0`),
    keyOf: (name, attemptId) => `${prefix}${name}\0${attemptId}`,
    nameOf,
    cursorOf: nameOf,
    shareOf: ({ value }) => Number(value.slice(0, value.indexOf(' '))),
    holderOf: parseHolder,
  }
}

export const etcdFormat: LockFormat = {
  driver: 'etcd()',
  format: 'etcd',
  example: '/locks/order/{key}',
}

const isOurs = ({ key }: KeyValue): boolean => /\/holdfast-[\w-]+$/.test(key)

/**
 * The oldest key below `NAME/` holds a mutex. etcd's clients name a key after its lease, in hexadecimal. Holdfast names it after
 * the attempt, because the attempts of a process share a lease.
 */
export const mutexLayout: LeaseLayout = {
  prefix: '',
  queueRange: (name) => keysBelow(`${name}/`),
  keyOf: (name, attemptId) => `${name}/holdfast-${attemptId}`,
  nameOf(entry) {
    const { key, lease } = entry
    const isLock = lease !== 0n && (isOurs(entry) || key.endsWith(`/${lease.toString(16)}`))
    return isLock ? key.slice(0, key.lastIndexOf('/')) : undefined
  },
  cursorOf: ({ key }) => key,
  shareOf: () => 1,
  holderOf: (entry) =>
    isOurs(entry) ? parseHolder(entry) : `etcd lease ${entry.lease.toString(16)}`,
}
