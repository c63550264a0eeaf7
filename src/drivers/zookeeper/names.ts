/**
 * The path layout in ZooKeeper, which is a stored format.
 * Names are URL-encoded, and all paths are relative to the chroot.
 *
 *     /holdfast/shop/base                              the offset of tokens, versions and incarnations
 *     /holdfast/shop/leases/NAME/SHARE.ATTEMPT.NUMBER  a holder or waiter: the holder
 *     /holdfast/shop/sessions/NUMBER                   a session of the registry: its owner
 *     /holdfast/shop/registry/KEY                      an incarnation, a space and the value
 *     /holdfast/shop/records/SPACE/KEY                 the expiry in ms since 1970 (0: never), a space, the value
 *     /holdfast/shop/additions/SPACE NUL KEY NUL ID    the same for the result of an addition
 *     /holdfast/shop/ends/HOUR/NUMBER                  the path of a znode that expires by then
 *     /holdfast/shop/wakes/SPACE                       written to notify the watchers of a space
 */
import { OutcomeUnknownError } from '../../core/errors/errors.ts'
import type { Clock } from '../../core/runtime/clock.ts'
import type { ZookeeperClient } from './client.ts'
import { fallbackOn } from './protocol/errors.ts'
import type { Change, Changed, NodeKind } from './protocol/requests.ts'

/** Dots are escaped, because `.` and `..` are not valid znode names. */
export const encodeName = (name: string): string => encodeURIComponent(name).replaceAll('.', '%2E')
export const decodeName = (name: string): string => decodeURIComponent(name)

/** The parent of all namespaces, which may belong to different users. */
const top = '/holdfast'

export const rootOf = (namespace: string): string => `${top}/${encodeName(namespace)}`

type Creation = Extract<Change, { readonly create: string }>

/** Creates a znode and its missing ancestors. `parent` is the kind of the direct parent. */
export async function createBelow(
  client: ZookeeperClient,
  creation: Creation,
  parent: NodeKind = 'persistent',
): Promise<Changed> {
  for (let tries = 1; ; tries += 1) {
    const created = await client.change(creation).catch(fallbackOn('no-node', undefined))
    if (created !== undefined) return created
    // The server may delete an empty container before its child is created.
    if (tries > 3) throw new OutcomeUnknownError(`ZooKeeper does not keep ${creation.create}`)
    await ensure(
      client,
      creation.create.slice(0, creation.create.lastIndexOf('/')),
      parent,
      creation.inheritsAcl,
    )
  }
}

export async function ensure(
  client: ZookeeperClient,
  path: string,
  kind: NodeKind = 'persistent',
  inheritsAcl = false,
): Promise<void> {
  const creation = { create: path, value: '', kind, shared: path === top, inheritsAcl }
  // Outside the namespace, any ancestor can be named after a key, and must not stay for ever.
  await createBelow(client, creation, inheritsAcl ? kind : 'persistent').catch(
    fallbackOn('node-exists', undefined),
  )
}

/**
 * The wall time in ms × 1,024 when the namespace was first used. Numbers of transactions are added to it, so those of a
 * new store start above those of the old one.
 */
export async function numberBase(
  client: ZookeeperClient,
  namespace: string,
  clock: Pick<Clock, 'wallMs'>,
): Promise<bigint> {
  const path = `${rootOf(namespace)}/base`
  const existing = await client.get(path)
  if (existing) return BigInt(existing.value)
  const value = String(BigInt(Math.floor(clock.wallMs())) * 1_024n)
  await createBelow(client, { create: path, value }).catch(fallbackOn('node-exists', undefined))
  await client.sync(path)
  const stored = await client.get(path)
  if (stored === undefined)
    throw new OutcomeUnknownError(`ZooKeeper did not return the node ${path}`)
  return BigInt(stored.value)
}
