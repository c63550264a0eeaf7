/**
 * Encryption at rest for the ports of a node: each store that holds values is wrapped once, whatever its engine.
 */

import type { Observer } from '../../core/observability/observer.ts'
import type { NodePort, NodeStores } from '../../core/ports/driver.ts'
import type { LogStore } from '../../core/ports/log-store.ts'
import type { QueueStore } from '../../core/ports/queue-store.ts'
import type { Keyring } from '../../core/primitives/encryption/keyring.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { encryptedCache } from './cache.ts'
import { encryptedLogs, encryptedQueues } from './messages.ts'
import { encryptedRecords } from './records.ts'
import { type EncryptionAccess, type NodeKeyring, withUsageTracking } from './rotation/usage.ts'

type SomeStores = { -readonly [Name in NodePort]?: NodeStores[Name] }
type Wrapper<Store> = (inner: Store, encryption: NodeKeyring, observer: Observer) => Store
export type WrapStore = <Name extends NodePort>(
  name: Name,
  store: NodeStores[Name],
) => NodeStores[Name]

/** docs/guides/node/encryption.md says what stays readable in the other ports. */
const wrappers: { readonly [Name in NodePort]?: Wrapper<NodeStores[Name]> } = {
  records: encryptedRecords,
  sessions: encryptedRecords,
  stores: encryptedRecords,
  idempotency: encryptedRecords,
  counters: encryptedRecords,
  queues: withNameTracking('queue', encryptedQueues),
  logs: withNameTracking('log', encryptedLogs),
  cache: encryptedCache,
}

export interface NodeEncryption {
  readonly encryption: NodeKeyring
  readonly wrap: WrapStore
}

export function createNodeEncryption(
  keys: Keyring,
  ports: Pick<EncryptionAccess, 'engineOf'> & { port(name: NodePort): Promise<unknown> },
  runtime: Pick<Runtime, 'tasks' | 'timers'>,
  observer: Observer,
): NodeEncryption {
  const raw: SomeStores = {}
  const wrapped: SomeStores = {}
  async function rawPort<Name extends NodePort>(name: Name): Promise<NodeStores[Name]> {
    await ports.port(name)
    return raw[name] as NodeStores[Name]
  }
  const encryption = withUsageTracking(
    keys,
    { engineOf: ports.engineOf, rawPort },
    runtime,
    observer,
  )
  return {
    encryption,
    wrap(name, store) {
      raw[name] = store
      const result = wrapped[name] ?? wrappers[name]?.(store, encryption, observer) ?? store
      wrapped[name] = result
      return result
    },
  }
}

/** Records each declared name for key rotation, because a broker cannot list its queues or logs. */
function withNameTracking<Store extends QueueStore | LogStore>(
  kind: string,
  wrapper: Wrapper<Store>,
): Wrapper<Store> {
  return (inner, encryption, observer) => {
    const store = wrapper(inner, encryption, observer)
    if (inner.storedValues !== undefined) return store
    async function declare(name: string, requested: object): Promise<unknown> {
      const settings = await store.declare(name, requested)
      encryption.recordUsage(kind, name)
      return settings
    }
    return { ...store, declare }
  }
}
