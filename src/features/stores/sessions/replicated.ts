/**
 * Replicated sessions keep their records on the disks of the nodes. Each record has a leader, and a write succeeds when a
 * majority has it. A failover therefore loses no logout, and the minority side of a partition responds with `unavailable`.
 */

import { requireObject, requireText } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { type ReplicaPlacement, validatePlacement } from '../../peer-to-peer/keyspace/placement.ts'
import { getReplicatedStore } from '../../peer-to-peer/keyspace/replicated-store.ts'
import { central, type SessionStorage, type SessionStore } from './session-store.ts'

export interface ReplicatedOptions extends ReplicaPlacement {
  /** The directory in which each member keeps its file. It must survive restarts. */
  readonly folder: string
}

const replicatedNames = optionNames<ReplicatedOptions>({
  members: true,
  copies: true,
  folder: true,
})

/**
 * A session store that is replicated on the disks of the named processes. Each call needs a majority of the replicas:
 * three tolerate the loss of one member, and two tolerate none.
 */
export function replicated(options: ReplicatedOptions): SessionStore {
  requireObject('options of replicated()', options, ['folder', 'members', 'copies'])
  const placement = validatePlacement('replicated()', options)
  requireText('folder of replicated()', options.folder, 1_000)
  requireKnownOptions('replicated()', options, replicatedNames)
  const store = { ...central(), ...placement, folder: options.folder, store: 'replicated', storage }
  return store
}

/** This is a method rather than a closure, so that two stores with equal options compare as equal. */
function storage(this: ReplicatedOptions, node: HoldfastNode, name: string): SessionStorage {
  const { members, copies, folder } = this
  const definition = { kind: 'sessions', name, members, copies, folder, timeoutMs: 5_000 }
  const { call } = getReplicatedStore(node, definition)
  const newVersion = (): bigint => BigInt(`0x${node.runtime.random.id('session-version')}`)
  const consistency = 'serial'
  return {
    async get(space, key) {
      const { values, tag = 0 } = await call({ key: `${space}/${key}`, consistency })
      return values[0] === undefined ? undefined : { key, value: values[0], version: BigInt(tag) }
    },
    async put({ space, key, value = null, expected, expiresInMs }) {
      const version = newVersion()
      const { status } = await call({
        key: `${space}/${key}`,
        consistency,
        value,
        ...(value !== null && { tag: String(version), retainMs: expiresInMs }),
        expected: expected === 'absent' ? null : String(expected),
      })
      return status === 'ok' ? version : undefined
    },
    add: (space, key) => call({ key: `${space}/${key}`, consistency, value: String(newVersion()) }),
  }
}
