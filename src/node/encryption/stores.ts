/**
 * Encryption at rest for the ports of a node: each store that holds values is wrapped once, whatever its engine.
 */

import type { Observer } from '../../observability/observer.ts'
import type { Encryption } from '../../ports/data/encryption.ts'
import type { Port, Stores } from '../../ports/driver.ts'
import { encryptedCache } from './cache.ts'
import { encryptedLogs, encryptedQueues } from './messages.ts'
import { encryptedRecords } from './records.ts'

type Wrapper<Store> = (inner: Store, encryption: Encryption, observer: Observer) => Store
export type WrapStore = <Name extends Port>(name: Name, store: Stores[Name]) => Stores[Name]

/** docs/guides/encryption.md says what stays readable in the other ports. */
const wrappers: { readonly [Name in Port]?: Wrapper<Stores[Name]> } = {
  records: encryptedRecords,
  queues: encryptedQueues,
  logs: encryptedLogs,
  cache: encryptedCache,
}

export function encryptedStores(encryption: Encryption, observer: Observer): WrapStore {
  const wrapped: { -readonly [Name in Port]?: Stores[Name] } = {}
  return (name, store) => {
    const made = wrapped[name] ?? wrappers[name]?.(store, encryption, observer) ?? store
    wrapped[name] = made
    return made
  }
}
