/**
 * Which stored names are ambiguous. Some formats join namespace and name with a separator that both may contain, so the queue
 * `eu:orders` of `shop` has the stored name of the queue `orders` of `shop:eu`. All other formats escape or count characters.
 */
import { homeOf } from '../../ports/data/encryption.ts'
import type { Port } from '../../ports/driver.ts'

export interface JoinedName {
  /** Names of one kind share tables or keys. */
  readonly kind: string
  readonly text: string
  /** The lengths of all namespaces that can give this text. */
  readonly splits: readonly number[]
}

/** The port whose engine records the owner, by kind of feature. Those with `records` write to databases outside the node. */
export const claimPorts: ReadonlyMap<string, Port> = new Map([
  ['queue', 'queues'],
  ['topic', 'logs'],
  ['outbox', 'database'],
  ['inbox', 'database'],
  ['transactional-message', 'database'],
  ['aggregate', 'database'],
  ['projection', 'database'],
  ['audit-log', 'database'],
  ['gapless-sequence', 'database'],
  ['participant', 'database'],
  ['transactional workflow', 'records'],
  ['atomic commit', 'records'],
  ['shards', 'records'],
])

function ambiguous(kind: string, text: string, separator: RegExp): JoinedName | undefined {
  const splits = Array.from(text.matchAll(separator), ({ index }) => index).filter((at) => at > 0)
  return splits.length > 1 ? { kind, text, splits } : undefined
}

/** @returns `undefined` if no other namespace can have the same stored name. */
export function joinedName(
  engine: string,
  namespace: string,
  kind: string,
  name: string,
): JoinedName | undefined {
  const home = kind === 'queue' || kind === 'outbox' ? homeOf(name) : name
  if (kind !== 'queue' && kind !== 'topic') return ambiguous(kind, `${namespace}/${home}`, /\//g)
  if (engine === 'redis') {
    const text = `${namespace}:${kind === 'queue' ? 'queue' : 'log'}:${home}`
    return ambiguous('key', text, /:(?=queue:|log:)/g)
  }
  if (!['postgres', 'mysql', 'mariadb'].includes(engine)) return undefined
  return ambiguous(kind, `${namespace}:${home}`, /:/g)
}
