/**
 * Encryption at rest for the ports of a node: each store that holds values is wrapped once, whatever its engine.
 */

import type { Observer } from '../../observability/observer.ts'
import type { Port, Stores } from '../../ports/driver.ts'
import type { LogStore } from '../../ports/log-store.ts'
import type { QueueStore } from '../../ports/queue-store.ts'
import type { Keyring } from '../../primitives/encryption/keyring.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { encryptedCache } from './cache.ts'
import { encryptedLogs, encryptedQueues } from './messages.ts'
import { encryptedRecords } from './records.ts'
import { type EncryptionAccess, type NodeKeyring, notingKeyring } from './rotation/usage.ts'

type SomeStores = { -readonly [Name in Port]?: Stores[Name] }
type Wrapper<Store> = (inner: Store, encryption: NodeKeyring, observer: Observer) => Store
export type WrapStore = <Name extends Port>(name: Name, store: Stores[Name]) => Stores[Name]

/** docs/guides/encryption.md says what stays readable in the other ports. */
const wrappers: { readonly [Name in Port]?: Wrapper<Stores[Name]> } = {
  records: encryptedRecords,
  queues: notingNames('queue', encryptedQueues),
  logs: notingNames('log', encryptedLogs),
  cache: encryptedCache,
}

export interface NodeEncryption {
  readonly encryption: NodeKeyring
  readonly wrap: WrapStore
}

export function nodeEncryption(
  keys: Keyring,
  ports: Pick<EncryptionAccess, 'engineOf'> & { port(name: Port): Promise<unknown> },
  runtime: Pick<Runtime, 'tasks' | 'timers'>,
  observer: Observer,
): NodeEncryption {
  const raw: SomeStores = {}
  const wrapped: SomeStores = {}
  async function rawPort<Name extends Port>(name: Name): Promise<Stores[Name]> {
    await ports.port(name)
    return raw[name] as Stores[Name]
  }
  const encryption = notingKeyring(keys, { engineOf: ports.engineOf, rawPort }, runtime, observer)
  return {
    encryption,
    wrap(name, store) {
      raw[name] = store
      const made = wrapped[name] ?? wrappers[name]?.(store, encryption, observer) ?? store
      wrapped[name] = made
      return made
    },
  }
}

/** Records each declared name for key rotation, because a broker cannot list its queues or logs. */
function notingNames<Store extends QueueStore | LogStore>(
  kind: string,
  wrapper: Wrapper<Store>,
): Wrapper<Store> {
  return (inner, encryption, observer) => {
    const store = wrapper(inner, encryption, observer)
    if (inner.storedValues !== undefined) return store
    async function declare(name: string, wanted: object): Promise<unknown> {
      const settings = await store.declare(name, wanted)
      encryption.note(kind, name)
      return settings
    }
    return { ...store, declare }
  }
}
