/**
 * Several memcached servers as one connection. Each item belongs to one server, by rendezvous hashing, and does not move
 * when that server fails: it would return with an old value, or as a second copy of a lock.
 */
import { createHash } from 'node:crypto'
import { errorMessage } from '../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf } from '../../core/errors/errors.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Credentials } from '../shared/credentials.ts'
import { type MemcachedConnection, memcachedConnection, type Reply } from './client.ts'
import { changesItem } from './replies.ts'

export interface MemcachedServers extends MemcachedConnection {
  /** Absent if there is only one. */
  readonly serverOf?: (item: string) => string
  /** `host:port` of each. Absent if there is only one. */
  readonly addresses?: readonly string[]
}

/** MurmurHash3's finalizer. */
function mix32(word: number): number {
  const once = Math.imul(word ^ (word >>> 16), 0x85ebca6b)
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35)
  return (twice ^ (twice >>> 16)) >>> 0
}

/** A stored format: all processes must agree. Only the digest in `holdfast:KIND:DIGEST:SUFFIX` counts. */
export function placement(addresses: readonly string[]): (item: string) => string {
  const servers = addresses.toSorted().map((address) => {
    return { address, seed: createHash('sha256').update(address).digest().readInt32BE() }
  })
  return (item) => {
    const digest = Buffer.from(item.split(':', 3)[2] ?? '', 'base64url').readInt32BE()
    const scores = servers.map(({ seed }) => mix32(digest ^ seed))
    return servers[scores.indexOf(Math.max(...scores))]?.address ?? ''
  }
}

export function memcachedServers(
  addresses: readonly string[],
  runtime: Pick<Runtime, 'network' | 'timers'>,
  credentials: Credentials = {},
): MemcachedServers {
  const connections = new Map(
    addresses.map((address) => [address, memcachedConnection(address, runtime, credentials)]),
  )
  const [only] = connections.values()
  if (only !== undefined && connections.size === 1) return only
  const serverOf = placement([...connections.keys()])

  return {
    serverOf,
    addresses: [...connections.keys()],
    async request(commands, session) {
      const owners = commands.map((command) => serverOf(command.split(' ', 2)[1] ?? ''))
      const commandsOf = (server: string) => commands.filter((_, at) => owners[at] === server)
      const send = (server: string) =>
        (connections.get(server) as MemcachedConnection).request(commandsOf(server), session)
      const servers = [...new Set(owners)]
      if (servers.length === 1) return send(servers[0] as string)
      const results = await Promise.allSettled(servers.map(send))
      const replies = unwrapReplies(results, servers.map(commandsOf))
      return owners.map((server) => replies[servers.indexOf(server)]?.shift() as Reply)
    },
    close() {
      for (const connection of connections.values()) connection.close()
    },
  }
}

/** @throws the first failure, with an unknown outcome if another server may have changed an item. */
function unwrapReplies(
  results: readonly PromiseSettledResult<readonly Reply[]>[],
  commands: readonly (readonly string[])[],
): Reply[][] {
  const failed = results.find((result) => result.status === 'rejected')
  if (failed === undefined)
    return results.map((result) => ('value' in result ? [...result.value] : []))
  const isPartial = results.some((result, at) => {
    const mayBeApplied = result.status === 'fulfilled' || outcomeOf(result.reason) === 'unknown'
    return result !== failed && mayBeApplied && commands[at]?.some(changesItem)
  })
  if (!isPartial) throw failed.reason
  const message = `only some memcached servers have the change: ${errorMessage(failed.reason)}`
  throw new OutcomeUnknownError(message, { cause: failed.reason })
}
