/**
 * The key layout in etcd, which is a stored format.
 *
 *     holdfast/4:shop:base                       the offset of tokens, versions and incarnations
 *     holdfast/4:shop:leases/NAME NUL ATTEMPT    a holder or waiter: its share, a space and the holder
 *     holdfast/4:shop:sessions/LEASE             a session of the registry: its owner
 *     holdfast/4:shop:registry/KEY               an incarnation, a space and the value
 *     holdfast/4:shop:records/SPACE NUL KEY      the expiry in ms since 1970 (0: never), a space and the value
 *     holdfast/4:shop:additions/SPACE NUL KEY NUL ID    the same for the result of an addition
 *     holdfast/4:shop:wakes/SPACE                written to notify the watchers of a space
 */

import { OutcomeUnknownError } from '../../core/errors/errors.ts'
import type { Clock } from '../../core/runtime/clock.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import { scopeOf } from '../shared/names.ts'
import type { EtcdClient } from './client.ts'

type Kind = 'base' | 'leases/' | 'sessions/' | 'registry/' | 'records/' | 'additions/' | 'wakes/'

export const keyPrefix = (namespace: string, kind: Kind): string =>
  `holdfast/${scopeOf(namespace, '')}${kind}`

/**
 * The wall time in ms × 1,024 when the namespace was first used. Revisions are added to it, so numbers of a new store
 * start above those of the old one.
 */
export function numberBase(
  client: EtcdClient,
  namespace: string,
  clock: Pick<Clock, 'wallMs'>,
): () => Promise<bigint> {
  const key = keyPrefix(namespace, 'base')
  async function read(): Promise<bigint> {
    // Read first: a server at its quota refuses every transaction that contains a write.
    const [existing] = (await client.get({ key })).answers[0]?.found ?? []
    if (existing !== undefined) return BigInt(existing.value)
    const start = BigInt(Math.floor(clock.wallMs())) * 1_024n
    const { answers } = await client.transact({
      compare: [{ keys: { key }, of: 'create', is: 'equal', to: 0n }],
      success: [{ put: key, value: String(start) }, { get: { key } }],
      failure: [{ get: { key } }],
    })
    const [stored] = answers.at(-1)?.found ?? []
    if (stored === undefined) throw new OutcomeUnknownError(`etcd did not return the key ${key}`)
    return BigInt(stored.value)
  }
  return openOnce(read)
}
