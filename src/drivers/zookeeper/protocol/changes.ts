/**
 * Writes of a session below its chroot, and the access lists of the nodes that they create.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { fallbackOn, NodeRefusedError } from './errors.ts'
import {
  type Acl,
  type Change,
  type Changed,
  pathOf,
  permissions,
  readAcl,
  readChangeResult,
  readMultiResults,
  requestTypes,
  typeOf,
  writeChange,
  writeMulti,
} from './requests.ts'
import type { ZookeeperSession } from './session.ts'

export interface Changes {
  change(change: Change): Promise<Changed>
  changeAll(changes: readonly Change[]): Promise<readonly Changed[]>
}

const openAcl: Acl = [{ permissions: permissions.all, scheme: 'world', id: 'anyone' }]
const creatorAcl: Acl = [{ permissions: permissions.all, scheme: 'auth', id: '' }]

const parentOf = (path: string): string => path.slice(0, path.lastIndexOf('/'))
export const belowChroot = (chroot: string, path: string): string =>
  chroot !== '' && path === '/' ? chroot : chroot + path

export function sessionChanges(
  session: Pick<ZookeeperSession, 'request'>,
  chroot: string,
  isLoggedIn: boolean,
): Changes {
  const access = isLoggedIn ? creatorAcl : openAcl

  function toAbsolute(change: Change): Change {
    const path = belowChroot(chroot, pathOf(change))
    if ('create' in change) return { ...change, create: chroot + change.create }
    return 'set' in change ? { ...change, set: path } : { ...change, delete: path }
  }
  const toRelative = ({ path, stat }: Changed): Changed => ({
    path: path.slice(chroot.length) || '/',
    stat,
  })

  /** The creator gets all permissions. Those who may create in the parent keep their permissions within `mask`. */
  async function sharedAccess(path: string, mask: number): Promise<Acl> {
    const parent = parentOf(path) || '/'
    const request = { type: requestTypes.getAccess, path: parent, repeatable: true }
    const inherited = await session
      .request({ ...request, write: (to) => void to.text(parent), read: readAcl })
      .catch((error: unknown) => {
        if (error instanceof ConfigurationError) return [] // the parent is not readable
        throw error
      })
    // Servers show a digest as `user:x` to all but administrators.
    const creators = inherited.filter(
      (entry) => entry.permissions & permissions.create && !entry.id.endsWith(':x'),
    )
    const kept = creators.map((entry) => ({
      ...entry,
      permissions: entry.permissions & mask,
    }))
    return [...creatorAcl, ...kept]
  }

  function send(change: Change, granted: Acl): Promise<Changed> {
    return session.request({
      type: typeOf(change),
      path: pathOf(change),
      write: (to) => void writeChange(to, change, granted),
      read: (from) => toRelative(readChangeResult(from, change)),
    })
  }

  function write(change: Change): Promise<Changed> {
    if (!(isLoggedIn && 'create' in change && (change.shared || change.inheritsAcl)))
      return send(change, access)
    const mask = change.inheritsAcl ? permissions.all : permissions.create | permissions.read
    return sharedAccess(change.create, mask).then((granted) => send(change, granted))
  }

  /** For a node whose parent is the chroot or above it: creates that parent if it is missing. */
  async function writeWithParent(change: Change): Promise<Changed> {
    const parent = parentOf(pathOf(change))
    try {
      return await write(change)
    } catch (error) {
      if (!(error instanceof NodeRefusedError && error.reason === 'no-node') || !parent) throw error
    }
    const creation = { create: parent, value: '', shared: true }
    await writeWithParent(creation).catch(fallbackOn('node-exists', undefined))
    return write(change)
  }

  return {
    change(input) {
      const change = toAbsolute(input)
      const isAtTop = 'create' in change && parentOf(change.create) === chroot
      return isAtTop ? writeWithParent(change) : write(change)
    },
    changeAll(input) {
      const changes = input.map(toAbsolute)
      return session.request({
        type: requestTypes.multi,
        path: changes[0] && pathOf(changes[0]),
        write: (to) => void writeMulti(to, changes, access),
        read: (from, zxid) => readMultiResults(from, changes, zxid).map(toRelative),
      })
    },
  }
}
