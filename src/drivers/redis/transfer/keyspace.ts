/**
 * All keys of a namespace, for `holdfast uninstall`.
 */
import { joinedNamesSpace } from '../../../core/ports/queue-store.ts'
import type { Keyspace } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { markerKeys, moveMarkerKey } from '../namespace/markers.ts'
import { escapeGlob, isNamespaceKey } from '../namespace/prefix-move.ts'
import { scanKeys } from './scan.ts'

const rootOf = (namespace: string): string => namespace.replace(/(?<=.)[:/].*/s, '')

export function redisKeyspace(
  connection: RedisConnection,
  namespace: string,
  listNamespaces: () => Promise<readonly string[]>,
): Keyspace {
  const [format, prefixMarker] = markerKeys(namespace)
  /** They say that a removal is unfinished, and that the namespace exists, so they go last. */
  const markers = [moveMarkerKey(namespace), prefixMarker, format]
  const unlink = (key: string) => connection.command('UNLINK', connection.keyPrefix + key)

  async function* dataKeys(): AsyncIterable<readonly string[]> {
    const longer = (await listNamespaces()).filter(
      (other) => other.startsWith(`${namespace}:`) || other.startsWith(`${namespace}/`),
    )
    const owners = `:${scopeOf(namespace, joinedNamesSpace)}}`
    function isOwn(key: string): boolean {
      if (key.startsWith(`{${namespace}:rates}saved:`)) return true
      if (!isNamespaceKey(namespace, key) || markers.includes(key) || key.includes(owners))
        return false
      // Every key of a queue or topic has a part after its hash tag.
      if (key.startsWith(`{${namespace}:`) && !key.includes('}:') && namespace !== 'holdfast')
        return false
      return !longer.some((other) => isNamespaceKey(other, key))
    }
    for await (const keys of scanKeys(connection, `*${escapeGlob(namespace)}:*`))
      yield keys.filter(isOwn)
  }

  /** `shop` and `shop:eu` keep the owners of their names in a space of `shop`, which goes with the last of them. */
  async function deleteOwnersIfLast(): Promise<void> {
    const root = rootOf(namespace)
    const others = (await listNamespaces()).filter((other) => other !== namespace)
    if (others.some((other) => rootOf(other) === root)) return
    const pattern = `{holdfast:records*:${escapeGlob(scopeOf(root, joinedNamesSpace))}}:*`
    for await (const keys of scanKeys(connection, pattern)) await Promise.all(keys.map(unlink))
  }

  return {
    async count() {
      let count = 0
      for await (const keys of dataKeys()) count += keys.length
      for (const key of markers)
        count += Number(await connection.command('EXISTS', connection.keyPrefix + key))
      return count
    },
    async delete() {
      for await (const keys of dataKeys()) await Promise.all(keys.map(unlink))
      await deleteOwnersIfLast()
      for (const key of markers) await unlink(key)
    },
  }
}
