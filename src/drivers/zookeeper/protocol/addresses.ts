/**
 * The servers of an ensemble, and the chroot that may follow their addresses: `zk-1:2181/apps/shop`.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { formatServer } from '../../shared/credentials.ts'
import type { Server } from './connection.ts'

export interface Ensemble {
  readonly servers: readonly Server[]
  /** Empty, or a path without a slash at its end. */
  readonly chroot: string
}

/** @throws {InvalidArgumentError} */
export function requireEnsemble(addresses: readonly string[]): Ensemble {
  const chroots = new Set<string>()
  const servers = addresses.map((address) => {
    const [, host = '', port = '', path = ''] =
      /^\[?([^\s/@]+?)\]?:(\d{1,5})(\/[^@]*)?$/.exec(address) ?? []
    if (host === '' || Number(port) === 0 || Number(port) > 65_535) {
      const expected = 'expected host:port or host:port/chroot'
      throw new InvalidArgumentError(
        `a server of zookeeper() is ${formatServer(address)}; ${expected}`,
      )
    }
    const chroot = path.replace(/\/$/, '')
    if (chroot !== '') chroots.add(requireChroot(chroot))
    return { host, port: Number(port) }
  })
  if (chroots.size > 1) {
    throw new InvalidArgumentError(
      'the servers of zookeeper() have different chroots; expected one',
    )
  }
  const [chroot = ''] = chroots
  return { servers, chroot }
}

/** Servers also refuse surrogates, private characters and U+FFF0 to U+FFFF. A comma is a misplaced list of servers. */
const isName = (name: string): boolean =>
  !/^\.{0,2}$|[,\p{Cc}\p{Cs}\p{Co}\u{FFF0}-\u{10FFFF}]/u.test(name)

function requireChroot(chroot: string): string {
  if (chroot.slice(1).split('/').every(isName)) return chroot
  throw new InvalidArgumentError(
    `the chroot of zookeeper() is ${formatServer(chroot)}; expected one path after the last server, such as /apps/shop`,
  )
}
