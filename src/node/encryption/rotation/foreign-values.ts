/**
 * A scan of `shop` also meets rows of `shop:eu` and `shop/eu`. A rotation must neither count them nor encrypt them with its secret.
 */
import type { StoredValue } from '../../../core/ports/data/stored-values.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'

/** Maps a kind of value to its feature, for places that contain the feature's plain name. */
const byName: Readonly<Record<string, string>> = {
  queue: 'queue',
  reason: 'queue',
  log: 'topic',
  event: 'aggregate',
  snapshot: 'aggregate',
  outbox: 'outbox',
}
/** The same for places with `NAMESPACE/NAME`. */
const byPath: Readonly<Record<string, string>> = {
  reason: 'outbox',
  audit: 'audit-log',
  effect: 'participant',
  'workflow-step': 'transactional workflow',
}

export function createForeignValueCheck(
  node: HoldfastNode,
): (value: StoredValue) => Promise<boolean> | undefined {
  const prefix = `${node.namespace}/`
  const cache = new Map<string, Promise<boolean> | undefined>()
  return ({ place: [kind = '', text = ''] }) => {
    const isPath = Object.hasOwn(byPath, kind) && text.startsWith(prefix)
    const [feature, name] = isPath
      ? [byPath[kind], text.slice(prefix.length)]
      : [byName[kind], text]
    if (feature === undefined) return undefined
    const key = `${feature}/${name}`
    if (!cache.has(key)) cache.set(key, node.nameClaims?.isForeign(feature, name))
    return cache.get(key)
  }
}
