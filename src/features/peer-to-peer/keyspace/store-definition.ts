/**
 * The definition of a replicated store, which its part and its host share.
 */
import type { KeyspaceSettings } from '../../../core/protocols/keyspace/types.ts'
import type { ReplicaPlacement } from './placement.ts'

export interface StoreDefinition
  extends ReplicaPlacement,
    Pick<KeyspaceSettings, 'timeoutMs' | 'quorum' | 'keepsSiblings' | 'sizeMax' | 'evicts'> {
  readonly kind: string
  readonly name: string
  /** Without a folder, the replicas are in memory only. */
  readonly folder?: string
}
